package cutover

import (
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Switcher records cut-overs, and creates the pipelines that lead back. It is safe for concurrent use.
type Switcher struct {
	cluster stored.Cluster
	live    *live.Pipelines
	planner *planning.Planner
	rollout *rollout.Runner
	reviser *revision.Reviser
}

// New returns the Switcher of a cluster's pipelines.
func New(
	cluster stored.Cluster, pipelines *live.Pipelines, planner *planning.Planner, changes *rollout.Runner,
) *Switcher {
	return &Switcher{
		cluster: cluster, live: pipelines, planner: planner, rollout: changes, reviser: revision.NewReviser(cluster),
	}
}
