package sink

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/spread"
	"github.com/millrace/millrace/worker/runner"
)

// sourceSpreader is a sink whose tasks can write the rows of different sources to the same tables. It
// calls TaskContext.RequireSingleTask before any other change of its tasks' shared state.
type sourceSpreader interface{ SpreadsSources() }

// spreading tells the leader whether a sink with several sources needs a single task.
type spreading struct {
	deps runner.Deps
	// isSpread means that other tasks read other sources, and maySpread that the sink allows that.
	isSpread, maySpread bool
	// wasRequired means that the task has needed to be the only one during the present input.
	// calmSince is the end of the last such input, and belongs to the loop.
	wasRequired atomic.Bool
	calmSince   time.Time
}

func hasSeveralSources(d runner.Deps) bool { return d.Pipeline != "" && len(d.Settings.Topics) > 1 }

// newSpreading leaves out sinks with steps or a rate limit, whose notes and limits belong to one task.
func newSpreading(d runner.Deps, task connectors.SinkTask, hasSteps bool) *spreading {
	_, spreads := task.(sourceSpreader)
	isAllowed := d.Config[connectors.StreamParallelKey] == "true" && d.Config[config.MaxRecordsPerSecond] == ""
	s := &spreading{deps: d, isSpread: hasSeveralSources(d) && d.Tasks > 1, calmSince: time.Now()}
	s.maySpread = hasSeveralSources(d) && spreads && isAllowed && !hasSteps
	d.Progress.Spread("")
	return s
}

// requireSingleTask implements TaskContext.SingleTask.
func (s *spreading) requireSingleTask(ctx context.Context) error {
	if !s.isSpread {
		s.wasRequired.Store(true)
		s.deps.Progress.Spread("")
		return nil
	}
	s.deps.Logger.Info("the task waits until a single task takes over all sources")
	s.deps.Progress.Spread(spread.Gather)
	<-ctx.Done()
	return ctx.Err()
}

// tend runs between two inputs. A held table needs the single task, because its catch-up repeats
// table events, and a user's request to skip a row names no task. isStaged means that a restart would
// repeat a large transaction.
func (s *spreading) tend(ctx context.Context, tables *catalog, isStaged bool) error {
	if !s.maySpread && !s.isSpread {
		return nil
	}
	for t := range tables.holding {
		if t.openHold() != nil {
			return s.requireSingleTask(ctx)
		}
	}
	if s.wasRequired.Swap(false) {
		s.calmSince = time.Now()
	}
	switch {
	case s.isSpread:
	case time.Since(s.calmSince) >= spread.Calm && !isStaged:
		s.deps.Progress.Spread(spread.Ready)
	default:
		s.deps.Progress.Spread("")
	}
	return nil
}
