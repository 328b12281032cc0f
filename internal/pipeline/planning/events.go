package planning

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// checkCondition checks a target's when. rows has the columns of each table behind the steps.
func (p *planRun) checkCondition(t definition.Target, rows [][]mapping.Column) {
	if t.When == "" {
		return
	}
	p.checkReads(t, rows, "The condition", "when", exprcolumns.Analyze(t.When))
	typePlanner{p, rows}.checkCondition(t)
	for _, i := range p.tablesFor(t) {
		p.checkLiterals(t, i, rows[i])
	}
}

// topicChooser returns the label of the last step that chooses a target's topics for a table, or "".
func (p *planRun) topicChooser(t definition.Target, table string) (label string) {
	if t.Endpoint.Target.Topics == nil {
		return ""
	}
	for _, step := range p.Next.Route(definition.AnySource, t.Name) {
		if step.Applies(table) && mapping.ChoosesTopic(step.Mapping) {
			label = step.Label
		}
	}
	return label
}

// checkTemplates is checkCondition for the expressions in a target's URL and config.
func (p *planRun) checkTemplates(t definition.Target, rows [][]mapping.Column) {
	if t.Endpoint.Target.Templates == nil {
		return
	}
	for _, x := range t.Endpoint.Target.Templates(p.TargetConfig(t, nil)) {
		reader := "The target's " + x.Name
		reads := exprcolumns.Usage{Required: x.Columns, Old: x.OldColumns, AllOld: x.AllOld}
		p.checkReads(t, rows, reader, x.Name, reads)
		if x.Context {
			p.contexts.checkReads(p, t.Name, reader, x.ContextMembers)
		}
	}
}

// checkReads checks the columns and old values that the expression in a target's key reads. reader
// begins a sentence.
func (p *planRun) checkReads(
	t definition.Target, rows [][]mapping.Column, reader, key string, reads exprcolumns.Usage,
) {
	indexes := p.tablesFor(t)
	for _, column := range reads.Required {
		var lacking []string
		inSource := false
		for _, i := range indexes {
			if rows[i] != nil && !hasColumn(rows[i], column) {
				lacking = append(lacking, p.out.Tables[i].Table)
			}
			inSource = inSource || p.surveyed[i].Unsampled || hasColumn(sampleRow(p.surveyed[i].Table), column)
		}
		severity, fix := api.SeverityError, "Correct "+key+". The case of names matters."
		var which string
		switch isKnown := func(i int) bool { return hasColumn(rows[i], column) }; {
		case len(indexes) == 0:
			continue
		case len(lacking) == len(indexes):
			which = "none of the target's tables has"
		case len(lacking) > 0:
			severity, which = api.SeverityNote, "is missing in "+definition.Enumerate(lacking)
			fix = "Unless " + key + " skips these tables, narrow the target's tables, or test has(row." + column + ")."
		case !inSource && !slices.ContainsFunc(indexes, isKnown):
			severity, which = api.SeverityNote, "the source lacks, so a step must add it"
		default:
			continue
		}
		p.add(severity, t.Name, connectors.Finding{
			Code: connectors.CodeNoMatch, Fix: fix,
			Message: fmt.Sprintf("%s names the column %s, which %s.", reader, column, which),
		})
	}
	p.oldValues.checkTarget(p, t, reads, api.SeverityWarning, reader+" needs old values")
}

// checkLiterals finds a condition that compares a table's column with a value of another type.
func (p *planRun) checkLiterals(t definition.Target, table int, row []mapping.Column) {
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
