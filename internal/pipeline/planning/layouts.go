package planning

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// checkLayoutMatches reports the entries of a layout that match no table, and the missing columns.
func (p *planRun) checkLayoutMatches(t definition.Target) {
	for _, pattern := range slices.Sorted(maps.Keys(t.Layout)) {
		l, selected := t.Layout[pattern], definition.Matcher(pattern)
		indexes := slices.DeleteFunc(p.tablesFor(t), func(i int) bool { return !selected(p.out.Tables[i].Table) })
		if len(indexes) == 0 {
			p.add(api.SeverityWarning, t.Name, connectors.Finding{
				Code: connectors.CodeNoMatch, Message: fmt.Sprintf("No copied table matches %q in layout.", pattern),
				Fix: "Check its spelling and case. Patterns are table or schema.table, and * is the only wildcard.",
			})
			continue
		}
		for _, column := range l.OrderBy {
			p.checkLayoutColumn(t, indexes, "order_by", column)
		}
		if l.PartitionBy != "" {
			p.checkLayoutColumn(t, indexes, "partition_by", definition.AroundColumn.ReplaceAllString(l.PartitionBy, ""))
		}
	}
}

// checkLayoutColumn reports the tables that lack a column. It is an error if all of them do, unless
// a step may add the column, or the pipeline already has this layout.
func (p *planRun) checkLayoutColumn(t definition.Target, indexes []int, field, column string) {
	var lacking []string
	for _, i := range indexes {
		if !slices.ContainsFunc(p.surveyed[i].Table.Columns, func(c record.Column) bool { return c.Name == column }) {
			lacking = append(lacking, p.out.Tables[i].Table)
		}
	}
	if len(lacking) == 0 {
		return
	}
	isKept := slices.ContainsFunc(p.Old.Spec.Targets, func(old api.PipelineTarget) bool {
		return definition.NameOf(old) == t.Name && len(definition.ChangedLayouts(old.Layout, t.Layout)) == 0
	})
	severity := api.SeverityWarning
	if len(lacking) == len(indexes) && len(p.Spec.Steps)+len(t.Steps) == 0 && !isKept {
		severity = api.SeverityError
	}
	p.add(severity, t.Name, connectors.Finding{
		Code: connectors.CodeNoMatch, Fix: "Check the column's spelling and case, or name other tables in layout.",
		Message: fmt.Sprintf("%s names the column %q, which the source lacks in %s. It has no effect without that column.",
			field, column, definition.Enumerate(lacking)),
	})
}
