package barrier

import (
	"context"
	"sync"

	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// Waiter waits until the changes of pipelines have arrived. It is safe for concurrent use.
type Waiter struct {
	// Probe looks for emptied copies, and tells the supervisor. It is optional, and set before the first request.
	Probe func(context.Context, *stored.Pipeline, *supervisor.Supervisor)

	cluster stored.Cluster
	live    *live.Pipelines
	// carrierTokens has the latest carrierToken of each pipeline with reports.
	carrierTokens sync.Map
}

// New returns the Waiter of a cluster's pipelines.
func New(cluster stored.Cluster, pipelines *live.Pipelines) *Waiter {
	return &Waiter{cluster: cluster, live: pipelines}
}

// Forget drops the tokens of a deleted pipeline.
func (s *Waiter) Forget(pipeline string) { s.carrierTokens.Delete(pipeline) }
