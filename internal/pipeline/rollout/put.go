package rollout

import (
	"context"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// approveFirst gives a change that turns on_new: hold on all that the sources have now.
func (s *Runner) approveFirst(ctx context.Context, c *revision.Change) (_ *revision.Change, err error) {
	spec := c.Spec
	if spec.OnNew != definition.OnNewHold || spec.Approved != nil {
		return c, nil
	}
	if spec.Approved, err = s.planner.PresentColumns(ctx, spec); err != nil {
		return nil, err
	}
	if len(spec.Approved) == 0 {
		return nil, fault.New(fault.Invalid, "on_new: %s needs a source that has a table already", definition.OnNewHold)
	}
	approved, err := s.reviser.Prepare(ctx, spec)
	if err == nil {
		approved.InheritInstalled(c.Next)
		approved.Shapes = c.Shapes
	}
	return approved, err
}

// PutOptions are a user's choices for Put.
type PutOptions struct {
	// CreateOnly refuses an existing name.
	CreateOnly bool
	// DiscardsWaiting gives up the changes that the edit cannot deliver first.
	DiscardsWaiting bool
}

// Put creates or changes a pipeline, unless its plan has errors.
func (s *Runner) Put(ctx context.Context, spec api.PipelineSpec, o PutOptions) (*api.Pipeline, error) {
	if err := s.refuseCarrier(spec.Name); err != nil {
		return nil, err
	}
	return s.put(ctx, spec, o)
}

// ApplyAutomatically makes an edit that no user has asked for, unless its plan has errors. The targets
// save the rows that its loads replace (I10). The caller holds the pipeline's lock.
func (s *Runner) ApplyAutomatically(ctx context.Context, spec api.PipelineSpec) error {
	c, err := s.reviser.PrepareAutomatic(ctx, spec)
	if err == nil {
		err = planning.Refusal(s.planner.PlanChange(ctx, c))
	}
	if err == nil {
		_, err = s.CarryOut(ctx, c)
	}
	return err
}

func (s *Runner) put(ctx context.Context, spec api.PipelineSpec, o PutOptions) (*api.Pipeline, error) {
	unlock, err := s.lockSettled(ctx, spec.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	c, err := s.reviser.Prepare(ctx, spec)
	switch {
	case err != nil:
		return nil, err
	case o.CreateOnly && c.Action != api.PlanCreate:
		return nil, fault.New(fault.Conflict, "Pipeline %s already exists; to change it, use millrace apply", spec.Name)
	case c.Action == api.PlanUnchanged:
		c.DiscardsWaiting = o.DiscardsWaiting
		return c.Old.Describe(), s.putCarrier(ctx, c)
	}
	c, plan, err := s.planner.PlanEdit(ctx, c)
	if err != nil {
		return nil, err
	}
	s.planner.PlanReports(ctx, c.Next.Spec, plan)
	if err := planning.Refusal(plan); err != nil {
		return nil, err
	}
	if c, err = s.approveFirst(ctx, c); err != nil {
		return nil, err
	}
	c.DiscardsWaiting = o.DiscardsWaiting
	c.ShareLoad(plan, s.cluster.Workers(), s.planner.QueueingMembers(c.Next)...)
	if err := planning.CreateSchemas(ctx, c); err != nil {
		return nil, err
	}
	if err := s.putCarrier(ctx, c); err != nil {
		return nil, err
	}
	out := c.Next.Describe()
	out.Leftovers, err = s.CarryOut(ctx, c)
	if err == nil && len(c.Old.Spec.Reports) > 0 && len(spec.Reports) == 0 {
		out.Leftovers = append(out.Leftovers, s.retireCarrier(ctx, spec.Name)...)
	}
	return out, err
}
