package rollout

import (
	"context"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Removal has a user's choices for the deletion of a pipeline.
type Removal struct {
	// Clean also removes the topics, and the slots of unknown origin. The deletion then fails if a
	// source cannot be cleaned.
	Clean bool
	// KeepsSlots leaves the sources' slots and publications.
	KeepsSlots bool
}

// Delete deletes a pipeline with its slots and publications, but never its copies. It takes the
// place of an interrupted change.
func (s *Runner) Delete(ctx context.Context, name string, r Removal) (*api.DeletedPipeline, error) {
	if err := s.refuseCarrier(name); err != nil {
		return nil, err
	}
	return s.delete(context.WithoutCancel(ctx), name, r)
}

func (s *Runner) delete(ctx context.Context, name string, r Removal) (*api.DeletedPipeline, error) {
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
		out.Leftovers = append(out.Leftovers, s.cleanReplaced(ctx, p)...)
		out.Leftovers = append(out.Leftovers, s.cleaner.releaseTopics(ctx, replaced(p), true)...)
	}
	deletion := &stored.Intent{Stage: stored.StageDelete, Clean: r.Clean, KeepsSlots: r.KeepsSlots}
	if p, err = s.StoreIntent(ctx, p, deletion, "began the deletion"); err != nil {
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
	if p.Intent.KeepsSlots {
		for _, m := range p.With(api.RoleSource) {
			left = append(left, sourceLeftovers(m, "")...)
		}
	} else if left, err = s.sources.free(ctx, name, p.With(api.RoleSource), clean); err != nil && clean {
		return nil, fault.New(fault.Unavailable, "Pipeline %s is stopped but not deleted: %v. Try again, or delete it "+
			"without --clean", name, err)
	}
	left = append(left, releaseTargets(ctx, p)...)
	left = append(left, s.live.SavedBookOf(name).Leftovers()...)
	var kept []string
	if clean {
		left = append(left, cleanTargets(ctx, p)...)
	} else {
		var waiting []api.Leftover
		kept, waiting = s.cleaner.undelivered(ctx, p)
		left = append(left, waiting...)
	}
	left = append(left, s.cleaner.releaseTopics(ctx, p, clean, kept...)...)
	s.forgetContracts(ctx, name)
	s.forgetNotes(ctx, createdOwner(name))
	s.forgetNotes(ctx, stored.RetentionOwner(name))
	if err := s.cluster.Delete(ctx, name); err != nil {
		return nil, err
	}
	s.failedFinishes.Delete(name)
	s.live.Fleet.Remove(name)
	s.waiter.Forget(name)
	return append(left, s.deleteCarrier(ctx, name, clean)...), nil
}
