package replay

import (
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Replayer sends earlier changes to targets of events again. It is safe for concurrent use.
type Replayer struct {
	cluster stored.Cluster
	live    *live.Pipelines
	rollout *rollout.Runner
}

// New returns the Replayer of a cluster's pipelines.
func New(cluster stored.Cluster, pipelines *live.Pipelines, changes *rollout.Runner) *Replayer {
	return &Replayer{cluster: cluster, live: pipelines, rollout: changes}
}
