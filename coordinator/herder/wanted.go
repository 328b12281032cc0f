package herder

import (
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

const (
	// lagMost is how late a connector may be before it counts as behind.
	lagMost = time.Minute
	// trendPoints is how far back the history is compared to see whether a connector catches up: a minute.
	trendPoints = int(time.Minute / historyStep)
)

// Trends of a connector's lag.
const (
	lagNone = iota
	// lagHeld: it is behind and catches up, or nobody knows yet.
	lagHeld
	// lagGrows: it is behind and does not catch up.
	lagGrows
)

// placed is a running task.
type placed struct {
	worker string
	trend  int
}

// WorkersWanted returns how many workers the lag of the tasks asks for. Tasks that fall further
// behind each want a worker of their own. While they catch up, it is the number of live workers.
// Without lag it is 1, and the processors' load should decide. Functions with auto can raise it.
func (lh *LoadHistory) WorkersWanted() int {
	live := 0
	for _, n := range lh.cluster.Info().Nodes {
		if n.Worker && lh.cluster.WorkerAlive(n.Id) {
			live++
		}
	}
	var all []*state.Connector
	lh.cluster.View(func(s *state.State) { all = s.Connectors() })
	var tasks []placed
	var loads []*clusterv1.FunctionLoad
	for _, c := range all {
		trend := lh.history.trend(c.Name)
		for task, u := range lh.cluster.units(c) {
			if task != state.PlanningHalf && u.state == "RUNNING" {
				tasks = append(tasks, placed{u.worker, trend})
				if p := u.s.GetProgress(); p.GetFunctionState() != nil { // only a deployed function spreads
					loads = append(loads, p.FunctionLoad)
				}
			}
		}
	}
	return max(wanted(live, tasks), fleet.WorkersWanted(live, loads))
}

// wanted is WorkersWanted without its sources.
func wanted(live int, tasks []placed) int {
	all, growing, held := map[string]int{}, map[string]int{}, false
	for _, t := range tasks {
		all[t.worker]++
		if t.trend == lagGrows {
			growing[t.worker]++
		}
		held = held || t.trend != lagNone
	}
	if !held {
		return min(1, len(tasks))
	}
	more := len(all) - live // workers without tasks get some before others are wanted
	for worker, n := range growing {
		more += min(n, all[worker]-1)
	}
	return live + max(more, 0)
}

// trend compares a connector's lag with that of a minute ago.
func (x *history) trend(name string) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	points := x.connectors[name]
	if len(points) == 0 || points[len(points)-1].delay <= float32(lagMost.Milliseconds()) {
		return lagNone
	}
	if len(points) <= trendPoints || points[len(points)-1].delay < points[len(points)-1-trendPoints].delay {
		return lagHeld
	}
	return lagGrows
}
