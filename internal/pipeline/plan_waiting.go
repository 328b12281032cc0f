package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
)

// undelivered describes the changes that wait for one target of events.
type undelivered struct {
	// tables have held or parked changes in the target's sink or in its own steps.
	tables []string
	// isHalted means that changes of any table may wait.
	isHalted bool
}

// checkUndelivered warns if an edit drops the changes that wait for a target of events, or does not
// apply to them.
func (s *Service) checkUndelivered(ctx context.Context, p *planner) {
	for _, m := range p.next.With(api.RoleTarget) {
		old := p.old.member(m.Name)
		if !old.AsTarget().Events || slices.Contains(p.switched, old.Part) { // a switched one delivers all first
			continue
		}
		if len(p.findingsOfUndelivered(m, undelivered{isHalted: true})) > 0 { // other edits need no reads
			p.add(api.SeverityWarning, m.Part, p.findingsOfUndelivered(m, s.undeliveredTo(ctx, p.old, old))...)
		}
	}
}

func (s *Service) undeliveredTo(ctx context.Context, p *Pipeline, sink Member) (u undelivered) {
	own := *p
	own.Members = membersOf(p.Members, sink.Part)
	err := s.eachParked(ctx, &own, func(_ Member, q *parked.Queue) { u.tables = append(u.tables, q.Table) })
	slices.Sort(u.tables)
	u.tables = slices.Compact(u.tables)
	u.isHalted = err != nil
	for _, m := range own.Members {
		report := s.cluster.Report(m.Name)
		u.isHalted = u.isHalted || m.State != running || !report.Current
		for _, problem := range report.Problems {
			if problem.Table == "" {
				u.isHalted = true
			} else if problem.Code == connectors.CodeTableSuspended && !slices.Contains(u.tables, problem.Table) {
				u.tables = append(u.tables, problem.Table)
			}
		}
	}
	return u
}

// describe words the waiting changes of the chosen tables, or returns "" if there are none.
func (u undelivered) describe(planned []api.PlannedTable, isChosen func(table string) bool) string {
	if held := slices.DeleteFunc(slices.Clone(u.tables), func(t string) bool { return !isChosen(t) }); len(held) > 0 {
		return "Changes of " + enumerate(held) + " wait for the target."
	}
	if u.isHalted && slices.ContainsFunc(planned, func(t api.PlannedTable) bool { return isChosen(t.Table) }) {
		return "The target is paused or has a problem, so changes may wait for it."
	}
	return ""
}

func (p *planner) findingsOfUndelivered(sink Member, u undelivered) (found []connectors.Finding) {
	former := p.old.member(sink.Name).Part
	isDropped := func(table string) bool { return p.old.delivers(former, table) && !p.next.delivers(sink.Part, table) }
	if waiting := u.describe(p.out.Tables, isDropped); waiting != "" {
		found = append(found, connectors.Finding{
			Code:    connectors.CodeChangesMissed,
			Message: waiting + " It never gets the changes of a table that this edit removes from its tables.",
			Fix: "To deliver them, solve the target's problems, and let " +
				shell.Command("millrace pipeline wait", p.spec.Name) + " succeed before this edit.",
		})
	}
	return append(found, p.findingsOfBypassedSteps(sink, u)...)
}

// findingsOfBypassedSteps names the edited steps that will not run on changes already in Kafka. Even
// a target that has caught up can have such changes at the time of the edit.
func (p *planner) findingsOfBypassedSteps(sink Member, u undelivered) (found []connectors.Finding) {
	stored, inSink := p.next.splitRoute(sink)
	applied, _ := p.old.splitRoute(p.old.member(sink.Name))
	for _, step := range stored {
		alike := slices.DeleteFunc(slices.Concat(applied, inSink), func(other Step) bool {
			return !sameResults(other.PipelineStep, step.PipelineStep)
		})
		isUncovered := func(table string) bool {
			return step.Applies(table) && p.next.delivers(sink.Part, table) &&
				!slices.ContainsFunc(alike, func(other Step) bool { return other.Applies(table) })
		}
		waiting := u.describe(p.out.Tables, isUncovered)
		isReached := slices.ContainsFunc(p.out.Tables, func(t api.PlannedTable) bool { return isUncovered(t.Table) })
		if waiting == "" && !isReached {
			continue
		}
		fix := "If they must not arrive as they are, first add a mapping at the end of the target's steps, " +
			"in a separate edit."
		if step.Mapping != "" {
			fix += " If it is the same mapping, new changes pass it twice until you remove it."
		}
		found = append(found, connectors.Finding{
			Code: connectors.CodeChangesMissed, Fix: fix,
			Message: fmt.Sprintf("%s They have passed the former steps, so the new or changed %s does not apply to them.",
				cmp.Or(waiting, "Earlier changes may still be in Kafka, on their way to the target."), step.Label),
		})
	}
	return found
}

// splitRoute returns the user's steps whose results a sink reads from Kafka, and the sink's own steps.
func (p *Pipeline) splitRoute(sink Member) (stored, inSink []Step) {
	for _, step := range p.Route(anySource, sink.Part) {
		if step.owner != "" && sink.Config[transformsKey+"."+step.alias+".type"] != "" {
			inSink = append(inSink, step)
		} else {
			stored = append(stored, step)
		}
	}
	return stored, inSink
}
