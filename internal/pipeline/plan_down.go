package pipeline

import (
	"context"
	"fmt"
	"reflect"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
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
func (c *change) keepsTarget(name string) bool {
	if c.action == api.PlanCreate || c.action == api.PlanUnchanged || c.old.End(name).Name == "" {
		return false
	}
	own := func(t api.PipelineTarget) api.PipelineTarget {
		t.Name, t.Steps, t.When, t.Tables = "", nil, "", nil
		return t
	}
	return reflect.DeepEqual(own(targetIn(c.old.Spec, name)), own(targetIn(c.spec, name)))
}

// checkKeptTargets checks the targets that an edit keeps, and returns the results by their sinks.
// All checks run at once, because each can take its whole time limit.
func (s *Service) checkKeptTargets(ctx context.Context, c *change) map[string]*memberCheck {
	checks := map[string]*memberCheck{}
	var running sync.WaitGroup
	for _, m := range c.next.With(api.RoleTarget) {
		if c.keepsTarget(m.Part) {
			check := &memberCheck{}
			checks[m.Name] = check
			running.Go(func() { check.problems = s.cluster.Check(ctx, m.Config) })
			running.Go(func() { check.outage = s.cluster.Check(ctx, c.old.End(m.Part).Config) })
		}
	}
	running.Wait()
	for name, check := range checks {
		if len(check.problems) == 0 || len(check.outage) == 0 {
			check.outage = nil
		} else { // the edit may still have an error, for example in a step of the sink
			check.problems = s.cluster.CheckOffline(ctx, c.next.member(name).Config)
		}
	}
	return checks
}

// placeDown lists the copies in a target that is down, and warns of it.
func (p *planner) placeDown(m Member, cause string) {
	if p.down == nil {
		p.down = map[string]bool{}
	}
	p.down[m.Part] = true
	p.add(api.SeverityWarning, m.Part, connectors.Finding{
		Code:    connectors.CodeCheckFailed,
		Message: fmt.Sprintf("The plan has not checked the target, which is unavailable: %s", cause),
		Fix: "The edit can be applied now. The target keeps its present values until it returns, and then " +
			"catches up.",
	})
	t := p.target(m.Part)
	names := p.namingOf(t)
	for _, i := range p.tablesFor(t) {
		table := &p.out.Tables[i]
		planned := api.PlannedCopy{Target: t.Name, Name: names.name(table.Source, table.Table)}
		planned.Load = p.loadsCopy(t, p.next.inputOf(table.Table))
		table.Copies = append(table.Copies, planned)
	}
}
