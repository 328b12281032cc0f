package planning

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// undelivered describes the changes that wait for one target of events.
type undelivered struct {
	// tables have held or parked changes in the target's sink or in its own steps.
	tables []string
	// isHalted means that changes of any table may wait.
	isHalted bool
}

// checkUndelivered warns if an edit drops the changes that wait for a target of events.
func (s *Planner) checkUndelivered(ctx context.Context, p *planRun) {
	for _, m := range p.Next.With(api.RoleTarget) {
		old := p.Old.Member(m.Name)
		if !old.AsTarget().Events || slices.Contains(p.Switched, old.Part) { // a switched one delivers all first
			continue
		}
		if len(p.findingsOfUndelivered(m, undelivered{isHalted: true})) > 0 { // other edits need no reads
			p.add(api.SeverityWarning, m.Part, p.findingsOfUndelivered(m, s.undeliveredTo(ctx, p.Old, old))...)
		}
	}
}

func (s *Planner) undeliveredTo(ctx context.Context, p *stored.Pipeline, sink stored.Member) (u undelivered) {
	own := *p
	own.Members = stored.MembersOf(p.Members, sink.Part)
	err := s.live.EachParked(ctx, &own, func(_ stored.Member, q *parked.Queue) { u.tables = append(u.tables, q.Table) })
	slices.Sort(u.tables)
	u.tables = slices.Compact(u.tables)
	u.isHalted = err != nil
	for _, m := range own.Members {
		report := s.cluster.Report(m.Name)
		u.isHalted = u.isHalted || m.State != stored.Running || !report.Current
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
		return "Changes of " + definition.Enumerate(held) + " wait for the target."
	}
	if u.isHalted && slices.ContainsFunc(planned, func(t api.PlannedTable) bool { return isChosen(t.Table) }) {
		return haltedMessage
	}
	return ""
}

func (p *planRun) findingsOfUndelivered(sink stored.Member, u undelivered) (found []connectors.Finding) {
	former := p.Old.Member(sink.Name).Part
	wasRead, isRead := stored.ReadTables(p.Old.Spec), stored.ReadTables(p.Next.Spec)
	isDropped := func(table string) bool {
		return wasRead(table) && p.Old.Delivers(former, table) && !(isRead(table) && p.Next.Delivers(sink.Part, table))
	}
	waiting := u.describe(p.out.Tables, isDropped)
	if waiting == "" && u.isHalted && stored.MayAddTables(p.Next.Spec, p.Old.Spec) { // the plan lacks a removed table
		waiting = haltedMessage
	}
	if waiting != "" {
		found = append(found, connectors.Finding{
			Code:    connectors.CodeChangesMissed,
			Message: waiting + " It never gets the changes of a table that this edit removes.",
			Fix: "To deliver them, solve the target's problems, and let " +
				shell.Command("millrace pipeline wait", p.Spec.Name) + " succeed before this edit.",
		})
	}
	return found
}
