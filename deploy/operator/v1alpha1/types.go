package v1alpha1

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Group of the resources, and prefix of their annotations.
const Group = "millrace.github.io"

// Annotations that ask for something. The operator takes all but Adopt off when that is done.
const (
	// Adopt is "true" to take over a connector or function that exists.
	Adopt = Group + "/adopt"
	// DiscardWaiting is "true" to let a pipeline's refused edit or deletion give up the changes that
	// it cannot deliver first.
	DiscardWaiting = Group + "/discard-waiting"
	// Restart is all or failed.
	Restart = Group + "/restart"
	// Offsets is list, reset, or JSON of offsets to set, in the form that list writes.
	Offsets = Group + "/offsets"
)

// Finalizer of resources whose connector or function is deleted with them.
const Finalizer = Group + "/cluster"

// Conditions of a resource.
const (
	// Accepted: the cluster has what the spec says.
	Accepted = "Accepted"
	// Ready: it is in the state that the spec wants, and all its tasks are.
	Ready = "Ready"
	// Stalled is there only while the cluster refuses the spec. Flux and others that know kstatus then stop waiting.
	Stalled = "Stalled"
)

// Values of onDelete.
const (
	Delete = "delete"
	Keep   = "keep"
	// KeepSlots deletes a pipeline, but leaves the slots and publications of its sources.
	KeepSlots = "keep-slots"
)

// GroupVersion of the resources.
var GroupVersion = schema.GroupVersion{Group: Group, Version: "v1alpha1"}

// AddToScheme registers the resources.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion, &Connector{}, &ConnectorList{}, &Function{}, &FunctionList{})
	s.AddKnownTypes(GroupVersion, &Pipeline{}, &PipelineList{})
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
}

// Settings are keys whose values may be text, numbers and booleans.
type Settings map[string]any

// Shared is the part of the status that all resources have.
type Shared struct {
	// ObservedGeneration is the newest generation that the operator has looked at.
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// Owned: the operator created the connector or function, or took it over.
	Owned      bool               `json:"owned,omitempty"`
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// Connector is a connector of the cluster.
type Connector struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec   ConnectorSpec   `json:"spec"`
	Status ConnectorStatus `json:"status"`
}

// ConnectorSpec has the fields of Strimzi's KafkaConnector, and more.
type ConnectorSpec struct {
	// Name in the cluster; empty: the resource's.
	Name     string   `json:"name,omitempty"`
	Class    string   `json:"class"`
	TasksMax *int64   `json:"tasksMax,omitempty"`
	Config   Settings `json:"config,omitempty"`
	// State is running, paused or stopped; empty: running.
	State string `json:"state,omitempty"`
	// OnDelete is delete or keep; empty: delete.
	OnDelete string `json:"onDelete,omitempty"`
}

// ConnectorStatus is what the cluster says.
type ConnectorStatus struct {
	Shared `json:",inline"`

	// State is REST's: RUNNING, PAUSED, STOPPED, FAILED, UNASSIGNED or RESTARTING.
	State        string `json:"state,omitempty"`
	Tasks        int64  `json:"tasks"`
	TasksRunning int64  `json:"tasksRunning"`
	// Offsets as of the last annotation that asked for them.
	Offsets *Listed `json:"offsets,omitempty"`
	// LastRequest is the newest annotation that was carried out or refused.
	LastRequest *Request `json:"lastRequest,omitempty"`
}

// Listed are offsets in REST's form.
type Listed struct {
	Time    metav1.Time      `json:"time"`
	Offsets []map[string]any `json:"offsets"`
}

// Request is the outcome of an annotation.
type Request struct {
	// Request is what was asked for, such as restart=all.
	Request string      `json:"request"`
	Time    metav1.Time `json:"time"`
	// Error is why it was refused; empty: it was done.
	Error string `json:"error,omitempty"`
}

// ConnectorList is a list of them.
type ConnectorList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []Connector `json:"items"`
}

// Function is a function of the cluster.
type Function struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`

	Spec   FunctionSpec   `json:"spec"`
	Status FunctionStatus `json:"status"`
}

// FunctionSpec is a version to deploy.
type FunctionSpec struct {
	// Name in the cluster; empty: the resource's.
	Name string `json:"name,omitempty"`
	// Version; empty: the next number.
	Version string `json:"version,omitempty"`
	// Settings are the function.* keys of a transform.
	Settings Settings `json:"settings,omitempty"`
	// Code that was uploaded; nil: the program is in the workers' image, or runs elsewhere.
	Code  *Code  `json:"code,omitempty"`
	Scale *Scale `json:"scale,omitempty"`
	// OnDelete is delete or keep; empty: delete.
	OnDelete string `json:"onDelete,omitempty"`
}

// Code names what was uploaded.
type Code struct {
	// Digest is the SHA-256 of the bytes, in hex.
	Digest string `json:"digest"`
	// File is the name of the single file that the bytes are; empty: they are a tar archive.
	File string `json:"file,omitempty"`
}

// Scale is how many instances each task has. What is left out stays as it is.
type Scale struct {
	Min           *int64 `json:"min,omitempty"`
	Max           *int64 `json:"max,omitempty"`
	IdleTimeoutMS *int64 `json:"idleTimeoutMs,omitempty"`
	DrainTargetMS *int64 `json:"drainTargetMs,omitempty"`
	// Auto, in the place of Max, lets the instances follow the backlog on all workers.
	Auto *bool `json:"auto,omitempty"`
	// MaxCalls caps the changes in flight, and MaxRate those per second, in the whole cluster.
	MaxCalls *int64   `json:"maxCalls,omitempty"`
	MaxRate  *float64 `json:"maxRate,omitempty"`
}

// FunctionStatus is what the cluster says.
type FunctionStatus struct {
	Shared `json:",inline"`

	// DeployedGeneration is the newest generation that was deployed, and DeployedVersion the version that it made.
	DeployedGeneration int64  `json:"deployedGeneration,omitempty"`
	DeployedVersion    string `json:"deployedVersion,omitempty"`
	// CurrentVersion differs from DeployedVersion after a rollback.
	CurrentVersion string `json:"currentVersion,omitempty"`
	// Connectors that use the function.
	Connectors []string `json:"connectors,omitempty"`
}

// FunctionList is a list of them.
type FunctionList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`

	Items []Function `json:"items"`
}

// Target is the connector's name in the cluster.
func (c *Connector) Target() string { return cmp.Or(c.Spec.Name, c.Name) }

// Target is the function's name in the cluster.
func (f *Function) Target() string { return cmp.Or(f.Spec.Name, f.Name) }

// Kept reports whether the connector outlives the resource.
func (c *Connector) Kept() bool { return c.Spec.OnDelete == Keep }

// Kept reports whether the function outlives the resource.
func (f *Function) Kept() bool { return f.Spec.OnDelete == Keep }

// Common returns the shared part of the status.
func (c *Connector) Common() *Shared { return &c.Status.Shared }

// Common returns the shared part of the status.
func (f *Function) Common() *Shared { return &f.Status.Shared }
