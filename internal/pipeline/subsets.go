package pipeline

import (
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/tabular"
)

// subsetUses describes the filters of all copies to a source of complete deliveries. Targets of events
// and files lose nothing by a delete.
func (d *definition) subsetUses(members []Member) (uses []tabular.Use) {
	p := &Pipeline{Members: members}
	for _, t := range d.targets {
		if can := t.endpoint.Target; !can.Events && !can.Log {
			steps := slices.Concat(stepsOf(anySource, "", d.spec.Steps), t.allSteps(anySource))
			uses = append(uses, subsetsOf(p.End(t.Name).Name, steps)...)
		}
	}
	return uses
}

// subsetsOf returns a use for each step of a sink that may leave fewer rows than it gets.
func subsetsOf(sink string, steps []Step) (uses []tabular.Use) {
	hasFunction := slices.ContainsFunc(steps, func(s Step) bool { return runsFunction(s.Keys) })
	hidesReloads := slices.ContainsFunc(steps, func(s Step) bool { return runsFunction(s.Keys) && keepsState(s.Keys) })
	subset, isSummed := tabular.Subset{Sink: sink}, false
	for _, step := range steps {
		text, tables := step.Keys[keyMapping], anyOf(step.Tables...)
		if isSummed { // the step may name the table of the sums, which the source does not know
			tables = ""
		}
		add := func(judge tabular.Judge) {
			subset.Judge = judge
			if hidesReloads {
				subset.Judge = tabular.JudgeBySink
			}
			uses = append(uses, tabular.Use{Tables: tables, Subset: new(subset)})
		}
		m, err := mapping.Compile(text, sampleCostMax)
		isRepeatable := err == nil && m.OnRows() && mapping.IsDeterministic(text) && !strings.Contains(text, "${")
		subset.Estimated = subset.Estimated || !isRepeatable
		switch {
		case step.Keys[keySumTable] != "" && hasFunction: // a reload would call the function
			add(tabular.JudgeBySink)
		case step.Keys[keySumTable] != "":
			add(tabular.JudgeBySource)
		case dropsUnmatchedRows(step):
			add(tabular.JudgeByReload)
		case !isRepeatable && step.Keys[keyJoinTable] == "":
			add(tabular.JudgeBySink)
		}
		isSummed = isSummed || step.Keys[keySumTable] != ""
		if err != nil { // the step is no mapping
			continue
		}
		// The value of a placeholder could break the JSON around it.
		repeated := tabular.Mapping{Tables: tables, Text: strings.ReplaceAll(text, "${", "{")}
		subset.Mappings = append(slices.Clip(subset.Mappings), repeated)
		if mayDropRows(m, text) {
			add(tabular.JudgeBySource)
		}
	}
	return uses
}

// dropsUnmatchedRows reports whether a step is an inner join.
func dropsUnmatchedRows(step Step) bool {
	for key, value := range step.Keys {
		if strings.HasPrefix(key, "join.") && strings.HasSuffix(key, ".missing") && value == "drop" {
			return true
		}
	}
	return false
}

// droppingResult matches a word that drops a row, and an expression that is only a column.
var droppingResult = regexp.MustCompile(`\b(drop|null|false)\b|^\s*row(\.\w+|\[[^\]]*\])+\s*$`)

func mayDropRows(m *mapping.Mapping, text string) bool {
	_, onlyEdits := mapping.ChangedColumns(text)
	return m.IsFilter() || !onlyEdits && droppingResult.MatchString(text)
}
