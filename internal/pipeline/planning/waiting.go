package planning

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// checkUndelivered names the waiting changes that an edit must deliver first. They are no error,
// because they may arrive in time.
func (s *Planner) checkUndelivered(ctx context.Context, p *planRun) {
	cuts := p.Cuts(s.cluster)
	if len(cuts) == 0 {
		return
	}
	state, err := s.cluster.Backlog(ctx, p.Old)
	if err != nil { // the edit checks again, and reports the error
		return
	}
	for _, cut := range cuts {
		waiting, _ := cut.Find(ctx, s.cluster, state)
		if waiting == nil {
			continue
		}
		severity := api.SeverityNote
		if waiting.IsHeld || cut.IsTroubled(s.cluster) {
			severity = api.SeverityWarning
		}
		f := connectors.Finding{
			Code: connectors.CodeChangesWait,
			Message: cut.Describe(waiting) + ". The edit waits up to " + revision.HandOverTime.String() +
				" for their delivery, and is refused if they have not arrived.",
			Fix: "Solve the target's problems, and let " + shell.Command("millrace pipeline wait", p.Spec.Name) +
				" succeed before this edit.",
		}
		if !cut.IsMixed {
			f.Fix += " To give the changes up, use --discard-waiting."
		}
		p.add(severity, cut.Sink().Part, f)
	}
}

// PlanEdit is PlanChange for a user's edit. It returns another change if the plan shows that a
// target has moved to a server without its copies.
func (s *Planner) PlanEdit(ctx context.Context, c *revision.Change) (*revision.Change, *api.PipelinePlan, error) {
	plan := s.PlanChange(ctx, c)
	var copies []api.PlannedCopy
	for _, t := range plan.Tables {
		copies = append(copies, t.Copies...)
	}
	empty := slices.DeleteFunc(slices.Clone(c.MovedTargets), func(target string) bool {
		isPlanned := func(copied api.PlannedCopy) bool { return copied.Target == target }
		exists := func(copied api.PlannedCopy) bool { return isPlanned(copied) && copied.Exists }
		return !slices.ContainsFunc(copies, isPlanned) || slices.ContainsFunc(copies, exists)
	})
	if len(empty) == 0 {
		return c, plan, nil
	}
	c, err := s.reviser.PrepareForEmpty(ctx, c.Spec, empty)
	if err != nil {
		return nil, nil, err
	}
	return c, s.PlanChange(ctx, c), nil
}
