package control

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// connectors applies the resources of connectors to the cluster.
type connectors struct {
	*loop
	rest *api.Client
}

func (k *connectors) empty() resource { return &v1alpha1.Connector{} }

func (k *connectors) list(ctx context.Context) ([]resource, error) {
	var l v1alpha1.ConnectorList
	if err := k.kube.List(ctx, &l); err != nil {
		return nil, fmt.Errorf("list connectors: %w", err)
	}
	out := make([]resource, len(l.Items))
	for i := range l.Items {
		out[i] = &l.Items[i]
	}
	return out, nil
}

func (k *connectors) remove(ctx context.Context, o resource) error {
	return k.rest.Delete(ctx, o.Target())
}

// states of spec.state, as REST has them.
var states = map[string]string{"": "RUNNING", "running": "RUNNING", "paused": "PAUSED", "stopped": "STOPPED"}

// unfinished is a note that millrace migrate keeps in a config until it is done.
const unfinished = "migrate.unfinished"

func wanted(c *v1alpha1.Connector) (map[string]string, error) {
	config, err := flat(c.Spec.Config)
	if err != nil {
		return nil, err
	}
	config["name"], config["connector.class"] = c.Target(), c.Spec.Class
	if c.Spec.TasksMax != nil {
		config["tasks.max"] = strconv.FormatInt(*c.Spec.TasksMax, 10)
	}
	return config, nil
}

func (k *connectors) sync(ctx context.Context, o resource) (verdict, error) {
	c, ok := o.(*v1alpha1.Connector)
	if !ok {
		return verdict{}, errors.New("not a connector")
	}
	want, err := wanted(c)
	if err != nil {
		return verdict{}, err
	}
	have, err := k.rest.Get(ctx, c.Target())
	switch {
	case fault.KindOf(err) == fault.NotFound:
		c.Status.State, c.Status.Tasks, c.Status.TasksRunning = "", 0, 0
		return k.create(ctx, c, want)
	case err != nil:
		return verdict{}, err
	case !c.Status.Owned:
		if err := k.adopt(ctx, c, "connector"); err != nil {
			return verdict{}, err
		}
	}
	if note, ok := have.Config[unfinished]; ok {
		want[unfinished] = note
	}
	changed, err := k.change(ctx, c, want, have.Config)
	if err != nil {
		return verdict{}, err
	}
	asked, err := k.requests(ctx, c)
	if err != nil {
		return verdict{}, err
	}
	return k.look(ctx, c, changed || asked)
}

func (k *connectors) create(ctx context.Context, c *v1alpha1.Connector, want map[string]string) (verdict, error) {
	if err := k.claim(ctx, c); err != nil {
		return verdict{}, err
	}
	_, err := k.rest.CreateIn(ctx, states[c.Spec.State], c.Target(), want)
	if err != nil {
		// A request that was not answered may have created it.
		kind := fault.KindOf(err)
		c.Status.Owned = kind != fault.Conflict && kind != fault.Invalid && kind != fault.Unsupported
		return verdict{}, refused(err)
	}
	return verdict{metav1.ConditionFalse, reasonApplying, "the connector was created", soon}, nil
}

// change sends what differs: the target state and the config. A connector that is to stop does so first, even if its
// config is refused.
func (k *connectors) change(ctx context.Context, c *v1alpha1.Connector, want, have map[string]string) (bool, error) {
	changed := false
	state := func() error {
		s, err := k.rest.Status(ctx, c.Target())
		// A connector that has failed, or that no worker has, does not show its target state: send it each time.
		if err != nil || s.Connector.State == states[c.Spec.State] {
			return err
		}
		changed = changed || s.Connector.State != "FAILED" && s.Connector.State != "UNASSIGNED"
		switch c.Spec.State {
		case "paused":
			return k.rest.Pause(ctx, c.Target())
		case "stopped":
			return k.rest.Stop(ctx, c.Target())
		default:
			return k.rest.Resume(ctx, c.Target())
		}
	}
	config := func() error {
		keys := differing(want, have)
		if len(keys) == 0 {
			return nil
		}
		if _, err := k.rest.PutConfig(ctx, c.Target(), want); err != nil {
			return refused(err)
		}
		changed = true
		log.FromContext(ctx).Info("changed the connector's config", "keys", keys)
		k.tell(c, "Normal", "ConfigChanged", "changed "+strings.Join(keys, ", "))
		return nil
	}
	first, then := state, config
	if states[c.Spec.State] == "RUNNING" {
		first, then = config, state
	}
	if err := first(); err != nil {
		return changed, err
	}
	return changed, then()
}

// look reads how the connector does.
func (k *connectors) look(ctx context.Context, c *v1alpha1.Connector, changed bool) (verdict, error) {
	s, err := k.rest.Status(ctx, c.Target())
	if err != nil {
		return verdict{}, err
	}
	c.Status.State, c.Status.Tasks, c.Status.TasksRunning = s.Connector.State, int64(len(s.Tasks)), 0
	for _, t := range s.Tasks {
		if t.State == "RUNNING" {
			c.Status.TasksRunning++
		}
	}
	if changed {
		// What the cluster shows is from before the change.
		return verdict{metav1.ConditionFalse, reasonApplying, "the cluster is applying a change", soon}, nil
	}
	return ready(s, states[c.Spec.State]), nil
}

// ready judges a connector by its own state and by those of its tasks.
func ready(s *api.ConnectorStatus, want string) verdict {
	no := func(reason, text string, args ...any) verdict {
		return verdict{status: metav1.ConditionFalse, reason: reason, message: fmt.Sprintf(text, args...)}
	}
	if s.Connector.State == "FAILED" {
		return no("Failed", "%s", cmp.Or(fault.Gist(s.Connector.Trace), "the connector has failed"))
	}
	running, failed, first := 0, 0, ""
	for _, t := range s.Tasks {
		switch t.State {
		case "RUNNING":
			running++
		case "FAILED":
			failed++
			first = cmp.Or(first, fmt.Sprintf("task %d: %s", t.ID, fault.Gist(t.Trace)))
		}
	}
	switch {
	case failed > 0:
		return no("TasksFailed", "%d of %d tasks have failed; %s", failed, len(s.Tasks), first)
	case s.Connector.State != want:
		return no("NotYet", "the connector is %s, not %s: %s", s.Connector.State, want,
			cmp.Or(fault.Gist(s.Connector.Trace), "the cluster is applying the change"))
	case want != "RUNNING":
		return verdict{status: metav1.ConditionTrue, reason: want[:1] + strings.ToLower(want[1:])}
	case len(s.Tasks) == 0:
		return no("NoTasks", "the connector has no tasks yet")
	case running < len(s.Tasks):
		return no("NotYet", "%d of %d tasks run", running, len(s.Tasks))
	}
	return verdict{status: metav1.ConditionTrue, reason: "Running"}
}

// requests carries out what annotations ask for. One that is refused is taken off, too: it must not wait for a day when
// it fits.
func (k *connectors) requests(ctx context.Context, c *v1alpha1.Connector) (any bool, err error) {
	restarted, err := k.carryOut(ctx, c, v1alpha1.Restart, k.restart)
	if err != nil {
		return restarted, err
	}
	moved, err := k.carryOut(ctx, c, v1alpha1.Offsets, k.offsets)
	return restarted || moved, err
}

func (k *connectors) carryOut(ctx context.Context, c *v1alpha1.Connector, annotation string,
	do func(context.Context, *v1alpha1.Connector, string) error,
) (bool, error) {
	value, err := k.request(ctx, c, annotation)
	if value == "" || err != nil {
		return false, err
	}
	before := c.DeepCopy()
	err = do(ctx, c, value)
	if err != nil && (fault.KindOf(err) == fault.Unavailable || ctx.Err() != nil) {
		return false, err
	}
	done := &v1alpha1.Request{
		Request: cut(strings.TrimPrefix(annotation, v1alpha1.Group+"/")+"="+value, 200), Time: metav1.Now(),
	}
	severity, reason, text := "Normal", "Done", done.Request
	if err != nil {
		done.Error = brief(err.Error())
		severity, reason, text = "Warning", "Refused", done.Request+": "+done.Error
	}
	// First the result: whoever waits until the annotation is gone looks for it next.
	c.Status.LastRequest = done
	if err := k.note(ctx, before, c); err != nil {
		return false, err
	}
	if err := k.finish(ctx, c, annotation, value); err != nil {
		return false, err
	}
	log.FromContext(ctx).Info("carried out an annotation", "request", done.Request, "error", done.Error)
	k.tell(c, severity, reason, text)
	return annotation == v1alpha1.Restart && err == nil, nil
}

func (k *connectors) restart(ctx context.Context, c *v1alpha1.Connector, what string) error {
	if what != "all" && what != "failed" {
		return fault.New(fault.Invalid, "%s must be all or failed, not %q", v1alpha1.Restart, what)
	}
	return k.rest.Restart(ctx, c.Target(), true, what == "failed")
}

func (k *connectors) offsets(ctx context.Context, c *v1alpha1.Connector, what string) error {
	switch {
	case what == "list":
		return k.listOffsets(ctx, c)
	case what == "reset":
		_, err := k.rest.ResetOffsets(ctx, c.Target())
		return err
	case !json.Valid([]byte(what)):
		return fault.New(fault.Invalid, `%s must be list, reset or {"offsets": […]}`, v1alpha1.Offsets)
	}
	_, err := k.rest.AlterOffsetsJSON(ctx, c.Target(), json.RawMessage(what))
	return err
}

func (k *connectors) listOffsets(ctx context.Context, c *v1alpha1.Connector) error {
	raw, err := k.rest.OffsetsJSON(ctx, c.Target())
	if err != nil {
		return err
	}
	const limit = 512 << 10 // etcd takes objects of 1.5 MiB
	if len(raw) > limit {
		return fault.New(fault.Invalid, "the offsets have %d KiB, more than a status can hold; run millrace connector offsets get %s",
			len(raw)>>10, c.Target())
	}
	list, err := offsetsOf(raw)
	if err != nil {
		return err
	}
	c.Status.Offsets = &v1alpha1.Listed{Time: metav1.Now(), Offsets: list}
	return nil
}

// offsetsOf reads REST's answer; numbers keep their digits.
func offsetsOf(raw json.RawMessage) ([]map[string]any, error) {
	var answer struct {
		Offsets []map[string]any `json:"offsets"`
	}
	if err := kjson.Unmarshal(raw, &answer); err != nil {
		return nil, fmt.Errorf("cannot read the offsets: %w", err)
	}
	return answer.Offsets, nil
}
