package rollout

import (
	"sync"

	"github.com/millrace/millrace/internal/pipeline/barrier"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Runner carries out the changes of pipelines, one at a time for each. It is safe for concurrent use.
type Runner struct {
	cluster stored.Cluster
	live    *live.Pipelines
	reviser *revision.Reviser
	planner *planning.Planner
	waiter  *barrier.Waiter
	drainer drainer
	cleaner topicCleaner
	sources sourceCleaner
	// failedFinishes has a failedFinish for each pipeline whose interrupted change waits.
	failedFinishes sync.Map

	mu       sync.Mutex               // guards: changing
	changing map[string]chan struct{} // by pipeline; closed at the end of the change
}

// New returns the Runner of a cluster's pipelines. A cluster must have only one, because it has their locks.
func New(cluster stored.Cluster, pipelines *live.Pipelines, planner *planning.Planner, waiter *barrier.Waiter) *Runner {
	return &Runner{
		cluster: cluster, live: pipelines, reviser: revision.NewReviser(cluster), planner: planner,
		waiter: waiter, changing: map[string]chan struct{}{},
		drainer: drainer{cluster: cluster, live: pipelines}, cleaner: topicCleaner{cluster: cluster, live: pipelines},
		sources: sourceCleaner{cluster: cluster},
	}
}
