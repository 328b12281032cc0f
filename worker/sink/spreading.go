package sink

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// sourceSpreader is a sink whose tasks can write the rows of different sources to the same tables. It
// calls TaskContext.RequireSingleTask before any other change of its tasks' shared state.
type sourceSpreader interface{ SpreadsSources() }

// singleTaskReasoner is a sourceSpreader that can need a single task for a long time.
type singleTaskReasoner interface {
	// SingleTaskReason returns "" if the task may spread. It runs between two inputs, and must not block.
	SingleTaskReason() spread.Reason
}

// spreading tells the leader whether a sink with several sources needs a single task.
type spreading struct {
	deps runner.Deps
	task connectors.SinkTask
	// maySpread means that the sink and its config allow several tasks.
	maySpread bool
	// wasRequired means that the task has needed to be the only one during the present input.
	// calmSince is the end of the last such input, and belongs to the loop.
	wasRequired atomic.Bool
	calmSince   time.Time
}

func hasSeveralSources(d runner.Deps) bool { return d.Pipeline != "" && len(d.Settings.Topics) > 1 }

func newSpreading(d runner.Deps, task connectors.SinkTask) *spreading {
	_, spreads := task.(sourceSpreader)
	maySpread := hasSeveralSources(d) && spreads && d.Config[connectors.StreamParallelKey] == "true"
	d.Progress.Spread("")
	return &spreading{deps: d, task: task, maySpread: maySpread, calmSince: time.Now()}
}

// requireSingleTask implements TaskContext.SingleTask. It is safe for concurrent use.
func (s *spreading) requireSingleTask(ctx context.Context) error {
	if !s.deps.IsSpread {
		s.wasRequired.Store(true)
		s.deps.Progress.Spread("")
		return nil
	}
	s.deps.Logger.Info("the task waits until a single task takes over all sources")
	s.deps.Progress.Spread(spread.Gather)
	return s.deps.BlockUntilStop(ctx)
}

// tend runs between two inputs. isStaged means that a restart would repeat a large transaction.
func (s *spreading) tend(
	ctx context.Context, tables *catalog, steps *pipe.Inline, saved *savedRows, isStaged bool,
) error {
	if !s.maySpread && !s.deps.IsSpread {
		return nil
	}
	reason := s.findReason(tables, steps, saved)
	if s.deps.IsSpread {
		if reason == "" {
			return nil
		}
		return s.requireSingleTask(ctx)
	}
	if s.wasRequired.Swap(false) || reason != "" {
		s.calmSince = time.Now()
	}
	report := spread.Report(reason)
	if time.Since(s.calmSince) >= spread.Calm && !isStaged {
		report = spread.Ready
	}
	s.deps.Progress.Spread(report)
	return nil
}

// findReason returns why the sink needs a single task for a longer time, or "". A held table needs
// it because its catch-up repeats table events. A parked key needs it because a user's request to
// skip a row does not name a task.
func (s *spreading) findReason(tables *catalog, steps *pipe.Inline, saved *savedRows) spread.Reason {
	if reason := steps.SingleTaskReason(); reason != "" {
		return reason
	}
	if s.deps.Throttle != nil { // a busy source would get only its task's share of the rate
		return spread.RateLimit
	}
	if saved != nil && saved.hasUncounted() { // the pause after a failed count is longer than spread.Calm
		return spread.UncountedRows
	}
	for t := range tables.holding {
		if t.openHold() != nil {
			return spread.WaitingRows
		}
	}
	if !tables.parked.isEmpty() {
		return spread.WaitingRows
	}
	if task, ok := s.task.(singleTaskReasoner); ok {
		return task.SingleTaskReason()
	}
	return ""
}
