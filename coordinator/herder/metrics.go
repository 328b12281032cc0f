package herder

import (
	"strings"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/telemetry/health"
	"github.com/millrace/millrace/internal/telemetry/obs"
)

var (
	metricConnectors = obs.Gauge("millrace_cluster_connectors", "Connectors by target state. Like all millrace_cluster metrics, only on the leader.", "target")
	metricTasks      = obs.Gauge("millrace_cluster_tasks", "Tasks of all connectors by state; unassigned tasks run on no live worker.", "state")
	metricHalves     = obs.Gauge("millrace_cluster_connectors_failed", "Connectors that have no task configs for their current config, because planning the tasks failed.")
	metricWorkers    = obs.Gauge("millrace_cluster_workers", "Workers as the leader sees them: live workers have a lease, away workers do not.", "state")
	metricWanted     = obs.Gauge("millrace_cluster_workers_wanted",
		"Number of workers that the tasks need: larger than the current number while tasks fall behind or a "+
			"function lacks room for instances, 1 if no task is behind and no worker hosts a busy instance.")
	metricProblems = obs.Gauge("millrace_cluster_problems",
		"Problems of a connector by kind: failed, stalled, unassigned, finding, rejected or retrying. Kinds other than finding are missing while they are 0.",
		"connector", "kind")
	metricAssigned = obs.Gauge("millrace_cluster_assigned_units",
		"Tasks and planning units that are assigned to a worker.", "worker")
)

// Collect gives the metrics of the whole cluster. It makes sense on the leader.
func (db *Dashboard) Collect(emit obs.Emit) {
	targets := map[string]int{"running": 0, "paused": 0, "stopped": 0}
	tasks := map[string]int{"running": 0, "failed": 0, "unassigned": 0, "restarting": 0, "paused": 0}
	failed := 0
	var all []*state.Connector
	assigned := map[string]int{}
	db.cluster.View(func(s *state.State) {
		all = s.Connectors()
		for _, a := range s.Assignments() {
			if a.Worker != "" {
				assigned[a.Worker]++
			}
		}
	})
	for _, c := range all {
		targets[strings.ToLower(strings.TrimPrefix(c.Target.String(), "TARGET_STATE_"))]++
		units, kinds := db.cluster.units(c), map[string]int{health.Finding: 0}
		for _, p := range db.status.judge(c, units) {
			kinds[p.Kind]++
		}
		for kind, n := range kinds {
			emit(metricProblems, float64(n), c.Name, kind)
		}
		for task, u := range units {
			switch {
			case task != state.PlanningHalf:
				tasks[strings.ToLower(u.state)]++
			case u.state == "FAILED":
				failed++
			case u.state == "UNASSIGNED" && len(c.TaskConfigs) == 0: // nobody can even plan its tasks
				tasks["unassigned"]++
			}
		}
	}
	for k, n := range targets {
		emit(metricConnectors, float64(n), k)
	}
	for k, n := range tasks {
		emit(metricTasks, float64(n), k)
	}
	emit(metricHalves, float64(failed))
	emit(metricWanted, float64(db.load.WorkersWanted()))
	db.collectWorkers(emit, assigned)
	db.outside.collect(emit)
}

func (db *Dashboard) collectWorkers(emit obs.Emit, assigned map[string]int) {
	workers := map[string]int{"live": 0, "away": 0}
	for _, n := range db.cluster.Info().Nodes {
		switch {
		case !n.Worker:
			continue
		case db.cluster.WorkerAlive(n.Id):
			workers["live"]++
			emit(metricAssigned, float64(assigned[n.Id]), n.Id)
		default:
			workers["away"]++
		}
	}
	for k, n := range workers {
		emit(metricWorkers, float64(n), k)
	}
}
