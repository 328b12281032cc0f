package pipeline

import (
	"context"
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

// checkUndelivered warns if an edit drops the changes that wait for a target of events.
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

const haltedMessage = "The target is paused or has a problem, so changes may wait for it."

// describe words the waiting changes of the chosen tables, or returns "" if there are none.
func (u undelivered) describe(planned []api.PlannedTable, isChosen func(table string) bool) string {
	if held := slices.DeleteFunc(slices.Clone(u.tables), func(t string) bool { return !isChosen(t) }); len(held) > 0 {
		return "Changes of " + enumerate(held) + " wait for the target."
	}
	if u.isHalted && slices.ContainsFunc(planned, func(t api.PlannedTable) bool { return isChosen(t.Table) }) {
		return haltedMessage
	}
	return ""
}

func (p *planner) findingsOfUndelivered(sink Member, u undelivered) (found []connectors.Finding) {
	former := p.old.member(sink.Name).Part
	wasRead, isRead := readTables(p.old.Spec), readTables(p.next.Spec)
	isDropped := func(table string) bool {
		return wasRead(table) && p.old.delivers(former, table) && !(isRead(table) && p.next.delivers(sink.Part, table))
	}
	waiting := u.describe(p.out.Tables, isDropped)
	if waiting == "" && u.isHalted && mayAddTables(p.next.Spec, p.old.Spec) { // the plan lacks a removed table
		waiting = haltedMessage
	}
	if waiting != "" {
		found = append(found, connectors.Finding{
			Code:    connectors.CodeChangesMissed,
			Message: waiting + " It never gets the changes of a table that this edit removes.",
			Fix: "To deliver them, solve the target's problems, and let " +
				shell.Command("millrace pipeline wait", p.spec.Name) + " succeed before this edit.",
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
