package pipeline

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/exprcolumns"
)

// A plan sees only a sample of a source's records. Other records can have a field that the sample
// lacks, for example under its name before a rename. So the plan accepts the mask of such a field if
// the running pipeline has it, and warns if an edit removes it.

// formerMasks returns the columns that the running pipeline masks, if it has a source of records.
func (p *planner) formerMasks() (names []string) {
	if len(p.old.recordSources()) == 0 {
		return nil
	}
	for _, step := range everyStep(p.old.Spec) {
		if m, err := mapping.Compile(step.Mapping, sampleCostMax); err == nil {
			names = append(names, m.Usage().Masked...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkRemovedMasks warns of each mask that an edit removes while the sample lacks its column.
func (p *planner) checkRemovedMasks() {
	for _, name := range p.formerMasks() {
		names := func(step Step) bool { return slices.Contains(exprcolumns.Analyze(step.Mapping).Mentions, name) }
		has := func(t connectors.SurveyedTable) bool { return hasColumn(sampleRow(t.Table), name) }
		if slices.ContainsFunc(everyStep(p.spec), names) || slices.ContainsFunc(p.surveyed, has) {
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
