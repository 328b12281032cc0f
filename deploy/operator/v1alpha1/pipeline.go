package v1alpha1

import (
	"cmp"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Pipeline is a pipeline of the cluster.
type Pipeline struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec   PipelineSpec   `json:"spec"`
	Status PipelineStatus `json:"status"`
}

// PipelineSpec is the wanted definition and state of a pipeline.
type PipelineSpec struct {
	// Name is the name in the cluster. The default is the resource's name.
	Name string `json:"name,omitempty"`
	// Definition has the keys of a pipeline's file, except pipeline. The cluster validates it.
	Definition map[string]any `json:"definition"`
	// State is running (the default) or paused.
	State string `json:"state,omitempty"`
	// OnDelete is delete (the default), keep or keep-slots.
	OnDelete string `json:"onDelete,omitempty"`
}

// PipelineStatus sums up the cluster's status of a pipeline.
type PipelineStatus struct {
	Shared `json:",inline"`

	// State is starting, loading, streaming, degraded, paused or failed.
	State string `json:"state,omitempty"`
	// Tables and TablesStreaming count each table once for each target.
	Tables          int64    `json:"tables"`
	TablesStreaming int64    `json:"tablesStreaming"`
	Connectors      []string `json:"connectors,omitempty"`
}

// PipelineList is a list of pipelines.
type PipelineList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []Pipeline `json:"items"`
}

// Target returns the pipeline's name in the cluster.
func (p *Pipeline) Target() string { return cmp.Or(p.Spec.Name, p.Name) }

// Kept reports whether the pipeline outlives the resource.
func (p *Pipeline) Kept() bool { return p.Spec.OnDelete == Keep }

// Common returns the shared part of the status.
func (p *Pipeline) Common() *Shared { return &p.Status.Shared }

// DeepCopy copies the pipeline.
func (p *Pipeline) DeepCopy() *Pipeline {
	out := *p
	out.ObjectMeta = *p.ObjectMeta.DeepCopy()
	out.Spec.Definition = runtime.DeepCopyJSON(p.Spec.Definition)
	out.Status.Shared, out.Status.Connectors = p.Status.copied(), slices.Clone(p.Status.Connectors)
	return &out
}

// DeepCopyObject copies the pipeline.
func (p *Pipeline) DeepCopyObject() runtime.Object { return p.DeepCopy() }

// DeepCopyObject copies the list.
func (l *PipelineList) DeepCopyObject() runtime.Object {
	out := &PipelineList{TypeMeta: l.TypeMeta, ListMeta: copiedMeta(l.ListMeta), Items: slices.Clone(l.Items)}
	for i := range out.Items {
		out.Items[i] = *l.Items[i].DeepCopy()
	}
	return out
}
