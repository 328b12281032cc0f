package herder

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/author"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/keyed"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/watch"
	"github.com/millrace/millrace/internal/upgrade"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// memberCheckTime limits the check of a pipeline's connector. It can be longer than Kafka Connect's clients wait.
const memberCheckTime = 15 * time.Second

// Pipelines returns the service that manages pipelines.
func (h *Herder) Pipelines() *pipeline.Service { return h.pipelines }

// refuseMember returns a conflict if a connector belongs to a pipeline.
func refuseMember(c clusterReader, connector string) (err error) {
	c.View(func(s *state.State) {
		if name := s.PipelineOf(connector); name != "" {
			err = fault.New(fault.Conflict, "Connector %s belongs to pipeline %s: change the pipeline with millrace "+
				"apply, or delete it with millrace pipeline delete %[2]s", connector, name)
		}
	})
	return err
}

// refuseAfterCutover returns a conflict if a connector belongs to a pipeline that had a cut-over.
func refuseAfterCutover(pipelines *pipeline.Service, connector string) error {
	return pipelineOf(pipelines, connector).RefuseAfterCutover()
}

// pipelineOf returns the pipeline of a connector, or an empty one.
func pipelineOf(pipelines *pipeline.Service, connector string) *stored.Pipeline {
	for _, p := range pipelines.Live.All() {
		if slices.ContainsFunc(p.Members, func(m stored.Member) bool { return m.Name == connector }) {
			return p
		}
	}
	return &stored.Pipeline{}
}

// storedSpec is the JSON of a pipeline in the Raft state.
type storedSpec struct {
	api.PipelineSpec
	upgrade.Stamp
	CutOver bool     `json:"cut_over,omitempty"`
	Skipped []string `json:"skipped,omitempty"`
	Rescued []string `json:"rescued,omitempty"`
	Returns bool     `json:"returns,omitempty"`

	CutoverRequest *api.StartCheck  `json:"cutover_request,omitempty"`
	Intent         *stored.Intent   `json:"intent,omitempty"`
	Outdated       *stored.Outdated `json:"outdated,omitempty"`

	Feeds       map[string]stored.Feed `json:"feeds,omitempty"`
	Corrections []stored.Correction    `json:"corrections,omitempty"`
	Pinned      []string               `json:"pinned,omitempty"`
}

func encodeSpec(p *stored.Pipeline) (string, error) {
	text, err := json.Marshal(storedSpec{
		p.Spec, upgrade.CurrentStamp(), p.CutOver, p.Skipped, p.Rescued, p.Returns, p.CutoverRequest, p.Intent,
		p.Outdated, p.Feeds, p.Corrections, p.Pinned,
	})
	return string(text), err
}

// pipelineCluster implements stored.Cluster.
type pipelineCluster struct {
	cluster      clusterView
	leader       proposer
	kafka        *kafkaAccess
	connectors   *ConnectorManager
	offsets      *OffsetManager
	status       *StatusReader
	validator    *ConfigValidator
	claims       *claims
	fingerprints *fingerprints
}

func (c pipelineCluster) Load(name string) (list []*stored.Pipeline) {
	c.cluster.View(func(s *state.State) { list = pipelinesOf(s, name) })
	return list
}

// Index returns the Raft index of the last command.
func (c pipelineCluster) Index() (index uint64) {
	c.cluster.View(func(s *state.State) { index = s.Index() })
	return index
}

// Names lists the pipelines.
func (c pipelineCluster) Names() (names []string) {
	c.cluster.View(func(s *state.State) {
		for _, p := range s.Pipelines() {
			names = append(names, p.Name)
		}
	})
	return names
}

// pipelinesOf returns the pipeline with a name, or all pipelines if the name is empty.
func pipelinesOf(s *state.State, name string) (list []*stored.Pipeline) {
	var selected []*commandv1.Pipeline
	if name == "" {
		selected = s.Pipelines()
	} else if entry, ok := s.Pipeline(name); ok {
		selected = append(selected, entry)
	}
	for _, entry := range selected {
		p := &stored.Pipeline{ID: entry.Id, Index: entry.Index, Created: time.UnixMilli(entry.CreatedUnixMs)}
		var spec storedSpec
		_ = json.Unmarshal([]byte(entry.Spec), &spec) // a pipeline from a damaged backup can still be deleted
		p.Spec, p.CutOver, p.Skipped, p.Corrections = spec.PipelineSpec, spec.CutOver, spec.Skipped, spec.Corrections
		p.Spec.Name, p.Returns, p.CutoverRequest = entry.Name, spec.Returns, spec.CutoverRequest
		p.Rescued = spec.Rescued
		p.Intent, p.Outdated, p.Feeds, p.Pinned = spec.Intent, spec.Outdated, spec.Feeds, spec.Pinned
		for _, m := range entry.Members {
			if connector, ok := s.Connector(m.Connector); ok {
				p.Members = append(p.Members, stored.Member{
					Name: m.Connector, Role: m.Role, Part: m.Part, Config: connector.Config, State: connector.Target,
				})
			}
		}
		list = append(list, p)
	}
	return list
}

// putCommand returns the command that stores a pipeline with its connectors.
func putCommand(p *stored.Pipeline, detail string) (*commandv1.Command, error) {
	spec, err := encodeSpec(p)
	if err != nil {
		return nil, err
	}
	entry := &commandv1.Pipeline{Name: p.Spec.Name, Spec: spec, Id: p.ID}
	put := &commandv1.PutPipeline{Pipeline: entry, ExpectedIndex: p.Index, Detail: detail}
	for _, m := range watch.WithReaders(p) {
		entry.Members = append(entry.Members, &commandv1.PipelineMember{Connector: m.Name, Role: m.Role, Part: m.Part})
		connector := &commandv1.PutConnector{Name: m.Name, Config: m.Config, InitialState: m.State}
		put.Connectors = append(put.Connectors, connector)
	}
	return &commandv1.Command{Kind: &commandv1.Command_PutPipeline{PutPipeline: put}}, nil
}

func (c pipelineCluster) Store(ctx context.Context, p *stored.Pipeline, detail string) error {
	command, err := putCommand(stored.WithFeeds(ctx, c, p), detail)
	if err != nil {
		return err
	}
	if detail == "" {
		ctx = author.With(ctx, nil)
	}
	err = c.propose(ctx, p.Spec.Name, command)
	if err == nil && p.Index > 0 { // a backup may have the former definition
		c.fingerprints.await(ctx, p.Spec.Name)
	}
	return err
}

func (c pipelineCluster) SetConnectorState(ctx context.Context, name string, target commandv1.TargetState) error {
	return c.connectors.storeTarget(ctx, name, target)
}

func (c pipelineCluster) SetState(ctx context.Context, name string, target commandv1.TargetState) error {
	set := &commandv1.SetTargetState{Name: name, State: target}
	return c.propose(ctx, name, &commandv1.Command{Kind: &commandv1.Command_SetPipelineState{SetPipelineState: set}})
}

func (c pipelineCluster) Workers() (n int) {
	for _, node := range c.cluster.Info().Nodes {
		if node.Worker && c.cluster.WorkerAlive(node.Id) {
			n++
		}
	}
	return n
}

func (c pipelineCluster) FunctionVersion(name string) (version string) {
	c.cluster.View(func(s *state.State) {
		f, _ := s.Function(name)
		version = runningVersion(f)
	})
	return version
}

// runningVersion returns the digests of the versions of a function that write records.
func runningVersion(f *commandv1.Function) string {
	version := state.FunctionVersion(f, f.GetCurrent()).GetDigest()
	if canary := f.GetCanary(); canary.GetShare() > 0 {
		version += "+" + state.FunctionVersion(f, canary.Version).GetDigest()
	}
	return version
}

func (c pipelineCluster) Stop(ctx context.Context, connector string) error {
	return c.connectors.SetTarget(ctx, connector, commandv1.TargetState_TARGET_STATE_STOPPED)
}

func (c pipelineCluster) Delete(ctx context.Context, name string) error {
	remove := &commandv1.DeletePipeline{Name: name}
	return c.propose(ctx, name, &commandv1.Command{Kind: &commandv1.Command_DeletePipeline{DeletePipeline: remove}})
}

// propose stores a command on a pipeline, unless the offsets of a member are being changed.
func (c pipelineCluster) propose(ctx context.Context, name string, command *commandv1.Command) error {
	for _, p := range c.Load(name) {
		for _, m := range p.Members {
			if err := c.claims.free(ctx, m.Name); err != nil {
				return err
			}
		}
	}
	result, err := c.leader.Propose(ctx, command)
	if err == nil && result.Err != nil {
		return fault.New(fault.Conflict, "Cannot change pipeline %s: %v", name, result.Err)
	}
	return err
}

func (c pipelineCluster) Check(ctx context.Context, given map[string]string) []configdef.Problem {
	return c.check(ctx, given, false)
}

func (c pipelineCluster) CheckOffline(ctx context.Context, given map[string]string) []configdef.Problem {
	return c.check(ctx, given, true)
}

func (c pipelineCluster) check(ctx context.Context, given map[string]string, offline bool) []configdef.Problem {
	class := given[config.ConnectorClass]
	if _, installed := connectors.Lookup(class); !installed {
		return []configdef.Problem{{Message: "The class " + class + " is not installed. " + config.HowToInstall(class)}}
	}
	p, err := requested(given)
	if err != nil {
		return []configdef.Problem{{Message: err.Error()}}
	}
	request := pluginRequest{Config: given, Limit: max(p.ValidateTime, memberCheckTime), Offline: offline}
	problems, _ := c.validator.inspect(ctx, p, request)
	return append(problems, c.validator.noFunction(p, given)...)
}

func (c pipelineCluster) Report(name string) stored.Report {
	connector, err := c.cluster.connector(name)
	if err != nil {
		return stored.Report{}
	}
	units := c.cluster.units(connector)
	tasks := c.status.wordedTasks(connector, units)
	outdated := func(t api.TaskProgress) bool { return t.Epoch < connector.Generation }
	return stored.Report{
		Tasks: tasks, Problems: c.status.judge(connector, units),
		Current: connector.PlannedIndex == connector.ConfigIndex && len(tasks) > 0 &&
			!slices.ContainsFunc(tasks, outdated),
	}
}

func (c pipelineCluster) Signal(ctx context.Context, name string, signal api.Signal) error {
	return c.connectors.Signal(ctx, name, signal)
}

func (c pipelineCluster) RestartFailed(ctx context.Context, name string) error {
	_, err := c.connectors.Restart(ctx, name, true, true)
	return err
}

func (c pipelineCluster) AwaitStop(ctx context.Context, name string) error {
	ended, err := c.offsets.waitEnded(ctx, name)
	if err == nil && !ended {
		return fault.New(fault.Unavailable, "The pipeline's part %s has not stopped within %v: repeat the request",
			name, stopLimit)
	}
	return err
}

func (c pipelineCluster) TopicPrefix() string { return c.kafka.brokers().Names.PipelinePrefix() }

func (c pipelineCluster) StateTopic(connector string) string {
	return keyed.Changelog(c.kafka.brokers().Names.Group(connector, ""))
}

func (c pipelineCluster) Readers(topic string) (names []string) {
	isTopic := func(name string) bool { return strings.TrimSpace(name) == topic }
	c.cluster.View(func(s *state.State) {
		for _, connector := range s.Connectors() {
			topics := strings.Split(connector.Config[config.Topics], ",")
			if slices.ContainsFunc(topics, isTopic) && s.PipelineOf(connector.Name) == "" {
				names = append(names, connector.Name)
			}
		}
	})
	return names
}

func (c pipelineCluster) ConnectorConfigs() (configs []map[string]string) {
	c.cluster.View(func(s *state.State) {
		for _, connector := range s.Connectors() {
			configs = append(configs, connector.Config)
		}
	})
	return configs
}

func (c pipelineCluster) Kafka() kafka.Config { return c.kafka.brokers() }

func (c pipelineCluster) DeleteTopic(ctx context.Context, topic string) error {
	return c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error { return admin.DeleteTopic(ctx, topic) })
}

func (c pipelineCluster) LoadParked(ctx context.Context, log *parked.Log) error {
	return c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error { return log.Load(ctx, c.Kafka(), admin) })
}

// SinkNotes implements stored.Cluster.
func (c pipelineCluster) SinkNotes(ctx context.Context, name string) (notes map[string]json.RawMessage, err error) {
	err = c.kafka.withAdmin(ctx, func(admin *kafka.Admin) (err error) {
		notes, err = kafka.ReadNotes(ctx, c.Kafka(), admin, c.kafka.OffsetsTopic, name)
		return err
	})
	return notes, err
}

func (c pipelineCluster) SaveNotes(ctx context.Context, owner string, notes []connectors.Note) error {
	return c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error {
		topic := c.kafka.OffsetsTopic
		partitions, err := admin.Partitions(ctx, topic)
		messages := make([]kafka.Message, len(notes))
		for i := 0; i < len(notes) && err == nil; i++ {
			messages[i], err = kafka.NoteMessage(topic, partitions, owner, notes[i].Name, notes[i].Value)
		}
		if err != nil {
			return err
		}
		producer, err := kafka.NewProducer(ctx, c.Kafka(), "", kafka.ProducerOptions{})
		if err != nil {
			return err
		}
		defer producer.Close()
		if err := producer.Send(ctx, messages); err != nil {
			return err
		}
		return producer.Commit(ctx)
	})
}

func (c pipelineCluster) Rewind(ctx context.Context, connector string, offsets map[string]int64) error {
	var in api.Offsets
	for topic, offset := range offsets {
		in.Offsets = append(in.Offsets, api.Offset{
			Partition: map[string]any{"kafka_topic": topic, "kafka_partition": 0},
			Offset:    map[string]any{"kafka_offset": offset},
		})
	}
	return c.offsets.alterOffsets(ctx, connector, in)
}

func (c pipelineCluster) StartAtEnd(ctx context.Context, connector, topic string) error {
	return c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error {
		topics, err := admin.Topics(ctx)
		if err != nil || !slices.Contains(topics, topic) {
			return err
		}
		ends, err := admin.CommittedEnds(ctx, topic)
		if err != nil {
			return err
		}
		offsets := map[kafka.TopicPartition]kafka.Committed{}
		for tp, end := range ends {
			offsets[tp] = kafka.Committed{Offset: end, Note: kafka.NoteUnread}
		}
		return admin.CommitGroup(ctx, c.Kafka().Names.Group(connector, ""), offsets)
	})
}

// TopicRange implements stored.Cluster.
func (c pipelineCluster) TopicRange(ctx context.Context, topic string) (first, end int64, err error) {
	err = c.kafka.withAdmin(ctx, func(admin *kafka.Admin) error {
		topics, err := admin.Topics(ctx) // asking for the topic itself could create it
		if err != nil || !slices.Contains(topics, topic) {
			return cmp.Or(err, kafka.ErrUnknownTopic)
		}
		firsts, err := admin.ListOffsets(ctx, topic, kafka.Earliest)
		if err != nil {
			return err
		}
		ends, err := admin.ListOffsets(ctx, topic, kafka.Latest)
		first, end = firsts[kafka.TopicPartition{Topic: topic}], ends[kafka.TopicPartition{Topic: topic}]
		return err
	})
	return first, end, err
}
