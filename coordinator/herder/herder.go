// Package herder is the one door for management: it validates, proposes and reads. REST is a thin shell over it.
//
// It works on the leader; elsewhere its methods fail with ErrNotLeader and the caller goes to the leader. Safe for concurrent use.
package herder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/node/workerplugins"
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
// work. It embeds them, because earlier releases had their methods on Herder.
type Herder struct {
	// Comparer compares tables for Compare; nil: this node cannot. Set it before the first request.
	Comparer Comparer
	// OutsideUsage counts the calls of comparisons, previews and trials.
	OutsideUsage OutsideUsage

	*BackupManager
	*ChangeHistory
	*ComparisonRunner
	*ConfigValidator
	*ConnectorManager
	*Dashboard
	*DeadLetterManager
	*EventHistory
	*FunctionManager
	*KeyFollower
	*LoadHistory
	*NodeManager
	*OffsetManager
	*RecordSkipper
	*RowTracer
	*SourcePreviewer
	*StatusReader
	*TopicReader
	*TrialRunner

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

func notFound(name string) error { return fault.New(fault.NotFound, "Connector %s not found", name) }

// plugin finds the class that a config names.
func plugin(given map[string]string) (*connectors.Plugin, error) {
	class, ok := given[config.ConnectorClass]
	if !ok || strings.TrimSpace(class) == "" {
		return nil, fault.New(fault.Invalid, "Connector config %s contains no connector type: set connector.class", javaMap(given))
	}
	p, ok := connectors.Lookup(class)
	if !ok {
		var known []string
		for _, p := range connectors.All() {
			known = append(known, p.Class)
			known = append(known, p.Aliases...)
		}
		return nil, fault.New(fault.Invalid, "Failed to find any class that implements Connector and which name matches %s, available connectors are: %s\n%s",
			class, strings.Join(known, ", "), config.HowToInstall(class))
	}
	return p, nil
}

// javaMap shows the keys of a config as Connect does. Without a class only the values of keys that every connector has are known to be no secrets.
func javaMap(m map[string]string) string {
	spec := config.Connector(connectors.KindSink)
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		v := "[hidden]"
		if d, ok := spec.Lookup(k); ok && !d.Prefix && d.Type != configdef.Password {
			v = m[k]
		}
		parts = append(parts, k+"="+v)
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// ConfigValidator checks the configs of connectors. It asks a worker if this node lacks a plugin.
type ConfigValidator struct {
	cluster clusterView
	// workers is nil if the cluster's workers announce no plugins.
	workers pluginCluster

	known knownPlugins
}

func newConfigValidator(c clusterReader) *ConfigValidator {
	workers, _ := c.(pluginCluster)
	return &ConfigValidator{cluster: clusterView{c}, workers: workers, known: knownPlugins{names: map[string]bool{}}}
}

// check validates a config whole; nothing is changed when it fails (I7).
func (va *ConfigValidator) check(ctx context.Context, given map[string]string) error {
	if err := refuseMember(va.cluster, given[config.Name]); err != nil {
		return err
	}
	learnErr := va.learnPlugins(ctx) // a worker may just have joined
	p, err := requested(given)
	if err != nil {
		return errors.Join(err, learnErr)
	}
	problems, _ := va.inspect(ctx, p, pluginRequest{Config: given})
	problems = append(problems, va.noFunction(p, given)...)
	if len(problems) == 0 {
		return nil
	}
	msgs := make([]string, len(problems))
	for i, x := range problems {
		msgs[i] = x.Message
	}
	return invalid(msgs)
}

func invalid(msgs []string) error {
	return fault.New(fault.Invalid, "Connector configuration is invalid and contains the following %d error(s):\n%s\nYou can also find the above list of errors at the endpoint `/connector-plugins/{connectorType}/config/validate`",
		len(msgs), strings.Join(msgs, "\n"))
}

// NoNulls refuses a config that has no value for these keys.
func NoNulls(keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	msgs := make([]string, len(keys))
	for i, k := range keys {
		msgs[i] = noNull(k)
	}
	return invalid(msgs)
}

func noNull(key string) string {
	return fmt.Sprintf("Invalid value null for configuration %s: Null value can not be supplied as the configuration value.", key)
}

// requested finds the class of a config that a request brings, and refuses a config whose size is no connector's.
func requested(given map[string]string) (*connectors.Plugin, error) {
	if len(given) > configdef.KeysMax {
		return nil, fault.New(fault.Invalid, "The config has %d keys, but at most %d are allowed", len(given),
			configdef.KeysMax)
	}
	return plugin(given)
}

// tooLong returns the lists of a config that are longer than allowed.
func tooLong(p *connectors.Plugin, given map[string]string) []configdef.Problem {
	if problems := config.Full(p).TooLong(given); len(problems) > 0 {
		return problems
	}
	return smt.SpecOf(given).TooLong(given)
}

// problemsWithin returns all that is wrong with a config, and what the connector says of its keys. The connector's own
// check ends after limit.
func problemsWithin(
	ctx context.Context, p *connectors.Plugin, given map[string]string, limit time.Duration,
) ([]configdef.Problem, []connectors.KeyState) {
	if problems := tooLong(p, given); len(problems) > 0 { // the other checks would take long
		return config.HideLogins(problems, given), nil
	}
	problems := config.HideLogins(config.CheckParts(ctx, p, given), given)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !p.Converts {
		v, _ := config.Full(p).Parse(given)
		problems = append(problems, config.HideLogins(convert.Check(convertersOf(p, v)), given)...)
	}
	type result struct {
		problems []configdef.Problem
		keys     []connectors.KeyState
	}
	done := make(chan result, 1)
	go func() {
		defer func() {
			if x := recover(); x != nil { // I9: a connector's check must not take the node along
				done <- result{problems: []configdef.Problem{{
					Key: config.ConnectorClass, Value: p.Class,
					Message: fmt.Sprintf("The validation panicked: %v", x),
				}}}
			}
		}()
		found, keys := config.Inspect(ctx, p, given)
		done <- result{found, keys}
	}()
	over, late := ctx.Done(), (<-chan time.Time)(nil)
	for {
		select {
		case r := <-done:
			for i, x := range r.problems {
				// Whoever reads the message must see which key it is about.
				if x.Kind == "" && !strings.Contains(x.Message, x.Key) {
					r.problems[i] = configdef.Unusable(x.Key, x.Value, x.Message)
					r.problems[i].InPipeline, r.problems[i].Mentions = x.InPipeline, x.Mentions
				}
			}
			return append(problems, r.problems...), r.keys
		case <-over: // the request is gone, or its time; a check that heeds ctx says at once what it was at
			over, late = nil, time.After(100*time.Millisecond)
		case <-late:
			return append(problems, configdef.Problem{Key: config.ConnectorClass, Value: p.Class, Message: fmt.Sprintf(
				"The validation took longer than %v: the external system does not answer.",
				limit,
			)}), nil
		}
	}
}

// convertersOf are the converters of a config.
func convertersOf(p *connectors.Plugin, v configdef.Values) convert.Config {
	return convert.Config{
		Key: v.String(config.KeyConverter), Value: v.String(config.ValueConverter),
		DefaultKey: p.KeyConverter, DefaultValue: p.ValueConverter,
		JSONConverter: p.JSONConverter, JSONSchemas: p.JSONSchemas,
		KeyOptions: v.Prefixed("key.converter."), ValueOptions: v.Prefixed("value.converter."),
		Header: v.String(config.HeaderConverter), HeaderOptions: v.Prefixed("header.converter."),
	}
}

// states of REST's initial_state.
var states = map[string]commandv1.TargetState{
	"": commandv1.TargetState_TARGET_STATE_RUNNING, "RUNNING": commandv1.TargetState_TARGET_STATE_RUNNING,
	"PAUSED": commandv1.TargetState_TARGET_STATE_PAUSED, "STOPPED": commandv1.TargetState_TARGET_STATE_STOPPED,
}

// connectorLeader is the part of Cluster that stores connectors and reaches their tasks.
type connectorLeader interface {
	proposer
	Restart(ctx context.Context, units []state.UnitID) error
	Signal(ctx context.Context, u state.UnitID, kind, data string) error
}

// ConnectorManager creates, changes, restarts and deletes connectors.
type ConnectorManager struct {
	cluster   clusterView
	leader    connectorLeader
	validator *ConfigValidator
	status    *StatusReader
	notices   *connectorNotices
	claims    *claims
	pipelines *pipeline.Service
}

// Create makes a connector.
func (cm *ConnectorManager) Create(
	ctx context.Context, name string, given map[string]string, initial string,
) (*api.ConnectorInfo, error) {
	name = strings.TrimSpace(name)
	target, ok := states[strings.ToUpper(initial)]
	if !ok {
		return nil, fault.New(fault.Invalid, "initial_state is %q, but must be RUNNING, PAUSED or STOPPED", initial)
	}
	given, err := named(name, given)
	if err != nil {
		return nil, err
	}
	earlier := cm.notices.earlier(ctx, name, given)
	if err := cm.validator.check(ctx, given); err != nil {
		return nil, err
	}
	left := <-earlier
	put := &commandv1.PutConnector{Name: name, Config: given, CreateOnly: true, InitialState: target}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
	switch {
	case err != nil:
		return nil, err
	case errors.Is(r.Err, state.ErrConnectorExists):
		return nil, fault.New(fault.Conflict, "Connector %s already exists", name)
	case r.Err != nil:
		return nil, refused(r.Err, given)
	}
	cm.notices.note(name, left)
	return info(r.Connector), nil
}

// named adds the name to a config, or refuses a config that says another.
func named(name string, given map[string]string) (map[string]string, error) {
	out := maps.Clone(given)
	if out == nil {
		out = map[string]string{}
	}
	if have, ok := out[config.Name]; ok && have != name {
		return nil, fault.New(fault.Invalid, "Connector name configuration (%s) doesn't match connector name in the URL (%s)", have, name)
	}
	out[config.Name] = name
	return out, nil
}

// Put creates a connector or replaces its config. created tells which.
func (cm *ConnectorManager) Put(
	ctx context.Context, name string, given map[string]string,
) (i *api.ConnectorInfo, created bool, err error) {
	if given, err = named(name, given); err != nil {
		return nil, false, err
	}
	_, getErr := cm.Get(name)
	var earlier <-chan string
	if getErr != nil {
		earlier = cm.notices.earlier(ctx, name, given)
	}
	if err := cm.validator.check(ctx, given); err != nil {
		return nil, false, err
	}
	if err := cm.claims.free(ctx, name); err != nil {
		return nil, false, err
	}
	left := ""
	if earlier != nil {
		left = <-earlier // before the connector stores offsets of its own
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{
		PutConnector: &commandv1.PutConnector{Name: name, Config: given},
	}})
	if err != nil {
		return nil, false, err
	}
	if r.Err != nil {
		return nil, false, refused(r.Err, given)
	}
	if getErr != nil {
		cm.notices.note(name, left)
	}
	return info(r.Connector), getErr != nil, nil
}

// Patch merges changes into a connector's config; a nil value removes its key. A change that somebody else made meanwhile is kept: the
// merge is done anew on top of it.
func (cm *ConnectorManager) Patch(
	ctx context.Context, name string, changes map[string]*string,
) (*api.ConnectorInfo, error) {
	for {
		c, err := cm.cluster.connector(name)
		if err != nil {
			return nil, err
		}
		merged := maps.Clone(c.Config)
		for k, v := range changes {
			if v == nil {
				delete(merged, k)
			} else {
				merged[k] = *v
			}
		}
		if merged, err = named(name, merged); err != nil {
			return nil, err
		}
		if _, noted := changes[config.Unfinished]; !noted || len(changes) > 1 { // a move must be able to note what it does while a database is away
			if err := cm.validator.check(ctx, merged); err != nil {
				return nil, err
			}
		}
		put := &commandv1.PutConnector{Name: name, Config: merged, ExpectedConfigIndex: c.ConfigIndex}
		r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
		switch {
		case err != nil:
			return nil, err
		case errors.Is(r.Err, state.ErrConnectorNotFound):
			return nil, notFound(name)
		case errors.Is(r.Err, state.ErrStaleConfig) && ctx.Err() == nil:
			continue
		case r.Err != nil:
			return nil, refused(r.Err, merged)
		}
		return info(r.Connector), nil
	}
}

// clusterReader is the part of Cluster that changes nothing.
type clusterReader interface {
	View(f func(*state.State))
	Statuses(connector string) map[int32]*clusterv1.UnitStatus
	WorkerAlive(id string) bool
	Info() *clusterv1.InfoResponse
}

// clusterView looks up connectors, functions and tasks in the Raft state and the workers' reports.
type clusterView struct{ clusterReader }

func (cv clusterView) connector(name string) (c *state.Connector, err error) {
	cv.View(func(s *state.State) { c, _ = s.Connector(name) })
	if c == nil {
		return nil, notFound(name)
	}
	return c, nil
}

// Names lists the connectors, sorted.
func (cm *ConnectorManager) Names() []string {
	out := []string{}
	cm.cluster.View(func(s *state.State) {
		for _, c := range s.Connectors() {
			out = append(out, c.Name)
		}
	})
	return out
}

// Get describes a connector.
func (cm *ConnectorManager) Get(name string) (*api.ConnectorInfo, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	return info(c), nil
}

func info(c *state.Connector) *api.ConnectorInfo {
	i := &api.ConnectorInfo{Name: c.Name, Config: c.Config, Tasks: []api.TaskID{}, Type: typeOf(c)}
	for n := range c.TaskConfigs {
		i.Tasks = append(i.Tasks, api.TaskID{Connector: c.Name, Task: int32(n)})
	}
	return i
}

// typeOf is Connect's type: source or sink. A transform reads topics, so to Connect's clients it is a sink.
func typeOf(c *state.Connector) string {
	p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
	switch {
	case !ok:
		return "unknown"
	case p.Kind == connectors.KindSource:
		return "source"
	}
	return "sink"
}

// Tasks returns a connector's tasks with their configs.
func (cm *ConnectorManager) Tasks(name string) ([]api.TaskInfo, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	out := []api.TaskInfo{}
	for n, t := range c.TaskConfigs {
		out = append(out, api.TaskInfo{ID: api.TaskID{Connector: name, Task: int32(n)}, Config: t})
	}
	return out, nil
}

// unit is what is known of one unit: its assignment and its last status, if that is of the assignment's epoch.
type unit struct {
	state  string
	worker string
	rest   string
	epoch  uint64
	s      *clusterv1.UnitStatus
}

func (cv clusterView) units(c *state.Connector) map[int32]unit {
	statuses := cv.Statuses(c.Name)
	out := map[int32]unit{}
	cv.View(func(s *state.State) {
		look := func(task int32) {
			a, _ := s.Assignment(state.UnitID{Connector: c.Name, Task: task})
			u := unit{state: "UNASSIGNED", worker: a.Worker, epoch: a.Epoch}
			if n, ok := s.Node(a.Worker); ok {
				u.rest = n.RestAddr
			}
			st := statuses[task]
			if a.Worker != "" && st != nil && st.Epoch == a.Epoch && cv.WorkerAlive(a.Worker) {
				u.s = st
				u.state = strings.TrimPrefix(st.State.String(), "STATE_")
			}
			if task == state.PlanningHalf && u.s != nil && u.state == "RUNNING" {
				// A planning half follows its target state.
				u.state = strings.TrimPrefix(c.Target.String(), "TARGET_STATE_")
			}
			out[task] = u
		}
		look(state.PlanningHalf)
		for i := range c.TaskConfigs {
			look(int32(i))
		}
	})
	return out
}

// StatusReader derives the status, progress and problems of connectors from their tasks' reports.
type StatusReader struct {
	cluster   clusterView
	notices   *connectorNotices
	announced func() workerplugins.Announced
	// prover returns nil if this node has none.
	prover func() Prover
}

// Status returns the state of a connector and its tasks.
func (sr *StatusReader) Status(name string) (*api.ConnectorStatus, error) {
	c, err := sr.cluster.connector(name)
	if err != nil {
		return nil, fault.New(fault.NotFound, "No status found for connector %s", name)
	}
	version := ""
	if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok {
		version = p.Version
	}
	units := sr.cluster.units(c)
	head := units[state.PlanningHalf]
	out := &api.ConnectorStatus{
		Name: name, Type: typeOf(c), Tasks: []api.TaskState{},
		Connector: api.ConnectorState{State: head.state, WorkerID: head.rest, Version: version, Trace: head.s.GetTrace()},
	}
	if head.worker == "" && out.Connector.Trace == "" {
		out.Connector.Trace = cmp.Or(sr.cluster.nowhere(c), sr.missingRuntime(c))
	}
	problems := sr.judge(c, units)
	for i := range c.TaskConfigs {
		u := units[int32(i)]
		trace := cmp.Or(u.s.GetTrace(), dataTrace(problems, int32(i)))
		out.Tasks = append(out.Tasks, api.TaskState{
			ID: int32(i), State: u.state, WorkerID: u.rest, Version: version, Trace: trace,
		})
	}
	return out, nil
}

// nowhere says why no worker can have a connector; empty: one can.
func (cv clusterView) nowhere(c *state.Connector) string {
	want := reconcile.Placement(c.Config)
	if len(want) == 0 || slices.ContainsFunc(cv.Info().Nodes, func(n *clusterv1.NodeInfo) bool {
		for k, v := range want {
			if n.Labels[k] != v {
				return false
			}
		}
		return n.Worker && n.Alive
	}) {
		return ""
	}
	return fmt.Sprintf("no live worker has the labels %s (%s)", c.Config[config.PlacementLabels], config.PlacementLabels)
}

// Progress returns how far a connector's tasks are.
func (sr *StatusReader) Progress(name string) (*api.Progress, error) {
	out, err := sr.BriefProgress(name)
	if err == nil {
		out.Notices = sr.notices.noted(name)
	}
	return out, err
}

// BriefProgress is Progress without the connector's notices, which take most of its time.
func (sr *StatusReader) BriefProgress(name string) (*api.Progress, error) {
	return sr.progress(name, sr.taskProgress)
}

func (sr *StatusReader) progress(
	name string, tasksOf func(*state.Connector, map[int32]unit) []api.TaskProgress,
) (*api.Progress, error) {
	c, err := sr.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	units := sr.cluster.units(c)
	out := &api.Progress{
		Name:  name,
		Type:  typeOf(c),
		State: units[state.PlanningHalf].state,
		Tasks: tasksOf(c, units),
	}
	if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok {
		out.Type = string(p.Kind)
	}
	return out, nil
}

func (sr *StatusReader) taskProgress(c *state.Connector, units map[int32]unit) []api.TaskProgress {
	tasks := []api.TaskProgress{}
	for i := range c.TaskConfigs {
		u := units[int32(i)]
		p := u.s.GetProgress()
		t := api.TaskProgress{
			ID: int32(i), State: u.state, Worker: u.worker, Epoch: u.epoch, Error: strings.TrimSpace(u.s.GetTrace()), Attempts: u.s.GetAttempts(),
			MaxAttempts: u.s.GetMaxAttempts(), RetryAtUnixMS: u.s.GetRetryAtUnixMs(), Stalled: stalled(p.GetStall()), Retrying: p.GetRetrying(), RecordsIn: p.GetRecordsIn(), RecordsOut: p.GetRecordsOut(), RecordsDropped: p.GetRecordsDropped(),
			BytesOut: p.GetBytesOut(), RecordsPerSecond: p.GetRecordsPerSecond(), LagRecords: -1, LagMS: -1, LastCommitUnixMS: p.GetLastCommitUnixMs(),
			TransactionProtocol: protocolOf(p.GetTransactionProtocol()), Detail: p.GetDetail(),
			Function: workload.UsageOf(p.GetFunction()), Notices: p.GetNotices(),
		}
		if at := u.s.GetFailedRecord(); at != nil {
			t.FailedAt = &api.RecordPosition{Topic: at.Topic, Partition: at.Partition, Offset: at.Offset}
		}
		if p != nil {
			lag := workload.LagOf(p, time.Now())
			t.LagRecords, t.LagMS, t.FunctionLoad = lag.Records, lag.MS, sr.taskLoad(c, u)
			if len(lag.Waiting) > 0 {
				t.WaitingTables, t.OtherTablesLagMS = lag.Waiting, lag.OtherTablesMS
			}
			t.Tables, t.Synced = tableProgress(p)
			t.MarkedTables = markedTables(p)
			t.Recent, t.LoadWait = recentWorkOf(p.GetRecentWork()), loadWaitOf(p.GetLoadWait())
			t.Markers, t.Gap, t.MissedDeletes = markersOf(p), gapOf(p), p.ReadMissedDeletes()
		}
		tasks = append(tasks, t)
	}
	return tasks
}

func stalled(s *clusterv1.Stall) *api.Stalled {
	if s == nil {
		return nil
	}
	return &api.Stalled{WaitsFor: s.WaitsFor, SinceUnixMS: s.SinceUnixMs, LastRecordUnixMS: s.LastRecordUnixMs}
}

// Events returns what has happened to a connector's tasks, oldest first. It never waits for Kafka.
func (eh *EventHistory) Events(name string) (*api.Events, error) {
	if _, err := eh.cluster.connector(name); err != nil {
		return nil, err
	}
	log := eh.optional.eventLog()
	term, _ := log.Term()
	out := &api.Events{Name: name, Events: []api.Event{}, SinceUnixMS: term.Since.UnixMilli(), Restored: term.Restored}
	for _, e := range log.Events(name) {
		x := api.Event{
			AtUnixMS: e.At.UnixMilli(), Worker: e.Worker, Epoch: e.Epoch, Event: string(e.Kind), Attempt: e.Attempt, MaxAttempts: e.Limit, Detail: e.Detail,
		}
		if e.Task != state.PlanningHalf {
			x.Task = &e.Task
		}
		out.Events = append(out.Events, x)
	}
	return out, nil
}

// Expand describes all connectors, with what is asked for.
func (cm *ConnectorManager) Expand(withStatus, withInfo bool) map[string]api.Expanded {
	out := map[string]api.Expanded{}
	for _, name := range cm.Names() {
		var e api.Expanded
		if withStatus {
			e.Status, _ = cm.status.Status(name)
		}
		if withInfo {
			e.Info, _ = cm.Get(name)
		}
		out[name] = e
	}
	return out
}

// SetTarget pauses, resumes or stops.
func (cm *ConnectorManager) SetTarget(ctx context.Context, name string, t commandv1.TargetState) error {
	if err := refuseAfterCutover(cm.pipelines, name); err != nil && t == commandv1.TargetState_TARGET_STATE_RUNNING {
		return err
	}
	if t != commandv1.TargetState_TARGET_STATE_STOPPED {
		if err := pipelineOf(cm.pipelines, name).RefuseWhileChanging(); err != nil {
			return err
		}
	}
	return cm.storeTarget(ctx, name, t)
}

func (cm *ConnectorManager) storeTarget(ctx context.Context, name string, t commandv1.TargetState) error {
	if err := cm.claims.free(ctx, name); err != nil {
		return err
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_SetTargetState{
		SetTargetState: &commandv1.SetTargetState{Name: name, State: t},
	}})
	if err == nil && errors.Is(r.Err, state.ErrConnectorNotFound) {
		return fault.New(fault.NotFound, "Unknown connector %s", name)
	}
	return errors.Join(err, r.Err)
}

// Delete deletes a connector. Its topics, offsets and consumer group stay.
func (cm *ConnectorManager) Delete(ctx context.Context, name string) error {
	if err := refuseMember(cm.cluster, name); err != nil {
		return err
	}
	if err := cm.claims.free(ctx, name); err != nil {
		return err
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_DeleteConnector{
		DeleteConnector: &commandv1.DeleteConnector{Name: name},
	}})
	if err == nil && errors.Is(r.Err, state.ErrConnectorNotFound) {
		return notFound(name)
	}
	cm.notices.note(name, "")
	return errors.Join(err, r.Err)
}

// Restart restarts the connector, its tasks, or what of them has failed. It returns the status as it will be next.
func (cm *ConnectorManager) Restart(
	ctx context.Context, name string, includeTasks, onlyFailed bool,
) (*api.ConnectorStatus, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, fault.New(fault.NotFound, "Unknown connector: %s", name)
	}
	status, err := cm.status.Status(name)
	if err != nil {
		return nil, err
	}
	var units []state.UnitID
	if !onlyFailed || status.Connector.State == "FAILED" {
		units = append(units, state.UnitID{Connector: name, Task: state.PlanningHalf})
		status.Connector.State = "RESTARTING"
	}
	if includeTasks {
		for i := range min(len(c.TaskConfigs), len(status.Tasks)) { // they may have changed in between
			if !onlyFailed || status.Tasks[i].State == "FAILED" {
				units = append(units, state.UnitID{Connector: name, Task: int32(i)})
				status.Tasks[i].State = "RESTARTING"
			}
		}
	}
	if err := cm.leader.Restart(ctx, units); err != nil {
		return nil, err
	}
	if !includeTasks && !onlyFailed {
		if why := cm.restarted(ctx, name, state.PlanningHalf); why != "" {
			return nil, fault.New(fault.Internal, "Failed to start connector: %s: %s", name, why)
		}
	}
	return status, nil
}

// startWait is how long an answer waits for a unit that was restarted to be up, or to fail.
const startWait = time.Second

// restarted waits a moment until a unit that was restarted has reported: Kafka Connect's clients look at the status next. It returns why the
// unit can't start, if that is known so soon and does not pass by itself.
func (cm *ConnectorManager) restarted(ctx context.Context, name string, task int32) string {
	reports, starts := time.Now().Add(5*time.Second), time.Now().Add(startWait)
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		c, err := cm.cluster.connector(name)
		if err != nil {
			return ""
		}
		u := cm.cluster.units(c)[task]
		switch {
		case u.worker == "" || u.s == nil && time.Now().After(reports):
			return ""
		case u.s == nil || u.state == "RESTARTING" && time.Now().Before(starts):
		case u.state == "FAILED" && u.s.RetryAtUnixMs == 0:
			first, _, _ := strings.Cut(u.s.Trace, "\n")
			return first
		default:
			return ""
		}
	}
	return ""
}

// RestartTask restarts one task.
func (cm *ConnectorManager) RestartTask(ctx context.Context, name string, task int32) error {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return fault.New(fault.NotFound, "Unknown connector: %s", name)
	}
	if task < 0 || int(task) >= len(c.TaskConfigs) {
		return fault.New(fault.NotFound, "Unknown task: %s-%d", name, task)
	}
	if err := cm.leader.Restart(ctx, []state.UnitID{{Connector: name, Task: task}}); err != nil {
		return err
	}
	if why := cm.restarted(ctx, name, task); why != "" {
		return fault.New(fault.Internal, "Failed to start task: %s-%d: %s", name, task, why)
	}
	return nil
}

// Signal hands a signal to all tasks of a connector: {"type":"execute-snapshot","data":{…}}. It returns when they have taken it.
func (cm *ConnectorManager) Signal(ctx context.Context, name string, in api.Signal) error {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return err
	}
	if in.Type == "" {
		return fault.New(fault.Invalid, "The signal needs a type, such as execute-snapshot")
	}
	if err := refuseAfterCutover(cm.pipelines, name); err != nil && in.Type != connectors.SyncSignal {
		return err
	}
	data := ""
	if len(in.Data) > 0 {
		data = string(in.Data)
	}
	ctx, cancel := context.WithTimeout(ctx, 12*time.Second)
	defer cancel()
	if len(c.TaskConfigs) == 0 {
		return fault.New(fault.Conflict, "Connector %s has no tasks yet; try again when it runs", name)
	}
	tasks := len(c.TaskConfigs)
	if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok && p.Helpers {
		tasks = 1
	}
	for i := range tasks {
		err := cm.leader.Signal(ctx, state.UnitID{Connector: name, Task: int32(i)}, in.Type, data)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return fault.New(fault.Unavailable, "Task %s-%d has not answered; it may still have received the signal", name, i)
		case err != nil:
			return fault.New(fault.Conflict, "Task %s-%d rejects the signal %s: %v", name, i, in.Type, err)
		}
	}
	return nil
}
