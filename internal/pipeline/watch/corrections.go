package watch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// corrector applies a pipeline's stored corrections, and shows in the status why one has to wait.
type corrector struct {
	watcher  *watcher
	failures int
	retryAt  time.Time
}

func (c *corrector) run(ctx context.Context, _ *supervisor.Supervisor, o status.Observation) {
	w := c.watcher
	if len(o.Corrections) == 0 {
		w.board.SetWarnings(live.CorrectionChore, nil)
		return
	}
	// An edit would start the connectors that a user has stopped.
	isHalted := slices.ContainsFunc(o.Members, func(m stored.Member) bool { return m.State != stored.Running })
	if w.service.Correct == nil || isHalted || o.Changing() || time.Now().Before(c.retryAt) {
		return
	}
	var warnings []api.PipelineProblem
	if err := c.correct(ctx); err != nil && ctx.Err() == nil {
		c.retryAt = time.Now().Add(rollout.FinishRetry.Delay(c.failures))
		c.failures++
		waiting := o.Corrections[0]
		warnings = append(warnings, api.PipelineProblem{
			Severity: api.SeverityWarning, Code: string(connectors.CodeAnswersDiffer), Part: waiting.Target,
			Message: "The target's " + waiting.Key + `: "false" gives wrong results, and Millrace cannot remove it yet: ` +
				configdef.PipelineText(err),
			Fix: "Millrace tries again. To correct the target now, apply the file without that key.",
		})
	}
	w.board.SetWarnings(live.CorrectionChore, warnings)
}

// correct waits until no copy is known to have rows that its source lacks. The reload of a correction
// can change every key, so it has no limit on its deletes. It saves the rows that it replaces (I10).
func (c *corrector) correct(ctx context.Context) error {
	if len(c.watcher.board.States()) > 0 {
		return errors.New("a copy differs from its source, or keeps rows")
	}
	return c.watcher.service.Correct(ctx, c.watcher.name)
}
