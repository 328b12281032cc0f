package rollout

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Removal has a user's choices for the deletion of a pipeline.
type Removal struct {
	// Clean also removes the topics, and the slots of unknown origin. The deletion then fails if a
	// source cannot be cleaned.
	Clean bool
	// KeepsSlots leaves the sources' slots and publications.
	KeepsSlots bool
	// DiscardsWaiting gives up the changes that the deletion cannot deliver first.
	DiscardsWaiting bool
}

// Delete deletes a pipeline with its slots and publications, but never its copies. It first
// delivers the changes that its targets need. It takes the place of an interrupted change.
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
	cuts := revision.CutsOfDeletion(s.cluster, p)
	if err := s.checkDeletion(ctx, p, r, cuts); err != nil {
		return nil, err
	}
	out := &api.DeletedPipeline{Name: name, Leftovers: []api.Leftover{}}
	if p.Intent != nil && p.Intent.Stage == stored.StageStart {
		out.Leftovers = append(out.Leftovers, s.cleanReplaced(ctx, p)...)
		out.Leftovers = append(out.Leftovers, s.cleaner.releaseTopics(ctx, replaced(p), true)...)
	}
	deletion := &stored.Intent{
		Stage: stored.StageDelete, Clean: r.Clean, KeepsSlots: r.KeepsSlots, DiscardsWaiting: r.DiscardsWaiting,
	}
	if len(cuts) > 0 {
		deletion.Before = p.WantedStates()
	}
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

func deletionOf(p *stored.Pipeline, discardsWaiting bool) ending {
	refusal := func(cut revision.Cut, waiting *stored.Waiting) error {
		return fault.New(fault.Conflict, "Nothing was deleted. %s. %s shows the cause. Repeat the request when the "+
			"pipeline runs and has caught up. To give them up, repeat it with --discard-waiting", cut.Describe(waiting),
			shell.Command("millrace pipeline status", p.Spec.Name))
	}
	return ending{old: p, refuses: func(revision.Cut) bool { return !discardsWaiting }, refusal: refusal}
}

// checkDeletion runs before a deletion stops anything. Unread changes go with the pipeline, unless
// the user keeps its slot for a successor.
func (s *Runner) checkDeletion(ctx context.Context, p *stored.Pipeline, r Removal, cuts []revision.Cut) error {
	unread := slices.DeleteFunc(slices.Clone(cuts), func(cut revision.Cut) bool {
		_, hasSlot := keeperOf(cut.Source())
		if definition.IsCarrier(p.Spec) {
			return !cut.Sink().AsTarget().Events
		}
		return hasSlot && r.KeepsSlots || !needsLog(p, cut)
	})
	e := deletionOf(p, r.DiscardsWaiting)
	if err := s.drainer.readLogs(ctx, e, unread); err != nil {
		return err
	}
	return s.drainer.deliverPresent(ctx, e, cuts)
}

// deliverLast delivers the last changes of a pipeline in the stage delete, and returns the pipeline
// whose deletion can no longer be undone.
func (s *Runner) deliverLast(ctx context.Context, p *stored.Pipeline) (*stored.Pipeline, error) {
	if len(p.Intent.Before) == 0 {
		return p, nil
	}
	cuts := revision.CutsOfDeletion(s.cluster, p)
	if err := s.drainer.deliverAll(ctx, deletionOf(p, p.Intent.DiscardsWaiting), cuts); err != nil {
		return nil, err
	}
	final := *p.Intent
	final.Before = nil
	return s.StoreIntent(ctx, p, &final, "")
}

// finishDelete runs the stage delete. The pipeline goes last, because it names all other objects.
func (s *Runner) finishDelete(ctx context.Context, p *stored.Pipeline) (left []api.Leftover, err error) {
	if p, err = s.deliverLast(ctx, p); err != nil {
		return nil, err
	}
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
	if clean {
		left = append(left, cleanTargets(ctx, p)...)
	}
	left = append(left, s.cleaner.releaseTopics(ctx, p, clean)...)
	s.forgetContracts(ctx, name)
	s.forgetNotes(ctx, createdOwner(name))
	s.forgetNotes(ctx, stored.RetentionOwner(name))
	if err := s.cluster.Delete(ctx, name); err != nil {
		return nil, err
	}
	s.failedFinishes.Delete(name)
	s.live.Fleet.Remove(name)
	s.waiter.Forget(name)
	removal := Removal{Clean: clean, DiscardsWaiting: p.Intent.DiscardsWaiting}
	return append(left, s.deleteCarrier(ctx, name, removal)...), nil
}
