package herder

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// usageByTask has the counters of one function, by task and worker.
type usageByTask map[string]*clusterv1.FunctionUsage

// functionSeries has the points of one function, and the counters from which the next one follows.
type functionSeries struct {
	counters usageByTask
	points   []api.FunctionMoment
}

// functionHistory has the calls, errors and durations of the last hour while this node leads.
type functionHistory struct {
	mu        sync.Mutex // guards: functions
	functions map[string]*functionSeries
}

// sampleFunctions adds a point for each function whose tasks report to this node.
func (lh *LoadHistory) sampleFunctions(now time.Time) {
	var names []string
	lh.cluster.View(func(s *state.State) {
		for _, f := range s.Functions() {
			names = append(names, f.Name)
		}
	})
	fresh := map[string]usageByTask{}
	for _, name := range names {
		fresh[name] = usageByTask{}
		lh.cluster.eachTask(name, func(connector string, task int32, u unit) {
			if usage := u.s.GetProgress().GetFunction(); usage != nil {
				fresh[name][fmt.Sprint(connector, "-", task, " ", u.worker)] = usage
			}
		})
	}
	lh.functionHistory.add(fresh, now)
}

// add adds a point for each function, and forgets old points and deleted functions.
func (x *functionHistory) add(fresh map[string]usageByTask, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	oldestMS := now.Add(-historyPoints * historyStep).UnixMilli()
	next := map[string]*functionSeries{}
	for name, counters := range fresh {
		series := x.functions[name]
		if series == nil {
			series = &functionSeries{}
		}
		series.points = slices.DeleteFunc(series.points, func(m api.FunctionMoment) bool { return m.AtUnixMS < oldestMS })
		if len(counters) > 0 {
			series.points = append(series.points, usageSince(series.counters, counters, now))
		}
		series.counters, next[name] = counters, series
	}
	x.functions = next
}

// usageSince returns the growth of the counters. A task's first report counts nothing, because a new
// leader does not know how long that task has been running.
func usageSince(before, after usageByTask, now time.Time) api.FunctionMoment {
	m := api.FunctionMoment{AtUnixMS: now.UnixMilli(), DurationMS: -1}
	var busySeconds float64
	for task, u := range after {
		earlier := before[task]
		if earlier == nil {
			continue
		}
		hasRestarted := u.Invocations < earlier.Invocations || u.RecordsIn < earlier.RecordsIn ||
			u.RecordErrors < earlier.RecordErrors || u.Crashes < earlier.Crashes
		if hasRestarted {
			earlier = &clusterv1.FunctionUsage{}
		}
		m.Calls += u.Invocations - earlier.Invocations
		m.Changes += u.RecordsIn - earlier.RecordsIn
		m.Errors += u.RecordErrors - earlier.RecordErrors + u.Crashes - earlier.Crashes
		busySeconds += max(0, u.BusySeconds-earlier.BusySeconds)
	}
	if m.Calls > 0 {
		m.DurationMS = round2(1000 * busySeconds / float64(m.Calls))
	}
	return m
}

// FunctionHistory returns a function's calls, errors and durations of the last hour, as far back as
// this node leads.
func (lh *LoadHistory) FunctionHistory(name string) (*api.FunctionHistory, error) {
	if _, err := lh.cluster.function(name); err != nil {
		return nil, err
	}
	out := &api.FunctionHistory{Name: name, StepMS: historyStep.Milliseconds(), Points: []api.FunctionMoment{}}
	lh.functionHistory.mu.Lock()
	defer lh.functionHistory.mu.Unlock()
	if series := lh.functionHistory.functions[name]; series != nil {
		out.Points = append(out.Points, series.points...)
	}
	return out, nil
}
