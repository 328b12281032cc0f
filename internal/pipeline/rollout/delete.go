package rollout

import (
	"context"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Delete deletes a pipeline, but never its copies. With clean it also removes its slots,
// publications and topics. It takes the place of an interrupted change.
func (s *Runner) Delete(ctx context.Context, name string, clean bool) (*api.DeletedPipeline, error) {
	if err := s.refuseCarrier(name); err != nil {
		return nil, err
	}
	return s.delete(context.WithoutCancel(ctx), name, clean)
}

func (s *Runner) delete(ctx context.Context, name string, clean bool) (*api.DeletedPipeline, error) {
	unlock, err := s.Lock(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	out := &api.DeletedPipeline{Name: name, Leftovers: []api.Leftover{}}
	if p.Intent != nil && p.Intent.Stage == stored.StageStart {
		out.Leftovers = append(out.Leftovers, cleanReplaced(ctx, p)...)
		out.Leftovers = append(out.Leftovers, s.cleaner.releaseTopics(ctx, replaced(p), true)...)
	}
	if p, err = s.StoreIntent(ctx, p, &stored.Intent{Stage: stored.StageDelete, Clean: clean},
		"began the deletion"); err != nil {
		return nil, err
	}
	left, err := s.finishDelete(ctx, p)
	if err != nil {
		s.Abandon(ctx, name) // if this fails too, the leader finishes the deletion
		return nil, err
	}
	out.Leftovers = append(out.Leftovers, left...)
	return out, nil
}

// finishDelete runs the stage delete. The pipeline goes last, because it names all other objects.
func (s *Runner) finishDelete(ctx context.Context, p *stored.Pipeline) (left []api.Leftover, err error) {
	name, clean := p.Spec.Name, p.Intent.Clean
	if err := s.Stop(ctx, p); err != nil {
		return nil, err
	}
	for _, m := range p.With(api.RoleSource) {
		if !clean {
			left = append(left, sourceLeftovers(m)...)
		} else if err := cleanMember(ctx, m); err != nil {
			return nil, fault.New(fault.Unavailable, "Pipeline %s is stopped but not deleted: cannot clean the source "+
				"%q: %v. Try again, or delete it without --clean", name, m.Part, err)
		}
	}
	left = append(left, releaseTargets(ctx, p)...)
	left = append(left, s.live.SavedBookOf(name).Leftovers()...)
	if clean {
		left = append(left, cleanTargets(ctx, p)...)
	}
	left = append(left, s.cleaner.releaseTopics(ctx, p, clean)...)
	s.forgetContracts(ctx, name)
	if err := s.cluster.Delete(ctx, name); err != nil {
		return nil, err
	}
	s.failedFinishes.Delete(name)
	s.live.Fleet.Remove(name)
	s.waiter.Forget(name)
	return append(left, s.deleteCarrier(ctx, name, clean)...), nil
}
