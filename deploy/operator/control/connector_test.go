package control

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api/fault"
)

// within is how long a test waits for what must happen.
const within = 30 * time.Second

func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	var err error
	for deadline := time.Now().Add(within); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if err = f(); err == nil {
			return
		}
	}
	t.Fatalf("%s: %v", what, err)
}

// source writes files of a directory into a topic.
func (p *place) source(name string) *v1alpha1.Connector {
	return &v1alpha1.Connector{
		Namespace: p.ns, Name: name,
		Spec: v1alpha1.ConnectorSpec{Name: p.name(name), Class: "file-source", Config: v1alpha1.Settings{
			"file.path": p.t.TempDir(), "topic": p.name(name), "empty.poll.wait.ms": int64(100),
			"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": int64(1),
		}},
	}
}

func (p *place) create(o client.Object) {
	p.t.Helper()
	if err := p.kube.Create(p.t.Context(), o); err != nil {
		p.t.Fatal(err)
	}
}

// edit changes a resource; the operator writes, too, so a conflict means to try again.
func edit[T client.Object](p *place, o T, f func(T)) {
	p.t.Helper()
	eventually(p.t, "edit "+o.GetName(), func() error {
		if err := p.kube.Get(p.t.Context(), client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		f(o)
		return p.kube.Update(p.t.Context(), o)
	})
}

func annotate(p *place, o client.Object, key, value string) {
	p.t.Helper()
	edit(p, o, func(o client.Object) {
		a := maps.Clone(o.GetAnnotations())
		if a == nil {
			a = map[string]string{}
		}
		a[key] = value
		o.SetAnnotations(a)
	})
}

// until waits for a condition of the newest generation, by status and reason, and returns its message.
func (p *place) until(o resource, kind string, want metav1.ConditionStatus, reason string) string {
	p.t.Helper()
	message := ""
	eventually(p.t, fmt.Sprintf("%s of %s is %s/%s", kind, o.GetName(), want, reason), func() error {
		if err := p.kube.Get(p.t.Context(), client.ObjectKeyFromObject(o), o); err != nil {
			return err
		}
		c := meta.FindStatusCondition(o.Common().Conditions, kind)
		if c == nil || c.Status != want || c.Reason != reason || c.ObservedGeneration != o.GetGeneration() ||
			o.Common().ObservedGeneration != o.GetGeneration() {
			return fmt.Errorf("it is %+v of generation %d", o.Common(), o.GetGeneration())
		}
		message = c.Message
		return nil
	})
	return message
}

// mention checks that a message contains a part.
func mention(t testing.TB, message, part string) {
	t.Helper()
	if !strings.Contains(message, part) {
		t.Errorf("the message is %q and lacks %q", message, part)
	}
}

// health is what Flux and others make of the status.
func (p *place) health(o runtime.Object) status.Status {
	p.t.Helper()
	m, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		p.t.Fatal(err)
	}
	r, err := status.Compute(&unstructured.Unstructured{Object: m})
	if err != nil {
		p.t.Fatal(err)
	}
	return r.Status
}

func (p *place) gone(o client.Object) {
	p.t.Helper()
	eventually(p.t, o.GetName()+" is gone", func() error {
		err := p.kube.Get(p.t.Context(), client.ObjectKeyFromObject(o), o)
		if apierrors.IsNotFound(err) {
			return nil
		}
		return fmt.Errorf("it is there: %+v, %w", o, err)
	})
}

func TestConnectorLives(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("orders")
	c.Spec.TasksMax = new(int64(1))
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if c.Status.State != "RUNNING" || c.Status.Tasks != 1 || c.Status.TasksRunning != 1 || !c.Status.Owned {
		t.Errorf("status %+v", c.Status)
	}
	if got := p.health(c); got != status.CurrentStatus {
		t.Errorf("kstatus says %s of a running connector", got)
	}
	have, err := node.Get(t.Context(), c.Target())
	if err != nil {
		t.Fatal(err)
	}
	want, err := wanted(c)
	if err != nil || !maps.Equal(have.Config, want) || have.Config["empty.poll.wait.ms"] != "100" {
		t.Errorf("the cluster has %v, want %v, %v", have.Config, want, err)
	}

	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.Config["batch.size"] = int64(7) })
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if have, err = node.Get(t.Context(), c.Target()); err != nil || have.Config["batch.size"] != "7" {
		t.Errorf("after an update the cluster has %v, %v", have, err)
	}
	for _, reason := range []string{"Paused", "Stopped", "Running"} {
		state := strings.ToLower(reason)
		edit(p, c, func(c *v1alpha1.Connector) { c.Spec.State = state })
		p.until(c, v1alpha1.Ready, metav1.ConditionTrue, reason)
		if got, err := node.Status(t.Context(), c.Target()); err != nil || got.Connector.State != strings.ToUpper(state) {
			t.Errorf("%s: the cluster says %+v, %v", state, got, err)
		}
	}
	// One request for each change, and none without one.
	if got := p.gate.changes(c.Target()); fmt.Sprint(got) != fmt.Sprintf(
		"map[POST /connectors:1 PUT /connectors/%[1]s/config:1 PUT /connectors/%[1]s/pause:1 PUT /connectors/%[1]s/resume:1 PUT /connectors/%[1]s/stop:1]",
		c.Target()) {
		t.Errorf("requests: %v", got)
	}

	if err := p.kube.Delete(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	p.gone(c)
	if _, err := node.Get(t.Context(), p.name("orders")); fault.KindOf(err) != fault.NotFound {
		t.Errorf("the connector is still in the cluster: %v", err)
	}
}

// A task restarts between two polls, and only the loop sees that. The resource does not keep this state.
func TestPassingState(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("orders")
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	looks := p.gate.count("GET /connectors")
	eventually(t, "the watch has seen it run", func() error {
		if n := p.gate.count("GET /connectors") - looks; n < 15 { // and the loop's own second look is over
			return fmt.Errorf("%d polls", n)
		}
		return nil
	})
	const restarting = `{"connector":{"state":"RUNNING"},"tasks":[{"id":0,"state":"RESTARTING"}]}`
	p.gate.mu.Lock()
	p.gate.passing = map[string][]string{"/connectors/" + c.Target() + "/status": {restarting, restarting}} // one round
	p.gate.mu.Unlock()
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.OnDelete = v1alpha1.Keep }) // wakes the loop
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
}

// REST's own words are in the condition, and the operator asks again at growing pauses only.
func TestWrongConfig(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("wrong")
	delete(c.Spec.Config, "file.path")
	p.create(c)
	message := p.until(c, v1alpha1.Accepted, metav1.ConditionFalse, reasonInvalid)
	want, err := wanted(c)
	if err != nil {
		t.Fatal(err)
	}
	_, refusal := node.Create(t.Context(), c.Target(), want)
	if refusal == nil || message != refusal.Error() {
		t.Errorf("the condition says %q, REST %v", message, refusal)
	}
	if got := p.health(c); got != status.FailedStatus {
		t.Errorf("kstatus says %s of a refused config", got)
	}
	began := time.Now()
	eventually(t, "the second attempt", func() error {
		if n := p.gate.count("POST /connectors"); n < 2 {
			return fmt.Errorf("%d attempts", n)
		}
		return nil
	})
	if since := time.Since(began); since < firstPause/2 {
		t.Errorf("the second attempt came after %v", since)
	}
	if n := p.gate.count("POST /connectors"); n > 3 {
		t.Errorf("%d attempts", n)
	}
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.Config["file.path"] = t.TempDir() })
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if meta.FindStatusCondition(c.Status.Conditions, v1alpha1.Stalled) != nil {
		t.Error("it still counts as stalled")
	}

	// A change that is refused leaves the connector as it was, and says so.
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.Config["batch.size"] = "many" })
	mention(t, p.until(c, v1alpha1.Ready, metav1.ConditionFalse, reasonInvalid), "batch.size")
	if s, err := node.Status(t.Context(), c.Target()); err != nil || s.Connector.State != "RUNNING" {
		t.Errorf("the old config does not run on: %+v, %v", s, err)
	}
}

// The schema refuses what can't work, before the operator sees it.
func TestSchema(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	try := func(change func(*v1alpha1.Connector)) error {
		c := p.source("schema")
		change(c)
		return p.kube.Create(t.Context(), c, client.DryRunAll)
	}
	if err := try(func(*v1alpha1.Connector) {}); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*v1alpha1.Connector){
		"spec.class":                 func(c *v1alpha1.Connector) { c.Spec.Class = "" },
		"set spec.tasksMax instead":  func(c *v1alpha1.Connector) { c.Spec.Config["tasks.max"] = int64(1) },
		"set spec.name instead":      func(c *v1alpha1.Connector) { c.Spec.Config["name"] = "x" },
		"set spec.class instead":     func(c *v1alpha1.Connector) { c.Spec.Config["connector.class"] = "x" },
		"spec.state":                 func(c *v1alpha1.Connector) { c.Spec.State = "halted" },
		"spec.onDelete":              func(c *v1alpha1.Connector) { c.Spec.OnDelete = "orphan" },
		"greater than or equal to 1": func(c *v1alpha1.Connector) { c.Spec.TasksMax = new(int64(0)) },
	} {
		if err := try(change); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	c := p.source("fixed")
	p.create(c)
	c.Spec.Name = "other"
	if err := p.kube.Update(t.Context(), c); !apierrors.IsInvalid(err) {
		t.Errorf("the name can change: %v", err)
	}
}

// Objects in a config are for the operator to refuse: the schema can't.
func TestConfigTypes(t *testing.T) {
	t.Parallel()
	var s v1alpha1.ConnectorSpec
	if err := yaml.Unmarshal([]byte(`config: {a: text, b: 5, c: true, d: 0.25, e: 9007199254740993}`), &s); err != nil {
		t.Fatal(err)
	}
	s.Config["b"], s.Config["e"] = int64(5), int64(9007199254740993) // as Kubernetes' decoder has them
	got, err := flat(s.Config)
	if want := "map[a:text b:5 c:true d:0.25 e:9007199254740993]"; err != nil || fmt.Sprint(got) != want {
		t.Errorf("%v, %v", got, err)
	}
	_, err = flat(v1alpha1.Settings{"a": map[string]any{"b": 1}, "c": []any{}, "d": nil, "e": "x"})
	if _, ok := errors.AsType[*refusal](err); !ok || !strings.HasSuffix(err.Error(), ": a, c, d") {
		t.Error(err)
	}
}

// What is changed or deleted by hand comes back.
func TestDrift(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("drift")
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	want, err := wanted(c)
	if err != nil {
		t.Fatal(err)
	}
	back := func(what string) {
		t.Helper()
		eventually(t, what, func() error {
			have, err := node.Get(t.Context(), c.Target())
			if err != nil || !maps.Equal(have.Config, want) {
				return fmt.Errorf("the cluster has %+v, %w", have, err)
			}
			s, err := node.Status(t.Context(), c.Target())
			if err != nil || s.Connector.State != "RUNNING" {
				return fmt.Errorf("status %+v, %w", s, err)
			}
			return nil
		})
	}
	if _, err := node.PatchConfig(t.Context(), c.Target(), map[string]*string{"batch.size": new("3")}); err != nil {
		t.Fatal(err)
	}
	back("a changed config")
	if err := node.Stop(t.Context(), c.Target()); err != nil {
		t.Fatal(err)
	}
	back("a stopped connector")
	if err := node.Delete(t.Context(), c.Target()); err != nil {
		t.Fatal(err)
	}
	back("a deleted connector")
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
}

// A connector that nobody declared stays as it is. Taking it over needs a word.
func TestAdoption(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("old")
	config, err := wanted(c)
	if err != nil {
		t.Fatal(err)
	}
	config["batch.size"] = "5"
	if _, err := node.Create(t.Context(), c.Target(), config); err != nil {
		t.Fatal(err)
	}
	p.create(c)
	mention(t, p.until(c, v1alpha1.Accepted, metav1.ConditionFalse, reasonExists), v1alpha1.Adopt+"=true")
	// To delete the resource leaves it alone, too.
	if err := p.kube.Delete(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	p.gone(c)
	if have, err := node.Get(t.Context(), c.Target()); err != nil || !maps.Equal(have.Config, config) {
		t.Fatalf("the cluster has %+v, %v", have, err)
	}

	c = p.source("old")
	c.Annotations = map[string]string{v1alpha1.Adopt: "true"}
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if have, err := node.Get(t.Context(), c.Target()); err != nil || have.Config["batch.size"] != "" {
		t.Errorf("the cluster has %+v, %v", have, err)
	}
	// Two resources can't both have it.
	second := p.source("second")
	second.Spec.Name, second.Annotations = c.Target(), c.Annotations
	p.create(second)
	mention(t, p.until(second, v1alpha1.Accepted, metav1.ConditionFalse, reasonExists), "managed by the resource old")
}

// A failed task makes Ready false with the cause. The annotation restarts it, and goes.
func TestFailedTaskAndRestart(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("broken")
	dir, ok := c.Spec.Config["file.path"].(string)
	if !ok {
		t.Fatal("no path")
	}
	file := filepath.Join(dir, "a.json")
	if err := os.WriteFile(file, []byte("{\"id\": 1}\nnot JSON\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.create(c)
	message := p.until(c, v1alpha1.Ready, metav1.ConditionFalse, "TasksFailed")
	s, err := node.Status(t.Context(), c.Target())
	if err != nil || len(s.Tasks) != 1 || fault.Gist(s.Tasks[0].Trace) == "" {
		t.Fatalf("REST says %+v, %v", s, err)
	}
	mention(t, message, fault.Gist(s.Tasks[0].Trace))
	if got := p.health(c); got != status.InProgressStatus {
		t.Errorf("kstatus says %s of failed tasks", got)
	}
	if err := os.WriteFile(file, []byte("{\"id\": 1}\n{\"id\": 2}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	annotate(p, c, v1alpha1.Restart, "failed")
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if r := p.answer(c, v1alpha1.Restart, "restart=failed"); r.Error != "" {
		t.Errorf("last request %+v", r)
	}
	if n := p.gate.count("POST /connectors/" + c.Target() + "/restart"); n != 1 {
		t.Errorf("%d restarts", n)
	}
	annotate(p, c, v1alpha1.Restart, "everything")
	mention(t, p.answer(c, v1alpha1.Restart, "restart=everything").Error, "all or failed")
	annotate(p, c, v1alpha1.Restart, "all")
	if r := p.answer(c, v1alpha1.Restart, "restart=all"); r.Error != "" {
		t.Errorf("last request %+v", r)
	}
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
}

// A connector whose task has failed can be stopped. A change to a class that does not exist is refused.
func TestStopFailed(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("failed")
	file := filepath.Join(fmt.Sprint(c.Spec.Config["file.path"]), "a.json")
	if err := os.WriteFile(file, []byte("{\"id\": 1}\nnot JSON\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionFalse, "TasksFailed")
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.State = "stopped" })
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Stopped")
	if s, err := node.Status(t.Context(), c.Target()); err != nil || len(s.Tasks) != 0 {
		t.Errorf("the stopped connector has tasks: %+v, %v", s, err)
	}
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.Class = "no-such-class" })
	mention(t, p.until(c, v1alpha1.Ready, metav1.ConditionFalse, reasonInvalid), "no-such-class")
}

// answer waits until an annotation is gone, and returns what came of it.
func (p *place) answer(c *v1alpha1.Connector, annotation, request string) *v1alpha1.Request {
	p.t.Helper()
	eventually(p.t, request+" is carried out", func() error {
		if err := p.kube.Get(p.t.Context(), client.ObjectKeyFromObject(c), c); err != nil {
			return err
		}
		r := c.Status.LastRequest
		if c.Annotations[annotation] != "" || r == nil || r.Request != request {
			return fmt.Errorf("annotations %v, last request %+v", c.Annotations, r)
		}
		return nil
	})
	return c.Status.LastRequest
}

func TestOffsets(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("offsets")
	dir, ok := c.Spec.Config["file.path"].(string)
	if !ok {
		t.Fatal("no path")
	}
	if err := os.WriteFile(filepath.Join(dir, "a.json"), []byte("{\"id\": 1}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	p.create(c)
	ask := func(value string) *v1alpha1.Request {
		t.Helper()
		annotate(p, c, v1alpha1.Offsets, value)
		return p.answer(c, v1alpha1.Offsets, "offsets="+value)
	}
	eventually(t, "the source stores an offset", func() error {
		if o, err := node.Offsets(t.Context(), c.Target()); err != nil || len(o.Offsets) != 1 {
			return fmt.Errorf("%v, %w", o, err)
		}
		return nil
	})
	if r := ask("list"); r.Error != "" || len(c.Status.Offsets.Offsets) != 1 {
		t.Fatalf("%+v, %+v", r, c.Status.Offsets)
	}
	if r := ask("reset"); !strings.Contains(r.Error, "STOPPED") {
		t.Errorf("a running connector's offsets: %+v", r)
	}
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.State = "stopped" })
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Stopped")
	raw, err := node.OffsetsJSON(t.Context(), c.Target())
	if err != nil {
		t.Fatal(err)
	}
	if r := ask("reset"); r.Error != "" {
		t.Errorf("reset: %+v", r)
	}
	if o, err := node.Offsets(t.Context(), c.Target()); err != nil || len(o.Offsets) != 0 {
		t.Errorf("after the reset: %+v, %v", o, err)
	}
	if r := ask(string(raw)); r.Error != "" {
		t.Errorf("alter: %+v", r)
	}
	if again, err := node.OffsetsJSON(t.Context(), c.Target()); err != nil || string(again) != string(raw) {
		t.Errorf("the offsets are %s, want %s, %v", again, raw, err)
	}
	if r := ask("all"); !strings.Contains(r.Error, "list, reset") {
		t.Errorf("a wrong word: %+v", r)
	}
}

// While the cluster is away, resources say so. What changed meanwhile is carried out when it is back.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c, kept := p.source("away"), p.source("kept")
	kept.Spec.OnDelete = v1alpha1.Keep
	p.create(c)
	p.create(kept)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	p.until(kept, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	p.gate.set(true)
	mention(t, p.until(c, v1alpha1.Ready, metav1.ConditionUnknown, reasonUnavailable), "no node answers")
	edit(p, c, func(c *v1alpha1.Connector) { c.Spec.Config["batch.size"] = int64(9) })
	p.until(c, v1alpha1.Accepted, metav1.ConditionUnknown, reasonUnavailable)
	p.gate.set(false)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	if have, err := node.Get(t.Context(), c.Target()); err != nil || have.Config["batch.size"] != "9" {
		t.Errorf("the cluster has %+v, %v", have, err)
	}

	// The finalizer waits for the cluster, but not for ever. A kept connector waits for nothing.
	p.gate.set(true)
	p.until(c, v1alpha1.Ready, metav1.ConditionUnknown, reasonUnavailable)
	began := time.Now()
	for _, o := range []client.Object{kept, c} {
		if err := p.kube.Delete(t.Context(), o); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.kube.Get(t.Context(), client.ObjectKeyFromObject(kept), kept); !apierrors.IsNotFound(err) {
		t.Errorf("the kept one is there: %v", err)
	}
	p.until(c, v1alpha1.Ready, metav1.ConditionFalse, reasonDeleting)
	p.gone(c)
	if waited := time.Since(began); waited < p.opt.Patience-time.Second {
		t.Errorf("it gave up after %v", waited)
	}
	for _, name := range []string{"away", "kept"} {
		if _, err := node.Get(t.Context(), p.name(name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An operator that starts again finds its connectors and changes nothing. A second one waits for its turn.
func TestRestartAndLeader(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	lead := func() ctrl.Options {
		return ctrl.Options{
			LeaderElection: true, LeaderElectionID: "millrace-operator", LeaderElectionReleaseOnCancel: true,
			LeaseDuration: new(3 * time.Second), RenewDeadline: new(2 * time.Second), RetryPeriod: new(200 * time.Millisecond),
		}
	}
	first := p.operator(lead())
	c := p.source("led")
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	before := p.gate.changes(c.Target())
	second := p.operator(lead())
	first()
	// Only the second one can do this.
	next := p.source("next")
	p.create(next)
	p.until(next, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	second()
	// While no operator runs, the connector is deleted by hand and a resource is changed.
	if err := node.Delete(t.Context(), next.Target()); err != nil {
		t.Fatal(err)
	}
	p.operator(lead())
	eventually(t, "the deleted connector comes back", func() error {
		_, err := node.Get(t.Context(), next.Target())
		return err
	})
	if after := p.gate.changes(c.Target()); after["PUT /connectors/"+c.Target()+"/config"] != 0 || len(before) != 1 {
		t.Errorf("requests for %s: %v, then %v", c.Target(), before, after)
	}
}

// A resource that was deleted while no operator ran still gets its time, though the deletion is long ago.
func TestDeletedWithoutOperator(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	p.opt.Patience = 5 * time.Second
	p.start()
	c := p.source("late")
	p.create(c)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	p.stop()
	if err := p.kube.Delete(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	deleted := time.Now()
	eventually(t, "the deletion is longer ago than an operator waits", func() error {
		if since := time.Since(deleted); since < p.opt.Patience+time.Second {
			return fmt.Errorf("%v", since)
		}
		return nil
	})
	p.gate.set(true)
	p.start()
	p.until(c, v1alpha1.Ready, metav1.ConditionFalse, reasonDeleting)
	p.gate.set(false)
	p.gone(c)
	if _, err := node.Get(t.Context(), p.name("late")); fault.KindOf(err) != fault.NotFound {
		t.Errorf("the connector is still in the cluster: %v", err)
	}
}

// A connector that no worker can have shows no target state. The operator sends it, but not at each look.
func TestNoWorker(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c := p.source("nowhere")
	c.Spec.Config["placement.labels"] = "zone=nowhere"
	p.create(c)
	mention(t, p.until(c, v1alpha1.Ready, metav1.ConditionFalse, "NotYet"), "no live worker has the labels zone=nowhere")
	looks := p.gate.count("GET /connectors")
	eventually(t, "ten more looks at the cluster", func() error {
		if n := p.gate.count("GET /connectors") - looks; n < 10 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
	if n := p.gate.count("PUT /connectors/" + c.Target() + "/resume"); n > 4 {
		t.Errorf("the target state was sent %d times", n)
	}
}

// With no operator left, resources can still be deleted.
func TestRelease(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	c, f, r := p.source("free"), p.function("free"), p.pipeline("free", map[string]any{})
	p.create(r)
	p.until(r, v1alpha1.Accepted, metav1.ConditionFalse, reasonInvalid)
	p.create(c)
	p.create(f)
	p.until(c, v1alpha1.Ready, metav1.ConditionTrue, "Running")
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	p.stop()
	kube, err := client.New(recorded(), client.Options{Scheme: Scheme(), Mapper: mapper()})
	if err != nil {
		t.Fatal(err)
	}
	if n, err := Release(t.Context(), kube, []string{p.ns}); n != 3 || err != nil {
		t.Fatalf("%d, %v", n, err)
	}
	for _, o := range []client.Object{c, f, r} {
		if err := p.kube.Delete(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		p.gone(o)
	}
	if _, err := node.Get(t.Context(), p.name("free")); err != nil {
		t.Error(err)
	}
}

// Many connectors cost a request each, not one for each look.
func TestMany(t *testing.T) {
	if testing.Short() {
		t.Skip("it creates many connectors")
	}
	// Not beside others: each operator asks the node for all connectors.
	p := newPlace(t)
	p.opt.Every = 2 * time.Second
	p.start()
	count := 100
	if n, err := strconv.Atoi(os.Getenv("SCALE_CONNECTORS")); err == nil {
		count = n
	}
	began := time.Now()
	for i := range count {
		c := p.source(fmt.Sprintf("many-%d", i))
		c.Spec.State = "stopped" // running ones would say more of the node than of the operator
		p.create(c)
	}
	var l v1alpha1.ConnectorList
	eventually(t, "all are ready", func() error {
		if err := p.kube.List(t.Context(), &l, client.InNamespace(p.ns)); err != nil {
			return err
		}
		waiting := slices.DeleteFunc(l.Items, func(c v1alpha1.Connector) bool {
			return meta.IsStatusConditionTrue(c.Status.Conditions, v1alpha1.Ready)
		})
		if len(waiting) > 0 {
			return fmt.Errorf("%d of %d wait", len(waiting), count)
		}
		return nil
	})
	t.Logf("%d connectors were ready after %v", count, time.Since(began))
	if got := p.gate.changes(p.ns); got["POST /connectors"] != count || len(got) != 1 {
		t.Errorf("requests: %v", got)
	}
	if err := p.kube.DeleteAllOf(t.Context(), &v1alpha1.Connector{}, client.InNamespace(p.ns)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all are gone", func() error {
		if err := p.kube.List(t.Context(), &l, client.InNamespace(p.ns)); err != nil || len(l.Items) > 0 {
			return fmt.Errorf("%d are there, %w", len(l.Items), err)
		}
		return nil
	})
}
