package herder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/workload"
	"github.com/millrace/millrace/internal/node/workerplugins"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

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
			t.Tables, t.MarkedTables = tableProgress(p), markedTables(p)
			t.Recent, t.LoadWait = recentWorkOf(p.GetRecentWork()), loadWaitOf(p.GetLoadWait())
			t.Markers, t.Gap, t.MissedDeletes = markersOf(p), gapOf(p), p.GetMissedDeletes()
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
