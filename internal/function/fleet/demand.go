package fleet

import (
	"github.com/millrace/millrace/internal/function/dispatch"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// WorkersWanted returns the number of workers that the loads of tasks need, or 0 if each task's
// own worker is enough.
//
// An autoscaler may remove any worker, so all live ones are wanted while one hosts a busy function.
// Unmet demand at most doubles the fleet, because the backlog may end before new workers start.
func WorkersWanted(live int, loads []*clusterv1.FunctionLoad) int {
	needed, more := false, 0
	for _, load := range loads {
		if !IsBusy(load) {
			continue
		}
		running, perWorker := 0, 1
		for worker, n := range load.Instances {
			running, perWorker = running+int(n), max(perWorker, int(n))
			needed = needed || worker != ""
		}
		missing := min(int(load.InstancesWanted), AutoInstancesMax) - running
		if dispatch.Limit(load.Limit) == dispatch.LimitWorkers && missing > 0 {
			needed = true
			more += (missing + perWorker - 1) / perWorker
		}
	}
	if !needed {
		return 0
	}
	return live + min(more, live)
}

// IsBusy reports whether a function has unfinished changes. load may be nil.
func IsBusy(load *clusterv1.FunctionLoad) bool {
	return load.GetBacklog() > 0 || load.GetCallsInFlight() > 0
}
