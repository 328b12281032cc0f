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

// subsetsOf returns a use for each filter among the steps of a sink.
func subsetsOf(sink string, steps []Step) (uses []tabular.Use) {
	subset, isSummed := tabular.Subset{Sink: sink}, false
	for _, step := range steps {
		text, tables := step.Keys[keyMapping], anyOf(step.Tables...)
		m, err := mapping.Compile(text, sampleCostMax)
		if err != nil { // the step is no mapping
			subset.Estimated, isSummed = true, isSummed || step.Keys[keySumTable] != ""
			continue
		}
		if isSummed { // the step may name the table of the sums, which the source does not know
			tables = ""
		}
		isRepeatable := m.OnRows() && mapping.IsDeterministic(text) && !strings.Contains(text, "${")
		subset.Estimated = subset.Estimated || !isRepeatable
		// The value of a placeholder could break the JSON around it.
		repeated := tabular.Mapping{Tables: tables, Text: strings.ReplaceAll(text, "${", "{")}
		subset.Mappings = append(slices.Clip(subset.Mappings), repeated)
		if mayDropRows(m, text) {
			uses = append(uses, tabular.Use{Tables: tables, Subset: new(subset)})
		}
	}
	return uses
}

// droppingResult matches a word that drops a row, and an expression that is only a column.
var droppingResult = regexp.MustCompile(`\b(drop|null|false)\b|^\s*row(\.\w+|\[[^\]]*\])+\s*$`)

func mayDropRows(m *mapping.Mapping, text string) bool {
	_, onlyEdits := mapping.ChangedColumns(text)
	return m.IsFilter() || !onlyEdits && droppingResult.MatchString(text)
}
