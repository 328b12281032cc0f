package pipeline

import (
	"github.com/millrace/millrace/internal/pipeline/barrier"
	"github.com/millrace/millrace/internal/pipeline/cutover"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/monitor"
	"github.com/millrace/millrace/internal/pipeline/operations"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/replay"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/watch"
)

// Service has the parts that manage the pipelines of a cluster.
type Service struct {
	Live       *live.Pipelines
	Waiter     *barrier.Waiter
	Planner    *planning.Planner
	Rollout    *rollout.Runner
	Replays    *replay.Replayer
	Cutovers   *cutover.Switcher
	Operations *operations.Operator
	Monitor    *monitor.Monitor
	Leader     *watch.Leader
}

// NewService connects the parts on a cluster.
func NewService(cluster stored.Cluster) *Service {
	s := &Service{Live: live.New(cluster)}
	s.Planner = planning.New(cluster, s.Live)
	s.Waiter = barrier.New(cluster, s.Live)
	s.Rollout = rollout.New(cluster, s.Live, s.Planner, s.Waiter)
	s.Replays = replay.New(cluster, s.Live, s.Rollout)
	s.Cutovers = cutover.New(cluster, s.Live, s.Planner, s.Rollout)
	s.Operations = operations.New(cluster, s.Live, s.Planner, s.Rollout)
	s.Monitor = monitor.New(cluster, s.Live, s.Planner)
	s.Leader = watch.New(cluster, s.Live, s.Rollout, s.Replays, s.Operations)
	return s
}
