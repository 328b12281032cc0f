package pipeline

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
)

// checkCondition checks a target's when. rows has the columns of each table behind the steps.
func (p *planner) checkCondition(t target, rows [][]mapping.Column) {
	when, _ := mapping.CompileWhen(t.When) // the spec is valid
	indexes := p.tablesFor(t)
	if when == nil || len(indexes) == 0 {
		return
	}
	for _, column := range mapping.WhenColumns(t.When) {
		if !slices.ContainsFunc(indexes, func(i int) bool { return rows[i] == nil || hasColumn(rows[i], column) }) {
			p.add(api.SeverityError, t.Name, connectors.Finding{
				Code:    connectors.CodeNoMatch,
				Message: fmt.Sprintf("The condition names the column %s, which none of the target's tables has.", column),
				Fix:     "Correct when. The case of names matters.",
			})
		}
	}
	for _, i := range indexes {
		table := p.out.Tables[i].Table
		p.checkLiterals(t, i, rows[i])
		if when.NeedsOldValues {
			p.checkOldValues(t.Name, i, expressionReads)
		}
		applies := func(s Step) bool { return s.Applies(table) }
		if when.ReadsBefore && slices.ContainsFunc(p.next.Route("", t.Name), applies) {
			p.add(api.SeverityError, t.Name, connectors.Finding{
				Code: connectors.CodeOldValuesMissing, Table: table, Fix: "Write 'COLUMN' in changed instead.",
				Message: fmt.Sprintf("The condition reads before, but a step removes the old values of table %s, "+
					"because they could show what it masks.", table),
			})
		}
	}
}

// checkLiterals finds a condition that compares a table's column with a value of another type.
func (p *planner) checkLiterals(t target, table int, row []mapping.Column) {
	for _, l := range mapping.WhenLiterals(t.When) {
		has, given := p.kindOf(table, row, l.Column), ""
		switch l.Value.(type) {
		case string:
			given = kindText
		case int64, uint64, float64:
			given = kindNumber
		case bool:
			given = "true or false"
		}
		if name := p.out.Tables[table].Table; has != "" && given != "" && has != given {
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeNoMatch, Table: name, Fix: "Correct when. Only text needs quotes.",
				Message: fmt.Sprintf("The condition takes column %s of table %s for %s, but it is %s.", l.Column, name, given, has),
			})
		}
	}
}

// The readers of old values, as the beginning of a warning.
const (
	expressionReads = "The expression needs old values"
	functionReads   = "The function needs old values if it reads changed or before"
)

// checkFunctionInput warns of a function target's tables that lack old values. Without them, the
// function would repeat its side effect at each update.
func (p *planner) checkFunctionInput(t target) {
	when, _ := mapping.CompileWhen(t.When)                      // the spec is valid
	if t.Function == "" || when != nil && when.NeedsOldValues { // checkCondition has the same advice
		return
	}
	for _, i := range p.tablesFor(t) {
		p.checkOldValues(t.Name, i, functionReads)
	}
}

// checkOldValues warns if the source does not log the old values of a table.
func (p *planner) checkOldValues(part string, table int, reader string) {
	if surveyed, name := p.surveyed[table], p.out.Tables[table].Table; surveyed.PartialOldRows {
		p.add(api.SeverityWarning, part, connectors.Finding{
			Code: connectors.CodeOldValuesMissing, Table: name, Fix: surveyed.OldRowsFix,
			Message: fmt.Sprintf("%s, but the source does not log them for table %s. "+
				"All columns of its updates count as changed.", reader, name),
		})
	}
}

// checkHeldBack names the tables and columns that wait for an approval.
func (s *Service) checkHeldBack(ctx context.Context, p *planner) {
	if p.spec.Approved != nil {
		present, _ := s.presentColumns(ctx, p.spec) // the survey has reported any error
		p.add(api.SeverityWarning, "on_new", unapproved(p.spec, present)...)
	}
}
