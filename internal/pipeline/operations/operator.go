package operations

import (
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Operator serves the requests about the tables and rows of pipelines. It is safe for concurrent use.
type Operator struct {
	cluster stored.Cluster
	live    *live.Pipelines
	planner *planning.Planner
	rollout *rollout.Runner
	reviser *revision.Reviser
}

// New returns the Operator of a cluster's pipelines.
func New(
	cluster stored.Cluster, pipelines *live.Pipelines, planner *planning.Planner, changes *rollout.Runner,
) *Operator {
	return &Operator{
		cluster: cluster, live: pipelines, planner: planner, rollout: changes, reviser: revision.NewReviser(cluster),
	}
}
