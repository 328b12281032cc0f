package pipeline

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Pipeline is a stored pipeline. Its spec and configs contain secrets, and must not be changed.
type Pipeline struct {
	Spec api.PipelineSpec
	ID   string
	// Created is the time at which the pipeline got its ID.
	Created time.Time
	// Index is the Raft index of the last change, or 0 if the pipeline is not stored yet.
	Index   uint64
	Members []Member
	// CutOver means that a cut-over has begun, so an application may write to the copies.
	CutOver bool
	// CutoverRequest is the request of a cut-over that has begun, and has not ended. A new leader repeats it.
	CutoverRequest *api.StartCheck
	// Skipped names the sinks and steps that a user has made skip records. A reload replaces them.
	Skipped []string
	// Heals makes repairs the default. Pipelines of earlier releases lack it, because their users may
	// keep rows of their own in the copies.
	Heals bool
	// Returns means that a cut-over has started the pipeline, back to the former database.
	Returns bool
	// Intent is the change that has begun, and has not ended.
	Intent *Intent
	// Outdated is set while a restored pipeline waits for its latest definition.
	Outdated *Outdated
	// Feeds are by the sinks of events. Cluster.Store keeps them up to date.
	Feeds map[string]Feed
}

// Changing reports whether a change or restore of the pipeline has begun, and has not ended.
func (p *Pipeline) Changing() bool { return p.Intent != nil || p.Outdated != nil }

// Repairs reports whether Millrace may correct the copies without being asked.
func (p *Pipeline) Repairs() bool {
	return *cmp.Or(cmp.Or(p.Spec.Verify, &api.VerifySettings{}).Repair, &p.Heals) && !p.CutOver
}

// canReload reports whether all sources are databases. Kafka may have the only copy of other records.
func (p *Pipeline) canReload() bool {
	return len(p.recordSources()) == 0
}

// recordSources names the sources of records. Their tables cannot be compared.
func (p *Pipeline) recordSources() (parts []string) {
	for _, m := range p.With(api.RoleSource) {
		if m.AsSource().Records {
			parts = append(parts, m.Part)
		}
	}
	return parts
}

// RefuseAfterCutover returns a conflict after a cut-over. It guards the requests that can overwrite the copies.
func (p *Pipeline) RefuseAfterCutover() error {
	if !p.CutOver {
		return nil
	}
	return fault.New(fault.Conflict, "Pipeline %s had a cut-over, so this could remove the application's new rows. "+
		"To overwrite the copies all the same, delete the pipeline, and create it again with the take_over that its "+
		"plan names", p.Spec.Name)
}

// Member is a connector of a pipeline.
type Member struct {
	// Role is api.RoleSource, api.RoleStep or api.RoleTarget. Part is the name of the source or target in the spec.
	Name   string                `json:"name"`
	Role   string                `json:"role"`
	Part   string                `json:"part"`
	Config map[string]string     `json:"config"`
	State  commandv1.TargetState `json:"-"`
}

const (
	running = commandv1.TargetState_TARGET_STATE_RUNNING
	paused  = commandv1.TargetState_TARGET_STATE_PAUSED
	stopped = commandv1.TargetState_TARGET_STATE_STOPPED
)

// Topic returns the stream topic that the member writes. It is empty for a target.
func (m Member) Topic() string {
	return cmp.Or(m.Config[connectors.StreamTopicKey], m.Config[keyOutputTopic])
}

// endpoint returns the endpoint of the member's connector. It is zero for a step.
func (m Member) endpoint() connectors.Endpoint {
	return *cmp.Or(connectors.EndpointOf(m.Config[config.ConnectorClass]), &connectors.Endpoint{})
}

// AsSource returns the capabilities of a source. They are zero for other members.
func (m Member) AsSource() connectors.SourceEndpoint {
	return *cmp.Or(m.endpoint().Source, &connectors.SourceEndpoint{})
}

// AsTarget returns the capabilities of a target. They are zero for other members.
func (m Member) AsTarget() connectors.TargetEndpoint {
	return *cmp.Or(m.endpoint().Target, &connectors.TargetEndpoint{Events: m.Config[config.StreamEvents] != ""})
}

// readsLaterVersions reports whether a source reads a row after its update, and so can get a later
// version.
func (m Member) readsLaterVersions() bool {
	later := m.AsSource().ReadsLater
	return later != nil && later(m.Config)
}

// With returns the members that have a role, in the order of the spec.
func (p *Pipeline) With(role string) []Member {
	return slices.DeleteFunc(slices.Clone(p.Members), func(m Member) bool { return m.Role != role })
}

// member returns the member with a connector's name, or the zero Member.
func (p *Pipeline) member(name string) Member {
	if i := slices.IndexFunc(p.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return p.Members[i]
	}
	return Member{}
}

// Describe returns the pipeline without its secrets.
func (p *Pipeline) Describe() *api.Pipeline {
	out := &api.Pipeline{Spec: hideSecrets(p.Spec), ID: p.ID}
	for _, m := range p.Members {
		out.Connectors = append(out.Connectors, api.PipelineConnector{Name: m.Name, Role: m.Role, Part: m.Part})
	}
	return out
}

// Report is the present state of a connector.
type Report struct {
	// Current is true if the connector has tasks, and all of them were assigned with its latest config.
	Current  bool
	Tasks    []api.TaskProgress
	Problems []health.Problem
}

// Cluster gives a Service access to the leader. Its methods are safe for concurrent use.
type Cluster interface {
	// Load returns the stored pipeline with a name, or all pipelines if the name is empty.
	Load(name string) []*Pipeline
	// Store stores a pipeline with its members, unless the stored one has another Index. Only new members get their State.
	// Without a detail, the cluster's history gets no entry.
	Store(ctx context.Context, p *Pipeline, detail string) error
	SetState(ctx context.Context, pipeline string, state commandv1.TargetState) error
	SetConnectorState(ctx context.Context, connector string, state commandv1.TargetState) error
	Delete(ctx context.Context, pipeline string) error

	// Check returns the problems of a connector's config, without secrets.
	Check(ctx context.Context, config map[string]string) []configdef.Problem
	// CheckOffline is Check without the checks that connect to a system.
	CheckOffline(ctx context.Context, config map[string]string) []configdef.Problem
	Report(connector string) Report
	Signal(ctx context.Context, connector string, signal api.Signal) error
	RestartFailed(ctx context.Context, connector string) error
	Stop(ctx context.Context, connector string) error
	// AwaitStop returns when no worker runs a task of a stopped connector.
	AwaitStop(ctx context.Context, connector string) error

	// Workers returns the number of live workers. During an upgrade it returns 1, because an earlier
	// release does not know helpers.
	Workers() int
	// KnowsOrders is false while a live node runs a release without orders.
	KnowsOrders() bool
	// KnowsContext is the same for the context of transactions.
	KnowsContext() bool
	// KnowsSavedRows is the same for the marks of changes, and for saved rows.
	KnowsSavedRows() bool
	// KnowsSpreading is the same for sinks whose sources spread over several tasks.
	KnowsSpreading() bool
	// FunctionVersion identifies the code and settings that a function runs now, with those of its
	// canary. It is empty for an unknown function.
	FunctionVersion(name string) string
	// EditTimes returns zeros for an unknown connector.
	EditTimes(connector string) EditTimes
	// FunctionScale returns the keys of a deployed function's scale, which must not be changed.
	FunctionScale(name string) map[string]string
	TopicPrefix() string
	StateTopic(connector string) string
	// Readers returns the connectors outside pipelines that name a topic as their input.
	Readers(topic string) []string
	DeleteTopic(ctx context.Context, topic string) error
	// Kafka returns how to reach the cluster's brokers.
	Kafka() kafka.Config
	// TopicRange returns the first offset of a stream topic, and the one after its last record. That
	// includes open transactions. The error for a missing topic is kafka.ErrUnknownTopic.
	TopicRange(ctx context.Context, topic string) (first, end int64, err error)
	// StartAtEnd makes a connector that does not run begin at the present end of a topic, if that exists.
	StartAtEnd(ctx context.Context, connector, topic string) error
	// Rewind moves a stopped connector to offsets of stream topics. The offsets in its target become void.
	Rewind(ctx context.Context, connector string, offsets map[string]int64) error
	// SinkNotes returns the notes of a sink connector by name.
	SinkNotes(ctx context.Context, connector string) (map[string]json.RawMessage, error)
	// SaveNotes stores notes under a name that no task writes them for. A note without a value is deleted.
	SaveNotes(ctx context.Context, owner string, notes []connectors.Note) error
	// LoadParked calls the log's Load.
	LoadParked(ctx context.Context, log *parked.Log) error
}
