package planning

import (
	"context"
	"reflect"
	"sync"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// An edit, such as a new mask, must not wait for a target that is down. So the plan leaves out the
// checks of such a target if the edit keeps its definition. The sink itself later refuses a table
// that has another owner or a user's rows.

// memberCheck is the result of the check of one connector.
type memberCheck struct {
	// problems are errors of the plan.
	problems []configdef.Problem
	// outage is the cause if the target fails its check with and without the edit.
	outage []configdef.Problem
}

// keepsTarget reports whether an edit leaves the definition of a target as it is, apart from the
// choice and the content of its rows.
func keepsTarget(c *revision.Change, name string) bool {
	if c.Action == api.PlanCreate || c.Action == api.PlanUnchanged || c.Old.End(name).Name == "" {
		return false
	}
	own := func(t api.PipelineTarget) api.PipelineTarget {
		t.Name, t.Steps, t.When, t.Tables = "", nil, "", nil
		return t
	}
	return reflect.DeepEqual(own(targetIn(c.Old.Spec, name)), own(targetIn(c.Spec, name)))
}

// checkKeptTargets checks the targets that an edit keeps, and returns the results by their sinks.
// All checks run at once, because each can take its whole time limit.
func (s *Planner) checkKeptTargets(ctx context.Context, c *revision.Change) map[string]*memberCheck {
	checks := map[string]*memberCheck{}
	var running sync.WaitGroup
	for _, m := range c.Next.With(api.RoleTarget) {
		if keepsTarget(c, m.Part) {
			check := &memberCheck{}
			checks[m.Name] = check
			running.Go(func() { check.problems = s.cluster.Check(ctx, m.Config) })
			running.Go(func() { check.outage = s.cluster.Check(ctx, c.Old.End(m.Part).Config) })
		}
	}
	running.Wait()
	for name, check := range checks {
		if len(check.problems) == 0 || len(check.outage) == 0 {
			check.outage = nil
		} else { // the edit may still have an error, for example in a step of the sink
			check.problems = s.cluster.CheckOffline(ctx, c.Next.Member(name).Config)
		}
	}
	return checks
}
