package monitor

import (
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Monitor gathers the status and the metrics of pipelines. It is safe for concurrent use.
type Monitor struct {
	// Comparisons returns the running comparisons. It is optional, and set before the first request.
	Comparisons func(pipeline string) []api.RunningComparison

	cluster stored.Cluster
	live    *live.Pipelines
	planner *planning.Planner
}

// New returns the Monitor of a cluster's pipelines.
func New(cluster stored.Cluster, pipelines *live.Pipelines, planner *planning.Planner) *Monitor {
	return &Monitor{cluster: cluster, live: pipelines, planner: planner}
}
