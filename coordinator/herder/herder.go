// Package herder is the one door for management: it validates, proposes and reads. REST is a thin shell over it.
//
// It works on the leader; elsewhere its methods fail with ErrNotLeader and the caller goes to the leader. Safe for concurrent use.
package herder

import (
	"context"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Cluster is what the herder needs of the coordinator.
type Cluster interface {
	Propose(ctx context.Context, c *commandv1.Command) (state.Result, error)
	View(f func(*state.State))
	Statuses(connector string) map[int32]*clusterv1.UnitStatus
	WorkerAlive(id string) bool
	Restart(ctx context.Context, units []state.UnitID) error
	Signal(ctx context.Context, u state.UnitID, kind, data string) error
	// Running reports whether a worker may still run a task of the connector.
	Running(connector string) bool
	// PutCode stores functions' code on this node, OpenCode reads it, and HoldCode has a majority of the coordinators hold it.
	PutCode(ctx context.Context, digest string, r io.Reader) error
	OpenCode(ctx context.Context, digest string) (*os.File, error)
	HoldCode(ctx context.Context, digest string) (size int64, err error)
	Group
}

// proposer is the part of Cluster that appends commands to the Raft log.
type proposer interface {
	Propose(ctx context.Context, c *commandv1.Command) (state.Result, error)
}

// Kafka is where connectors have their offsets.
type Kafka struct {
	// Config says how to talk to the brokers. No brokers: the cluster's.
	kafka.Config
	// OffsetsTopic is the cluster's topic for source offsets.
	OffsetsTopic string
}

// Herder connects the types that manage the cluster, one for each job, and runs their background
// work. Callers name the part that they use.
type Herder struct {
	// Comparer compares tables for Compare; nil: this node cannot. Set it before the first request.
	Comparer Comparer
	// OutsideUsage counts the calls of comparisons, previews and trials.
	OutsideUsage OutsideUsage

	BackupManager     *BackupManager
	ChangeHistory     *ChangeHistory
	ComparisonRunner  *ComparisonRunner
	ConfigValidator   *ConfigValidator
	ConnectorManager  *ConnectorManager
	Dashboard         *Dashboard
	DeadLetterManager *DeadLetterManager
	EventHistory      *EventHistory
	FunctionManager   *FunctionManager
	KeyFollower       *KeyFollower
	LoadHistory       *LoadHistory
	NodeManager       *NodeManager
	OffsetManager     *OffsetManager
	RecordSkipper     *RecordSkipper
	RowTracer         *RowTracer
	SourcePreviewer   *SourcePreviewer
	StatusReader      *StatusReader
	TopicReader       *TopicReader
	TrialRunner       *TrialRunner

	pipelines    *pipeline.Service
	fingerprints *fingerprints
}

// New makes a herder.
func New(c Cluster, k Kafka) *Herder {
	h := &Herder{}
	cluster := clusterView{c}
	access := &kafkaAccess{Kafka: k, cluster: cluster}
	optional := optionalCluster{c}
	notices := newConnectorNotices(cluster, access)
	claimed := &claims{}

	h.ComparisonRunner = &ComparisonRunner{
		cluster: cluster, kafka: access, optional: optional, comparer: &h.Comparer,
	}
	h.ConfigValidator = newConfigValidator(c)
	h.SourcePreviewer = &SourcePreviewer{previews: make(chan struct{}, previewsMost)}
	h.StatusReader = &StatusReader{
		cluster: cluster, notices: notices, announced: h.ConfigValidator.announced, prover: h.ComparisonRunner.Prover,
	}
	h.FunctionManager = &FunctionManager{
		cluster: cluster, leader: c, progress: h.StatusReader.Progress, outside: &h.OutsideUsage,
	}
	h.OffsetManager = &OffsetManager{
		cluster: cluster, leader: c, kafka: access, optional: optional, notices: notices, claims: claimed,
	}
	h.ConnectorManager = &ConnectorManager{
		cluster: cluster, leader: c, validator: h.ConfigValidator, status: h.StatusReader, notices: notices,
		claims: claimed,
	}
	h.fingerprints = &fingerprints{cluster: cluster, kafka: access, results: h.ComparisonRunner.Results()}

	// Pipelines consist of connectors, and changes of connectors must respect their pipelines.
	members := pipelineCluster{
		cluster: cluster, leader: c, kafka: access, connectors: h.ConnectorManager, offsets: h.OffsetManager,
		status: h.StatusReader, validator: h.ConfigValidator, claims: claimed, fingerprints: h.fingerprints,
	}
	h.pipelines = pipeline.NewService(members)
	h.ConnectorManager.pipelines = h.pipelines
	h.OffsetManager.markSkipped = h.pipelines.Rollout.MarkSkipped

	h.TopicReader = &TopicReader{cluster: cluster, kafka: access, reads: make(chan struct{}, readersMost)}
	h.DeadLetterManager = &DeadLetterManager{
		cluster: cluster, kafka: access, topics: h.TopicReader, letters: letters{queues: map[string]*counted{}},
	}
	h.RecordSkipper = &RecordSkipper{
		cluster: cluster, kafka: access, status: h.StatusReader, connectors: h.ConnectorManager,
		offsets: h.OffsetManager, pipelines: h.pipelines,
	}
	h.KeyFollower = &KeyFollower{cluster: cluster, kafka: access, topics: h.TopicReader, status: h.StatusReader}
	h.TrialRunner = &TrialRunner{
		cluster: cluster, kafka: access, topics: h.TopicReader, function: h.FunctionManager.Function,
		outside: &h.OutsideUsage,
	}
	h.RowTracer = &RowTracer{
		leader: traceLeader{members, h.pipelines}, topics: h.TopicReader, prover: h.ComparisonRunner.Prover,
	}
	h.LoadHistory = &LoadHistory{cluster: cluster}
	h.EventHistory = &EventHistory{cluster: cluster, kafka: access, optional: optional}
	h.NodeManager = &NodeManager{cluster: cluster, leader: c, kafka: k, workersWanted: h.LoadHistory.WorkersWanted}
	h.ChangeHistory = &ChangeHistory{
		cluster: cluster, leader: c, kafka: access, optional: optional, connectors: h.ConnectorManager,
		validator: h.ConfigValidator, notices: notices, claims: claimed, drain: h.NodeManager.Drain,
	}
	h.BackupManager = &BackupManager{
		leader: c, kafka: k, optional: optional, fingerprints: h.fingerprints, connectorNames: h.ConnectorManager.Names,
	}
	h.Dashboard = &Dashboard{
		cluster: cluster, optional: optional, status: h.StatusReader, load: h.LoadHistory,
		comparisons: h.ComparisonRunner.Comparisons, outside: &h.OutsideUsage,
	}
	return h
}

// Run does the background work of the jobs while this node leads, until ctx ends.
func (h *Herder) Run(ctx context.Context, log *slog.Logger) {
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { h.OffsetManager.renewStopped(ctx, log) })
	others.Go(func() { h.LoadHistory.keepHistory(ctx) })
	others.Go(func() { h.EventHistory.keepEvents(ctx, log) })
	others.Go(func() { h.ChangeHistory.keepChanges(ctx, log) })
	others.Go(func() { h.fingerprints.run(ctx) })
	others.Go(func() { h.ConfigValidator.followPlugins(ctx, log) })
	h.FunctionManager.runFunctions(ctx)
}
