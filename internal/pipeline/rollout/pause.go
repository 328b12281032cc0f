package rollout

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/stored"
)

// pauseIntent makes an interrupted change end with paused connectors.
func (s *Runner) pauseIntent(ctx context.Context, name string) error {
	unlock, err := s.Lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	p := s.unfinished(name)
	if p == nil || p.Intent == nil {
		return nil
	}
	intent := *p.Intent
	intent.Before, intent.After = paused(intent.Before), paused(intent.After)
	_, err = s.StoreIntent(ctx, p, &intent, "")
	return err
}

// Pause pauses all connectors of a pipeline.
func (s *Runner) Pause(ctx context.Context, name string) error {
	if err := s.pauseIntent(ctx, name); err != nil {
		return err
	}
	return s.Modify(ctx, name, func(*stored.Pipeline) error { return s.cluster.SetState(ctx, name, stored.Paused) })
}

// Resume resumes all connectors of a pipeline, and restarts their failed tasks.
func (s *Runner) Resume(ctx context.Context, name string) error {
	return s.Modify(ctx, name, func(p *stored.Pipeline) error {
		// After a failed cut-over the pipeline still runs, and the next attempt needs its tasks.
		if slices.ContainsFunc(p.Members, func(m stored.Member) bool { return m.State != stored.Running }) {
			if err := p.RefuseAfterCutover(); err != nil {
				return err
			}
		}
		for _, m := range p.Members {
			if err := s.cluster.RestartFailed(ctx, m.Name); err != nil {
				return err
			}
		}
		return s.cluster.SetState(ctx, name, stored.Running)
	})
}
