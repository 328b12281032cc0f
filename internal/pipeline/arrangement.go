package pipeline

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
)

// This file handles a target's layout: the sort order and the partitions of its tables.

type layouts = map[string]api.TableLayout

func orderOf(l api.TableLayout) string     { return strings.Join(l.OrderBy, ", ") }
func partitionOf(l api.TableLayout) string { return l.PartitionBy }

// encodeLayouts returns TargetRequest.OrderBy or PartitionBy.
func encodeLayouts(all layouts, setting func(api.TableLayout) string) string {
	var lines []string
	for _, pattern := range slices.SortedFunc(maps.Keys(all), bySpecificity) {
		if value := setting(all[pattern]); value != "" {
			lines = append(lines, expression(pattern)+" => "+value)
		}
	}
	return strings.Join(lines, "\n")
}

func checkColumn(path, name string) error {
	if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, ",") {
		return invalid(path, "write one column in each entry, as in [country, created_at]")
	}
	return checkText(path, name)
}

// checkLayouts checks the form of a target's layout. The sink's config key checks the functions.
func checkLayouts(path string, all layouts) error {
	for _, pattern := range slices.Sorted(maps.Keys(all)) {
		path, l := path+"."+pattern, all[pattern]
		if len(l.OrderBy) == 0 && l.PartitionBy == "" {
			return invalid(path, "the entry needs order_by or partition_by")
		}
		if err := cmp.Or(checkPattern(path, pattern), each(path+".order_by", l.OrderBy, checkColumn),
			checkText(path+".partition_by", l.PartitionBy)); err != nil {
			return err
		}
	}
	return checkCount(path, len(all), 0, routesMax)
}

// aroundColumn matches the parts of a partition that are not its column.
var aroundColumn = regexp.MustCompile(`^.*[(,]\s*|\s*\)\s*$`)

// checkLayoutMatches reports the entries of a layout that match no table, and the missing columns.
func (p *planner) checkLayoutMatches(t target) {
	for _, pattern := range slices.Sorted(maps.Keys(t.Layout)) {
		l, selected := t.Layout[pattern], matcher(pattern)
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
			p.checkLayoutColumn(t, indexes, "partition_by", aroundColumn.ReplaceAllString(l.PartitionBy, ""))
		}
	}
}

// checkLayoutColumn reports the tables that lack a column. It is an error if all of them do, unless
// a step may add the column, or the pipeline already has this layout.
func (p *planner) checkLayoutColumn(t target, indexes []int, field, column string) {
	var lacking []string
	for _, i := range indexes {
		if !slices.ContainsFunc(p.surveyed[i].Table.Columns, func(c record.Column) bool { return c.Name == column }) {
			lacking = append(lacking, p.out.Tables[i].Table)
		}
	}
	if len(lacking) == 0 {
		return
	}
	isKept := slices.ContainsFunc(p.old.Spec.Targets, func(old api.PipelineTarget) bool {
		return nameOf(old) == t.Name && len(changedLayouts(old.Layout, t.Layout)) == 0
	})
	severity := api.SeverityWarning
	if len(lacking) == len(indexes) && len(p.spec.Steps)+len(t.Steps) == 0 && !isKept {
		severity = api.SeverityError
	}
	p.add(severity, t.Name, connectors.Finding{
		Code: connectors.CodeNoMatch, Fix: "Check the column's spelling and case, or name other tables in layout.",
		Message: fmt.Sprintf("%s names the column %q, which the source lacks in %s. It has no effect without that column.",
			field, column, enumerate(lacking)),
	})
}

// changedLayouts returns the patterns whose entries differ.
func changedLayouts(before, after layouts) []string {
	return changedKeys(before, after, func(a, b api.TableLayout) bool {
		return a.PartitionBy == b.PartitionBy && slices.Equal(a.OrderBy, b.OrderBy)
	})
}

func changedKeys[V any](before, after map[string]V, equal func(a, b V) bool) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return equal(before[key], after[key]) })
}

// changedChoices returns the patterns of the tables that a change of types or layout affects.
// A type of the source can be in any table.
func changedChoices(before, after target) []string {
	changed := map[string]string{}
	for _, key := range changedKeys(before.Types, after.Types, func(a, b string) bool { return a == b }) {
		changed[key] = ""
	}
	patterns := changedLayouts(before.Layout, after.Layout)
	for _, r := range typeRules(changed) {
		patterns = append(patterns, r.tables)
	}
	return patterns
}

// keepChoicesOf gives the targets their earlier types and layout, if they convert single tables
// when these are loaded. Such a target keeps its connectors.
func (d *definition) keepChoicesOf(before *definition) {
	for _, old := range before.targets {
		if at := slices.Index(d.targetNames(), old.Name); at >= 0 && d.targets[at].endpoint.Target.Layouts {
			d.targets[at].Types, d.targets[at].Layout = old.Types, old.Layout
		}
	}
}
