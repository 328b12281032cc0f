package rollout

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// FinishRetry spaces the leader's attempts at a change, because failed logins can lock an account.
var FinishRetry = backoff.Policy{Min: time.Second, Max: 2 * time.Minute}

// failedFinish is the leader's last attempt at the intent with a Raft index.
type failedFinish struct {
	index    uint64
	err      error
	attempts int
	retryAt  time.Time
}

// FinishChange continues an interrupted change of a pipeline, which can take minutes. It returns at
// once if there is none, or if a request is changing the pipeline. After a failure it returns the
// same error until the next attempt is due. The error is meant for users, and includes the advice.
func (s *Runner) FinishChange(ctx context.Context, name string) error {
	if s.unfinished(name) == nil {
		s.failedFinishes.Delete(name)
		return nil
	}
	unlock, free := s.TryLock(ctx, name)
	if !free {
		return nil
	}
	defer unlock()
	p := s.unfinished(name)
	switch {
	case p == nil:
		return nil
	case p.Intent == nil:
		return s.continueRestored(ctx, p)
	}
	value, _ := s.failedFinishes.Load(name)
	last, _ := value.(failedFinish)
	if last.index != p.Index {
		last = failedFinish{}
	}
	if time.Now().Before(last.retryAt) {
		return last.err
	}
	isReversible := p.Intent.Stage == stored.StageStop || p.Intent.Stage == stored.StageDelete
	err := s.finish(ctx, p)
	switch {
	case err == nil:
		return nil
	case fault.KindOf(err) == fault.Conflict && isReversible && s.Abandon(ctx, name):
		return fault.New(fault.Conflict, "An interrupted change was undone. %v", err)
	}
	err = fault.New(fault.Unavailable, "An interrupted change is not finished yet, and the leader tries again: %v", err)
	retryAt := time.Now().Add(FinishRetry.Delay(last.attempts))
	s.failedFinishes.Store(name, failedFinish{p.Index, err, last.attempts + 1, retryAt})
	return err
}

// unfinished returns a pipeline if it exists and is Changing, and otherwise nil.
func (s *Runner) unfinished(name string) *stored.Pipeline {
	if p, err := s.live.Get(name); err == nil && p.Changing() {
		return p
	}
	return nil
}

// finish runs the remaining stages of an interrupted change. The caller holds the lock.
func (s *Runner) finish(ctx context.Context, p *stored.Pipeline) (err error) {
	switch p.Intent.Stage {
	case stored.StageStop:
		if p, err = s.repeatStop(ctx, p); err == nil {
			_, err = s.startSuccessor(ctx, p)
		}
	case stored.StageStart:
		_, err = s.startSuccessor(ctx, p)
	case StageReplay:
		err = s.RewindSenders(ctx, p)
	case stored.StageDelete:
		_, err = s.finishDelete(ctx, p)
	default:
		err = fault.New(fault.Unavailable, "A later version has begun a change of pipeline %s: upgrade the leader",
			p.Spec.Name)
	}
	return err
}

// Abandon gives up a change whose definition is not stored yet, and reports whether it has. A
// deletion that has begun to remove objects leaves the pipeline stopped, because a slot may be gone.
func (s *Runner) Abandon(ctx context.Context, name string) bool {
	p := s.unfinished(name)
	if p == nil || p.Intent == nil || !slices.Contains([]stored.Stage{stored.StageStop, stored.StageDelete, StageReplay},
		p.Intent.Stage) {
		return false
	}
	err := s.restart(ctx, p, p.Intent.Before)
	if err == nil {
		_, err = s.StoreIntent(ctx, p, nil, "")
	}
	return err == nil
}

// StoreIntent stores a pipeline with an intent, or with none, and returns the stored pipeline.
func (s *Runner) StoreIntent(
	ctx context.Context, p *stored.Pipeline, intent *stored.Intent, detail string,
) (*stored.Pipeline, error) {
	next := *p
	next.Intent = intent
	if err := s.cluster.Store(ctx, &next, detail); err != nil {
		return nil, err
	}
	return s.live.Get(p.Spec.Name)
}

// restart gives the stopped connectors their wanted states. It leaves the others alone.
func (s *Runner) restart(ctx context.Context, p *stored.Pipeline, wanted stored.States) error {
	due := slices.DeleteFunc(slices.Clone(p.Members), func(m stored.Member) bool {
		state, known := wanted[m.Name]
		return m.State != stored.Stopped || !known || state == stored.Stopped
	})
	differs := func(m stored.Member) bool { return wanted[m.Name] != wanted[due[0].Name] }
	if len(due) > 0 && len(due) == len(p.Members) && !slices.ContainsFunc(due, differs) {
		return s.cluster.SetState(ctx, p.Spec.Name, wanted[due[0].Name])
	}
	for _, m := range due {
		if err := s.cluster.SetConnectorState(ctx, m.Name, wanted[m.Name]); err != nil {
			return err
		}
	}
	return nil
}

// paused returns a copy in which no connector runs.
func paused(all stored.States) stored.States {
	out := stored.States{}
	for name, state := range all {
		if state == stored.Running {
			state = stored.Paused
		}
		out[name] = state
	}
	return out
}

// IsStopped reports whether all connectors of a pipeline are to be stopped.
func IsStopped(p *stored.Pipeline) bool {
	return !slices.ContainsFunc(p.Members, func(m stored.Member) bool { return m.State != stored.Stopped })
}
