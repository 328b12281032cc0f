package stored

import (
	"context"
	"encoding/json"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/telemetry/health"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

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

	// Workers returns the number of live workers.
	Workers() int
	// FunctionVersion identifies the code and settings that a function runs now, with those of its
	// canary. It is empty for an unknown function.
	FunctionVersion(name string) string
	EditHistory
	// FunctionScale returns the keys of a deployed function's scale, which must not be changed.
	FunctionScale(name string) map[string]string
	TopicPrefix() string
	StateTopic(connector string) string
	// Readers returns the connectors outside pipelines that name a topic as their input.
	Readers(topic string) []string
	// ConnectorConfigs returns the configs of all connectors, also of those outside pipelines.
	ConnectorConfigs() []map[string]string
	DeleteTopic(ctx context.Context, topic string) error
	// ExpireTopic returns a topic that nobody trims any more to the brokers' retention.
	ExpireTopic(ctx context.Context, topic string) error
	// Backlog returns the places of a pipeline's readers.
	Backlog(ctx context.Context, p *Pipeline) (backlog.State, error)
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

// Kafka keeps the records of a pipeline's former definitions. This file finds the edits after which
// these records may contain values that the target must no longer get.

// EditHistory tells when connectors have changed.
type EditHistory interface {
	// EditTimes returns zeros for an unknown connector.
	EditTimes(connector string) EditTimes
}

// EditTimes has the times of a connector in Unix ms. An unknown time is estimated on the late side.
type EditTimes struct {
	CreatedMS int64
	// ConfigMS is a user's last change of the config.
	ConfigMS int64
	// FunctionMS is when the connector has stopped running a former version of its function, or 0.
	FunctionMS int64
}
