package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// checkUnmaskable says which earlier records a target can still get with the former values.
func (p *planRun) checkUnmaskable() {
	for _, sink := range p.Next.With(api.RoleTarget) {
		if slices.Contains(p.Switched, p.Old.Member(sink.Name).Part) {
			continue
		}
		if revision.MovesMask(p.Old, p.Next, sink) {
			p.add(api.SeverityWarning, sink.Part, connectors.Finding{
				Code: connectors.CodeChangesMissed,
				Message: "This edit may move a mask to a later step. A running target first gets the changes that are " +
					"in Kafka. In any that still wait then, the mask's columns become NULL, or it would run twice.",
				Fix: "To keep these values, let " + shell.Command("millrace pipeline wait", p.Spec.Name) +
					" succeed before this edit.",
			})
		}
		causes := revision.UnmaskableFor(p.Old, p.Next, sink)
		if len(causes) == 0 {
			continue
		}
		p.add(api.SeverityWarning, sink.Part, connectors.Finding{
			Code: connectors.CodeChangesMissed,
			Message: fmt.Sprintf("Millrace cannot apply %s to the changes that are already in Kafka. A running target "+
				"gets them before the edit takes effect. If it is paused, down or over %v behind, or has suspended "+
				"tables or rows, it gets their changes afterwards, with the values that the former definition has let pass.",
				definition.Enumerate(causes), revision.HandOverTime),
			Fix: "Add the columns that must stay hidden to protect, in this edit. They then become NULL in these changes.",
		})
	}
}

// A plan sees only a sample of a source's records. Other records can have a field that the sample
// lacks, for example under its name before a rename. So the plan accepts the mask of such a field if
// the running pipeline has it, and warns if an edit removes it.

// formerMasks returns the columns that the running pipeline masks, if it has a source of records.
func (p *planRun) formerMasks() (names []string) {
	if len(p.Old.RecordSources()) == 0 {
		return nil
	}
	for _, step := range definition.EveryStep(p.Old.Spec) {
		if m, err := mapping.Compile(step.Mapping, definition.SampleCostMax); err == nil {
			names = append(names, m.Usage().Masked...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkRemovedMasks warns of each mask that an edit removes while the sample lacks its column.
func (p *planRun) checkRemovedMasks() {
	for _, name := range p.formerMasks() {
		names := func(step definition.Step) bool {
			return slices.Contains(exprcolumns.Analyze(step.Mapping).Mentions, name)
		}
		has := func(t connectors.SurveyedTable) bool { return hasColumn(sampleRow(t.Table), name) }
		if slices.ContainsFunc(definition.EveryStep(p.Spec), names) || slices.ContainsFunc(p.surveyed, has) {
			continue
		}
		p.add(api.SeverityWarning, "steps", connectors.Finding{
			Code: connectors.CodeMaskRemoved,
			Message: fmt.Sprintf("No mapping masks %s any more. The sampled records lack this field, but other records "+
				"that have it would reach the targets unmasked.", name),
			Fix: fmt.Sprintf("If the field was renamed, mask both names, and declare %s under the source's columns.", name),
		})
	}
}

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

// maskCopyCheck finds the columns to which a source, a join or a sum copies values before their mask.
type maskCopyCheck struct {
	*planRun
	// rows has the columns of each table behind a target's steps, or nil if they are unknown.
	rows [][]mapping.Column
}

// checkMaskedCopies warns of columns that bring a target the values which a mapping masks in
// another column.
func (p maskCopyCheck) checkMaskedCopies(t definition.Target) {
	l := lineage{copies: p.extractedColumns(), masked: map[plannedColumn]bool{}}
	for _, step := range append(definition.StepsOf(definition.AnySource, "", p.Spec.Steps),
		definition.StepsOf(definition.AnySource, t.Name, t.Steps)...) {
		for _, c := range append(p.joinedColumns(step), p.groupedColumns(step)...) {
			l.add(c)
		}
		for _, column := range p.maskedBy(step, l.copies) {
			l.mask(step.Label, column)
		}
	}
	for _, m := range l.missed {
		row := p.rows[m.holder.table]
		arrives := row == nil || hasColumn(row, m.holder.name)
		if arrives && slices.Contains(p.tablesFor(t), m.holder.table) {
			p.warnOfMissedCopy(m)
		}
	}
}

func (p maskCopyCheck) warnOfMissedCopy(m missedCopy) {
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
func (p maskCopyCheck) maskedBy(step definition.Step, copies []columnCopy) (columns []plannedColumn) {
	if len(copies) == 0 {
		return nil
	}
	names, _ := exprcolumns.Analyze(step.Mapping).Changed()
	selected := definition.Matcher(step.Tables...)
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
func (p maskCopyCheck) extractedColumns() (copies []columnCopy) {
	for _, s := range p.Sources {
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
func (p maskCopyCheck) joinedColumns(step definition.Step) (copies []columnCopy) {
	for _, key := range slices.Sorted(maps.Keys(step.Keys)) {
		prefix, isPart := strings.CutSuffix(key, ".on")
		part, isJoin := strings.CutPrefix(prefix, "join.")
		if !isPart || !isJoin {
			continue
		}
		columns := definition.SplitList(step.Keys[prefix+".columns"])
		if len(columns) == 0 {
			columns = []string{""}
		}
		for _, column := range columns {
			holder := part + "_" + column
			if as := step.Keys[prefix+".as"]; as == "object" || as == "list" {
				holder = part
			}
			copies = append(copies, p.copiesBy(step, step.Keys[prefix+".table"], column, step.Keys[definition.KeyJoinTable],
				holder)...)
		}
	}
	return copies
}

// groupedColumns returns the columns that a sum copies into its table.
func (p maskCopyCheck) groupedColumns(step definition.Step) (copies []columnCopy) {
	for _, column := range definition.SplitList(step.Keys["aggregate.by"]) {
		for _, holder := range []string{column, "group_key"} {
			copies = append(copies, p.copiesBy(step, step.Keys[definition.KeySumTable], column, step.SumTable(), holder)...)
		}
	}
	return copies
}

// copiesBy resolves the names of two tables within each source.
func (p maskCopyCheck) copiesBy(
	step definition.Step, fromTable, original, toTable, holder string,
) (copies []columnCopy) {
	for _, from := range p.tablesNamed(fromTable) {
		for _, to := range p.tablesNamed(toTable) {
			if p.out.Tables[from].Source == p.out.Tables[to].Source {
				copies = append(copies, columnCopy{plannedColumn{from, original}, plannedColumn{to, holder}, step.Label})
			}
		}
	}
	return copies
}
