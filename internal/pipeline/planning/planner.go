package planning

import (
	"context"

	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Planner checks changes of pipelines against their sources and targets. It is safe for concurrent use.
type Planner struct {
	// IsDeterministic asks the function in a step's keys for its declaration, and TakesTransactions for
	// its kind. Both are optional, and set before the first request.
	IsDeterministic, TakesTransactions func(ctx context.Context, keys map[string]string) (bool, error)

	cluster stored.Cluster
	live    *live.Pipelines
	reviser *revision.Reviser
	surveys surveys
}

// New returns the Planner of a cluster's pipelines.
func New(cluster stored.Cluster, pipelines *live.Pipelines) *Planner {
	return &Planner{
		cluster: cluster, live: pipelines, reviser: revision.NewReviser(cluster),
		surveys: surveys{latest: map[string]*survey{}},
	}
}
