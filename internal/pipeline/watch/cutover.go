package watch

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// sourceFreer removes the slots of a pipeline whose cut-over has ended, and retries until that
// works.
type sourceFreer struct {
	watcher  *watcher
	isFreed  bool
	failures int
	retryAt  time.Time
}

func (f *sourceFreer) run(ctx context.Context, _ *supervisor.Supervisor, o status.Observation) {
	if !o.HasEndedCutover() || time.Now().Before(f.retryAt) {
		return
	}
	// A repeated cut-over pauses the sources, and a paused source can create its slot again.
	hasTasks := func(m stored.Member) bool { return m.State != stored.Stopped }
	keepsObjects := func(m stored.Member) bool { return len(m.AsSource().ObjectKeys) > 0 }
	sources := o.With(api.RoleSource)
	if !slices.ContainsFunc(sources, keepsObjects) || f.isFreed && !slices.ContainsFunc(sources, hasTasks) {
		return
	}
	err := f.watcher.service.rollout.FreeAfterCutover(ctx, o.Spec.Name)
	f.isFreed = err == nil
	if err != nil && ctx.Err() == nil {
		f.retryAt = time.Now().Add(rollout.FinishRetry.Delay(f.failures))
		f.failures++
		f.watcher.log.Warn("cannot remove the slot of a source after the cut-over", "err", err)
	}
}
