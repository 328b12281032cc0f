package pipeline

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// plannedColumn is a column of the plan's table with that index. An empty name means all columns.
type plannedColumn struct {
	table int
	name  string
}

func (c plannedColumn) covers(other plannedColumn) bool {
	return c.table == other.table && (c.name == "" || c.name == other.name)
}

// columnCopy records that holder contains the values of original.
type columnCopy struct {
	original, holder plannedColumn
	// copiedBy is the label of a join or sum. It is empty if the source extracts the original.
	copiedBy string
}

// missedCopy is a copy whose original the step maskedBy has changed or removed.
type missedCopy struct {
	columnCopy
	maskedBy string
}

// lineage follows the copies of columns through the steps, to find the ones that a mask misses.
type lineage struct {
	copies []columnCopy
	missed []missedCopy
	masked map[plannedColumn]bool
}

// add records a copy. Its holder also gets all values that the original holds.
func (l *lineage) add(c columnCopy) {
	for _, earlier := range l.copies {
		if !l.masked[earlier.holder] && c.original.covers(earlier.holder) {
			l.copies = append(l.copies, columnCopy{earlier.original, c.holder, c.copiedBy})
		}
	}
	for _, m := range l.missed {
		if c.original.covers(m.holder) {
			l.missed = append(l.missed, missedCopy{columnCopy{m.original, c.holder, m.copiedBy}, m.maskedBy})
		}
	}
	delete(l.masked, c.holder)
	l.copies = append(l.copies, c)
}

// mask records that a step changes or removes a column.
func (l *lineage) mask(step string, column plannedColumn) {
	l.missed = slices.DeleteFunc(l.missed, func(m missedCopy) bool { return m.holder == column })
	l.masked[column] = true
	for _, c := range l.copies {
		if !l.masked[c.holder] && c.original.covers(column) {
			l.missed = append(l.missed, missedCopy{columnCopy{column, c.holder, c.copiedBy}, step})
		}
	}
}

// checkMaskedCopies warns of columns that bring a target the values which a mapping masks in
// another column. rows are the tables' sample rows behind all steps of the target.
func (p *planner) checkMaskedCopies(t target, rows [][]mapping.Column) {
	l := lineage{copies: p.extractedColumns(), masked: map[plannedColumn]bool{}}
	for _, step := range append(stepsOf(anySource, "", p.spec.Steps), stepsOf(anySource, t.Name, t.Steps)...) {
		for _, c := range append(p.joinedColumns(step), p.groupedColumns(step)...) {
			l.add(c)
		}
		for _, column := range p.maskedBy(step, l.copies) {
			l.mask(step.Label, column)
		}
	}
	for _, m := range l.missed {
		row := rows[m.holder.table]
		arrives := row == nil || hasColumn(row, m.holder.name)
		if arrives && slices.Contains(p.tablesFor(t), m.holder.table) {
			p.warnOfMissedCopy(m)
		}
	}
}

func (p *planner) warnOfMissedCopy(m missedCopy) {
	name := func(c plannedColumn) string { return p.out.Tables[c.table].Table + "." + c.name }
	finding := connectors.Finding{
		Code: connectors.CodeUnmaskedCopy,
		Message: fmt.Sprintf("The step changes or removes %s, but %s still has the original values.",
			name(m.original), name(m.holder)),
		Fix: fmt.Sprintf("If they must not reach the targets, also remove that column: row.without(%q).", m.holder.name),
	}
	if m.copiedBy != "" {
		finding.Fix = "If they must not reach the targets, move the step before " + m.copiedBy + ", which copies them."
	}
	isRepeated := slices.ContainsFunc(p.out.Problems, func(other api.PipelineProblem) bool {
		return other.Part == m.maskedBy && other.Message == finding.Message
	})
	if !isRepeated {
		p.add(api.SeverityWarning, m.maskedBy, finding)
	}
}

// maskedBy returns the existing columns that a step's mapping changes or removes by name.
func (p *planner) maskedBy(step Step, copies []columnCopy) (columns []plannedColumn) {
	if len(copies) == 0 {
		return nil
	}
	names, _ := exprcolumns.Analyze(step.Mapping).Changed()
	selected := matcher(step.Tables...)
	for i, t := range p.out.Tables {
		if len(step.Tables) > 0 && !selected(t.Table) {
			continue
		}
		row := sampleRow(p.surveyed[i].Table)
		for _, name := range names {
			column := plannedColumn{i, name}
			isCopied := func(c columnCopy) bool { return c.holder == column || c.original == column }
			if p.surveyed[i].Unsampled || hasColumn(row, name) || slices.ContainsFunc(copies, isCopied) {
				columns = append(columns, column)
			}
		}
	}
	return columns
}

// extractedColumns returns the columns that sources of records take from other columns.
func (p *planner) extractedColumns() (copies []columnCopy) {
	for _, s := range p.sources {
		for _, name := range slices.Sorted(maps.Keys(s.Columns)) {
			for _, holder := range tabular.ColumnsContaining(name, s.Columns) {
				for i, t := range p.out.Tables {
					if t.Source == s.Name {
						copies = append(copies, columnCopy{original: plannedColumn{i, name}, holder: plannedColumn{i, holder}})
					}
				}
			}
		}
	}
	return copies
}

// joinedColumns returns the columns that a join copies into its root table.
func (p *planner) joinedColumns(step Step) (copies []columnCopy) {
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		prefix, isPart := strings.CutSuffix(key, ".on")
		part, isJoin := strings.CutPrefix(prefix, "join.")
		if !isPart || !isJoin {
			continue
		}
		columns := splitList(step.Keys[prefix+".columns"])
		if len(columns) == 0 {
			columns = []string{""}
		}
		for _, column := range columns {
			holder := part + "_" + column
			if as := step.Keys[prefix+".as"]; as == "object" || as == "list" {
				holder = part
			}
			copies = append(copies, p.copiesBy(step, step.Keys[prefix+".table"], column, step.Keys[keyJoinTable], holder)...)
		}
	}
	return copies
}

// groupedColumns returns the columns that a sum copies into its table.
func (p *planner) groupedColumns(step Step) (copies []columnCopy) {
	for _, column := range splitList(step.Keys["aggregate.by"]) {
		for _, holder := range []string{column, "group_key"} {
			copies = append(copies, p.copiesBy(step, step.Keys[keySumTable], column, step.sumTable(), holder)...)
		}
	}
	return copies
}

// copiesBy resolves the names of two tables within each source.
func (p *planner) copiesBy(step Step, fromTable, original, toTable, holder string) (copies []columnCopy) {
	for _, from := range p.tablesNamed(fromTable) {
		for _, to := range p.tablesNamed(toTable) {
			if p.out.Tables[from].Source == p.out.Tables[to].Source {
				copies = append(copies, columnCopy{plannedColumn{from, original}, plannedColumn{to, holder}, step.Label})
			}
		}
	}
	return copies
}
