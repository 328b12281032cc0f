package rollout

import (
	"context"

	"github.com/millrace/millrace/internal/pipeline/stored"
)

// TryLock is lock without the wait.
func (s *Runner) TryLock(ctx context.Context, name string) (unlock func(), ok bool) {
	ended, cancel := context.WithCancel(ctx)
	cancel()
	unlock, err := s.Lock(ended, name)
	return unlock, err == nil
}

// lockSettled locks a pipeline for a request. It first finishes an interrupted change, or undoes it.
func (s *Runner) lockSettled(ctx context.Context, name string) (unlock func(), err error) {
	if unlock, err = s.Lock(ctx, name); err != nil {
		return nil, err
	}
	if p := s.unfinished(name); p != nil && p.Intent != nil {
		ctx := context.WithoutCancel(ctx)
		if err := s.finish(ctx, p); err != nil && !s.Abandon(ctx, name) {
			unlock()
			return nil, err
		}
	}
	return unlock, nil
}

// Lock waits until no other request changes a pipeline.
func (s *Runner) Lock(ctx context.Context, name string) (unlock func(), err error) {
	for {
		s.mu.Lock()
		other := s.changing[name]
		if other == nil {
			s.changing[name] = make(chan struct{})
			s.mu.Unlock()
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				close(s.changing[name])
				delete(s.changing, name)
			}, nil
		}
		s.mu.Unlock()
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Modify calls f with an existing pipeline, under its lock.
func (s *Runner) Modify(ctx context.Context, name string, f func(p *stored.Pipeline) error) error {
	unlock, err := s.lockSettled(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	p, err := s.live.Get(name)
	if err != nil {
		return err
	}
	if err := p.RefuseOutdated(); err != nil {
		return err
	}
	return f(p)
}
