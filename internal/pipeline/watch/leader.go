package watch

import (
	"context"

	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/operations"
	"github.com/millrace/millrace/internal/pipeline/replay"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Leader supervises all pipelines while its node leads. It is safe for concurrent use.
type Leader struct {
	// SweepRates has the budgets of servers, as config.SweepRates returns them. It is optional, and set before Lead.
	SweepRates map[string]int
	// Correct applies the next stored.Correction of a pipeline. It is optional, and set before Lead.
	Correct func(ctx context.Context, pipeline string) error

	cluster    stored.Cluster
	live       *live.Pipelines
	rollout    *rollout.Runner
	replays    *replay.Replayer
	operations *operations.Operator
}

// New returns the Leader of a cluster's pipelines.
func New(
	cluster stored.Cluster, pipelines *live.Pipelines, changes *rollout.Runner, replays *replay.Replayer,
	operator *operations.Operator,
) *Leader {
	return &Leader{cluster: cluster, live: pipelines, rollout: changes, replays: replays, operations: operator}
}
