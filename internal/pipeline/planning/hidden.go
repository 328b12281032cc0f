package planning

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
)

// A misspelled name in a list of columns to hide lets the intended values through. This file has
// the one check of all such lists, and the lists of mappings. hiddenkeys.go has the others.

// hidingList is a list of columns to hide, with the names that it could mean.
type hidingList struct {
	// part is the source, step or target. subject begins a sentence, and the name follows it.
	part, subject string
	names         []string
	// stored has the names that the edit has not added. Their columns may have been dropped since.
	stored []string

	existing []string
	// matcher returns the test of existing names for one of the list. nil compares them exactly.
	matcher func(name string) func(existing string) bool
	// unlisted says why further names may exist. It is empty if existing is complete.
	unlisted string
	// absence replaces the usual clause on a missing name, and advice the usual fix.
	absence, advice string
	// mayComeLater allows a name that resembles no column. As in Kafka Connect and Debezium, a config
	// key may hide a column before it is added.
	mayComeLater bool
}

func matchesFold(name string) func(string) bool {
	return func(existing string) bool { return strings.EqualFold(name, existing) }
}

// checkHiding refuses a new name that matches nothing. It only warns if it cannot know all names,
// or if the stored pipeline has the name too.
func (p *planRun) checkHiding(l hidingList) {
	for _, name := range l.names {
		matches := func(existing string) bool { return existing == name }
		if l.matcher != nil {
			matches = l.matcher(name)
		}
		isStored := slices.Contains(l.stored, name) && !p.HasOtherSources()
		if slices.ContainsFunc(l.existing, matches) || isStored && l.unlisted != "" {
			continue
		}
		severity := api.SeverityWarning
		f := connectors.Finding{
			Code: connectors.CodeNoMatch, Fix: cmp.Or(l.advice, "Correct or remove the name."),
			Message: fmt.Sprintf("%s %s, but %s.", l.subject, name, cmp.Or(l.absence, "no table has such a column")),
		}
		switch {
		case l.unlisted != "":
			f.Message = fmt.Sprintf("%s %s, which the plan cannot check: %s.", l.subject, name, l.unlisted)
			f.Fix = "Check the spelling in a delivered change. A misspelled name hides nothing."
		case isStored:
			f.Fix = "If the column was renamed, hide its new name. If it was dropped, remove the name."
		case l.mayComeLater && !resemblesColumn(name, l.existing):
			f.Fix = "If the column will be added later, keep the name. A misspelled name hides nothing."
		case len(l.existing) > 0 || len(p.out.Tables) > 0: // otherwise the tables may not exist yet
			severity = api.SeverityError
		}
		f.Message += suggestName(name, l.existing)
		p.add(severity, l.part, f)
	}
}

// resemblesColumn reports whether a name is close to an existing one, with or without its table.
func resemblesColumn(name string, existing []string) bool {
	withoutTable := func(name string) string { return name[strings.LastIndexAny(name, ".:")+1:] }
	columns := make([]string, len(existing))
	for i, column := range existing {
		columns[i] = withoutTable(column)
	}
	return suggestName(name, existing) != "" || configdef.Nearest(withoutTable(name), columns) != ""
}

// suggestName returns a sentence that names a similar column, or "".
func suggestName(name string, existing []string) string {
	if near := configdef.Nearest(strings.ReplaceAll(name, `\.`, "."), existing); near != "" && near != name {
		return fmt.Sprintf(" Did you mean %s?", near)
	}
	return ""
}

// hidingCheck checks the names in the lists of columns to hide of a source, step or target.
type hidingCheck struct {
	*planRun
	// rows has the columns that this part gets from each table, or nil if they are unknown.
	rows [][]mapping.Column
}

// columnsIn returns the columns of some tables' rows. For a nil row, it takes the source's columns,
// and says why there may be more.
func (p hidingCheck) columnsIn(tables []int) (names []string, unlisted string) {
	for _, i := range tables {
		row := p.rows[i]
		if row == nil {
			row, unlisted = sampleRow(p.surveyed[i].Table), "the columns behind the earlier steps are unknown"
		}
		if p.surveyed[i].Unsampled {
			unlisted = "the source has no record yet"
		}
		for _, c := range row {
			names = append(names, c.Name)
		}
	}
	return names, unlisted
}

// checkMappingNames checks the columns that a step changes, removes or renames. The rows are its input.
// checked are the names that the caller checks in each table.
func (p hidingCheck) checkMappingNames(step definition.Step, checked []string) {
	usage, tables := exprcolumns.Analyze(step.Mapping), p.tablesThrough(step)
	if len(usage.Overwritten) == 0 || len(tables) == 0 { // checkPatterns reports such a step
		return
	}
	l := hidingList{part: step.Label, subject: "The step masks"}
	l.existing, l.unlisted = p.columnsIn(tables)
	if len(p.Next.RecordSources()) > 0 {
		l.advice = "Correct the name. If only some records have the field, declare it under the source's columns."
	}
	var optional []string
	former := p.formerMasks()
	for _, name := range usage.Overwritten {
		switch {
		case slices.Contains(former, name), slices.Contains(checked, name) && l.unlisted == "":
			continue
		case slices.Contains(usage.Unguarded, name):
			l.names = append(l.names, name)
		case !slices.Contains(usage.Set, name):
			optional = append(optional, name)
		}
		if p.isDroppedColumn(step, name) {
			l.stored = append(l.stored, name)
		}
	}
	p.checkHiding(l)
	l.names, l.unlisted = optional, "no table has such a column now, but the mapping allows for that"
	p.checkHiding(l)
}

// isDroppedColumn reports whether a column that a step misses has left the source, and not through
// this edit. The stored pipeline then names it for the same tables, and has no step that makes it.
func (p hidingCheck) isDroppedColumn(step definition.Step, name string) (isDropped bool) {
	if p.HasOtherSources() {
		return false
	}
	if p.Next.ID == p.Old.ID && !p.ChangesSteps() {
		return true
	}
	for _, old := range p.Old.Route("", step.Owner) {
		usage := exprcolumns.Analyze(old.Mapping)
		names := slices.Contains(usage.Overwritten, name) || slices.Contains(usage.Read, name)
		if names && slices.Equal(old.Tables, step.Tables) {
			isDropped = true
			break
		}
		isKept := slices.ContainsFunc(definition.EveryStep(p.Spec), func(s definition.Step) bool {
			return revision.SameEffect(old, s)
		})
		if slices.Contains(usage.Set, name) || usage.BuildsRow && !isKept {
			return false
		}
	}
	tables := p.tablesThrough(step)
	lacking := slices.DeleteFunc(slices.Clone(tables), func(i int) bool {
		return hasColumn(sampleRow(p.surveyed[i].Table), name)
	})
	// A step with tables needs the column in each, and another step in any.
	return isDropped && (len(lacking) == len(tables) || len(step.Tables) > 0 && len(lacking) > 0)
}

// patternSeverity returns the severity of a step's pattern that matches no table. A table that the
// stored pipeline names may have been dropped since.
func (p *planRun) patternSeverity(step definition.Step, pattern string) string {
	hasPattern := func(old definition.Step) bool { return slices.Contains(old.Tables, pattern) }
	if slices.ContainsFunc(p.Old.Route("", step.Owner), hasPattern) && !p.HasOtherSources() {
		return api.SeverityWarning
	}
	return p.stepSeverity()
}
