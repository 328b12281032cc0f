package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// pipelines applies the resources of the kind Pipeline.
type pipelines struct {
	*loop
	rest *api.Client
}

func (k *pipelines) empty() resource { return &v1alpha1.Pipeline{} }

func (k *pipelines) list(ctx context.Context) ([]resource, error) {
	var l v1alpha1.PipelineList
	if err := k.kube.List(ctx, &l); err != nil {
		return nil, fmt.Errorf("list pipelines: %w", err)
	}
	out := make([]resource, len(l.Items))
	for i := range l.Items {
		out[i] = &l.Items[i]
	}
	return out, nil
}

// remove also removes the topics. It fails while a source cannot be freed, so the operator tries
// again. The cluster refuses it while a target needs waiting changes.
func (k *pipelines) remove(ctx context.Context, o resource) error {
	p, ok := o.(*v1alpha1.Pipeline)
	if !ok {
		return errors.New("not a pipeline")
	}
	deleted, err := k.rest.DeletePipeline(ctx, p.Target(), true, api.KeepSlots.If(p.Spec.OnDelete == v1alpha1.KeepSlots),
		api.DiscardWaiting.If(p.Annotations[v1alpha1.DiscardWaiting] == "true"))
	if fault.KindOf(err) == fault.Conflict {
		return &refusal{reasonDeleting, fmt.Errorf("%w. For a resource, that is the annotation %s=true", err,
			v1alpha1.DiscardWaiting)}
	}
	if err != nil {
		return err
	}
	for _, left := range deleted.Leftovers {
		log.FromContext(ctx).Info(left.Message, "fix", left.Fix)
	}
	return nil
}

func (k *pipelines) sync(ctx context.Context, o resource) (verdict, error) {
	p, ok := o.(*v1alpha1.Pipeline)
	if !ok {
		return verdict{}, errors.New("not a pipeline")
	}
	if err := k.put(ctx, p); err != nil {
		return verdict{}, err
	}
	status, err := k.rest.PipelineStatus(ctx, p.Target())
	if err != nil {
		return verdict{}, err
	}
	p.Status.State, p.Status.Tables, p.Status.TablesStreaming = string(status.State), int64(len(status.Tables)), 0
	for _, t := range status.Tables {
		if t.State == api.TableStreaming {
			p.Status.TablesStreaming++
		}
	}
	applying := verdict{status: metav1.ConditionFalse, reason: reasonApplying, message: "the state changes", again: soon}
	switch wanted, is := p.Spec.State == "paused", status.State == api.PipelinePaused; {
	case wanted && !is:
		return applying, k.rest.PausePipeline(ctx, p.Target())
	case is && !wanted:
		return applying, k.rest.ResumePipeline(ctx, p.Target())
	}
	return pipelineVerdict(status), nil
}

// put sends the definition in each round. Only the cluster can compare its secrets, and it ignores an equal one.
func (k *pipelines) put(ctx context.Context, p *v1alpha1.Pipeline) error {
	body, err := definitionOf(p)
	if err != nil {
		return err
	}
	_, err = k.rest.Pipeline(ctx, p.Target())
	missing := fault.KindOf(err) == fault.NotFound
	if missing {
		err = k.claim(ctx, p)
	} else if err == nil && !p.Status.Owned {
		err = k.adopt(ctx, p, "pipeline")
	}
	if err != nil {
		return err
	}
	method, path := http.MethodPut, api.Prefix+"/pipelines/"+url.PathEscape(p.Target())
	discards, err := k.request(ctx, p, v1alpha1.DiscardWaiting)
	if err != nil {
		return err
	}
	if missing {
		method, path = http.MethodPost, api.Prefix+"/pipelines"
	} else if discards == "true" {
		path += "?" + string(api.DiscardWaiting) + "=true"
	}
	var stored api.Pipeline
	if err := k.rest.Do(ctx, method, path, body, &stored); err != nil {
		if kind := fault.KindOf(err); missing && kind != fault.Unavailable && kind != fault.Internal {
			p.Status.Owned = false
		}
		return refused(err)
	}
	p.Status.Connectors = nil
	for _, c := range stored.Connectors {
		p.Status.Connectors = append(p.Status.Connectors, c.Name)
	}
	for _, left := range stored.Leftovers {
		k.tell(p, "Warning", "Leftover", left.Message+" "+left.Fix)
	}
	if discards != "" { // it must not apply to a later edit
		return k.finish(ctx, p, v1alpha1.DiscardWaiting, discards)
	}
	return nil
}

// definitionOf returns the body for REST, in which all values of configs are text.
func definitionOf(p *v1alpha1.Pipeline) (body map[string]any, err error) {
	body = map[string]any{}
	maps.Copy(body, runtime.DeepCopyJSON(p.Spec.Definition))
	body["pipeline"] = p.Target()
	for _, key := range []string{"sources", "steps", "targets"} {
		entries, _ := body[key].([]any) // the cluster reports other types
		for _, entry := range entries {
			part, _ := entry.(map[string]any)
			if config, ok := part["config"].(map[string]any); ok {
				if part["config"], err = flat(config); err != nil {
					return nil, err
				}
			}
		}
	}
	return body, nil
}

func pipelineVerdict(status *api.PipelineStatus) verdict {
	v := verdict{status: metav1.ConditionFalse, message: "the pipeline is " + string(status.State)}
	switch status.State {
	case api.PipelineStreaming:
		v.status, v.reason = metav1.ConditionTrue, "Streaming"
	case api.PipelinePaused:
		v.status, v.reason = metav1.ConditionTrue, "Paused"
	case api.PipelineDegraded:
		v.reason = "Degraded"
	case api.PipelineFailed:
		v.reason = "TasksFailed"
	default:
		v.reason, v.again = reasonApplying, 5*soon
	}
	if len(status.Problems) > 0 {
		v.message += ": " + status.Problems[0].Message
	}
	return v
}

func askPipelines(rest *api.Client) func(context.Context) (map[string]any, error) {
	return func(ctx context.Context) (map[string]any, error) {
		out := map[string]any{}
		list, err := rest.Pipelines(ctx)
		if err != nil {
			return nil, err
		}
		for _, p := range list.Pipelines {
			out[p.Pipeline.Spec.Name] = p
		}
		return out, nil
	}
}
