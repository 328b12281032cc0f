package planning

import (
	"cmp"
	"context"
	"reflect"
	"sync"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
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

// formerTarget returns the earlier name of a sink's target, if an edit leaves its definition as it is,
// apart from its name and the choice and content of its rows. Otherwise it returns "".
func formerTarget(c *revision.Change, sink stored.Member) string {
	name := cmp.Or(c.Old.Member(sink.Name).Part, sink.Part) // a renamed target of events keeps its sink
	if c.Action == api.PlanCreate || c.Action == api.PlanUnchanged || c.Old.End(name).Name == "" {
		return ""
	}
	own := func(t api.PipelineTarget) api.PipelineTarget {
		t.Name, t.Steps, t.When, t.Tables = "", nil, "", nil
		return t
	}
	if !reflect.DeepEqual(own(targetIn(c.Old.Spec, name)), own(targetIn(c.Spec, sink.Part))) {
		return ""
	}
	return name
}

// checkKeptTargets checks the targets that an edit keeps, and returns the results by their sinks.
// All checks run at once, because each can take its whole time limit.
func (s *Planner) checkKeptTargets(ctx context.Context, c *revision.Change) map[string]*memberCheck {
	checks := map[string]*memberCheck{}
	var running sync.WaitGroup
	for _, m := range c.Next.With(api.RoleTarget) {
		if former := formerTarget(c, m); former != "" {
			check := &memberCheck{}
			checks[m.Name] = check
			running.Go(func() { check.problems = s.cluster.Check(ctx, m.Config) })
			running.Go(func() { check.outage = s.cluster.Check(ctx, c.Old.End(former).Config) })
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
