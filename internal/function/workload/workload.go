// Package workload derives lag, load and usage from the reports of tasks, and describes the limit
// that delays a function. The metrics, REST and the commands share it. All its functions are pure.
package workload

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Lag is the lag of a task, including the changes that wait for a step. Unknown values are -1.
type Lag struct {
	Records, MS int64
	// OtherTablesMS is the lag of the tables without a queue of their own.
	OtherTablesMS int64
	Waiting       []api.WaitingTable
}

// LagOf returns the lag of a task.
func LagOf(p *clusterv1.Progress, now time.Time) Lag {
	lag := Lag{Records: p.GetLagRecords(), MS: -1, OtherTablesMS: p.GetLagMs()}
	var queued int64
	for _, w := range p.GetWaitingTables() {
		table := api.WaitingTable{Table: w.Table, Changes: w.Changes, Slow: w.Slow}
		if w.OldestUnixMs > 0 {
			table.LagMS = max(0, now.UnixMilli()-w.OldestUnixMs)
		}
		lag.MS, lag.Waiting = max(lag.MS, table.LagMS), append(lag.Waiting, table)
		if w.Table != "" {
			queued += w.Changes
			continue
		}
		// A reader of topics already counts the changes in its hand.
		lag.Records = max(lag.Records, w.Changes)
		if w.OldestUnixMs > 0 { // the task's own figure includes the idle time before these changes
			lag.OtherTablesMS = table.LagMS
		}
	}
	lag.MS = max(lag.MS, lag.OtherTablesMS)
	if queued > 0 {
		lag.Records = max(0, lag.Records) + queued
	}
	return lag
}

// Of returns the load that a task on a worker has reported, or nil if it has reported none.
func Of(reported *clusterv1.FunctionLoad, worker string) *api.FunctionLoad {
	if reported == nil {
		return nil
	}
	load := &api.FunctionLoad{
		Backlog: reported.Backlog, CallsInFlight: int(reported.CallsInFlight), Instances: map[string]int{},
		InstancesWanted: int(reported.InstancesWanted), Concurrency: int(reported.Concurrency), Limit: reported.Limit,
	}
	for id, n := range reported.Instances {
		if n > 0 {
			load.Instances[cmp.Or(id, worker)] += int(n)
		}
	}
	return load
}

// SuspendedTables returns the names of a sink's tables that wait behind a failure.
func SuspendedTables(p *clusterv1.Progress) (names []string) {
	for _, t := range p.GetStreams().GetTables() {
		if api.TableState(t.State) == api.TableSuspended {
			names = append(names, t.Table)
		}
	}
	return names
}

// Sum adds the loads of tasks, and returns nil if none has one. The result has the limit that delays
// the largest backlog.
func Sum(tasks []api.TaskProgress) (sum *api.FunctionLoad) {
	largest := int64(-1)
	for _, task := range tasks {
		load := task.FunctionLoad
		if load == nil {
			continue
		}
		if sum == nil {
			sum = &api.FunctionLoad{Instances: map[string]int{}}
		}
		sum.Backlog += load.Backlog
		suspended := slices.Concat(sum.SuspendedTables, load.SuspendedTables)
		slices.Sort(suspended)
		sum.SuspendedTables = slices.Compact(suspended)
		sum.CallsInFlight += load.CallsInFlight
		sum.InstancesWanted += load.InstancesWanted
		sum.Concurrency = max(sum.Concurrency, load.Concurrency)
		for worker, n := range load.Instances {
			sum.Instances[worker] += n
		}
		if load.Limit != "" && load.Backlog > largest {
			largest = load.Backlog
			sum.Limit, sum.Cause, sum.Fix = load.Limit, load.Cause, load.Fix
		}
	}
	return sum
}

// UsageOf returns a reported usage as REST shows it, or nil for nil.
func UsageOf(u *clusterv1.FunctionUsage) *api.FunctionUsage {
	if u == nil {
		return nil
	}
	return &api.FunctionUsage{
		Name: u.Name, Version: u.Version, Instances: u.Instances, Invocations: u.Invocations,
		RecordsIn: u.RecordsIn, RecordsOut: u.RecordsOut, BytesIn: u.BytesIn, BytesOut: u.BytesOut,
		BusySeconds: u.BusySeconds, RecordErrors: u.RecordErrors, Crashes: u.Crashes, ColdStarts: u.ColdStarts,
		Restarts: u.Restarts, GigabyteSeconds: u.GigabyteSeconds, CPUSeconds: u.CpuSeconds,
		ThrottledSeconds: u.ThrottledSeconds,
	}
}
