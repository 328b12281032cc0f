package planning

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// ProtectedColumns returns the columns of a schema.table that protect names.
func ProtectedColumns(spec api.PipelineSpec, table string) (columns []contracts.Watch) {
	for _, entry := range spec.Protect {
		if p := definition.ParseProtected(entry); definition.Matcher(p.Tables)(table) {
			columns = append(columns, contracts.Watch{Column: p.Column, Path: p.Path})
		}
	}
	return columns
}

// checkProtection reports the entries that match nothing, or that no step inside the source masks.
func (p *planRun) checkProtection() {
	for _, entry := range p.Spec.Protect {
		p.checkProtectedColumn(entry)
	}
	for _, m := range p.Next.With(api.RoleSource) {
		keepsInput := m.Config[config.DeadTopic] != "" || strings.EqualFold(m.Config[config.ErrorsTolerance], "all")
		if keepsInput && len(p.Spec.Protect) > 0 {
			p.add(api.SeverityError, m.Part, connectors.Finding{
				Code: connectors.CodeUnmaskedInKafka,
			}.WithMessage("With %s, the source would report failed rows with their protected values.",
				configdef.Ref("errors.tolerance")).
				WithFix("Remove %s and the dead letter queue from its config, and give steps on_error: suspend-row.",
					configdef.Ref("errors.tolerance")))
		}
	}
}

func (p *planRun) checkProtectedColumn(entry string) {
	own := definition.ParseProtected(entry)
	name := own.Tables + "." + own.Column
	l := hidingList{part: "pipeline", subject: "protect names", names: []string{name}}
	if slices.Contains(p.Old.Spec.Protect, entry) {
		l.stored = l.names
	}
	var unmasked []string
	for i, t := range p.out.Tables {
		if p.surveyed[i].Unsampled {
			l.unlisted = "the source has no record yet"
		}
		for _, c := range p.surveyed[i].Table.Columns {
			l.existing = append(l.existing, p.surveyed[i].Table.Name+"."+c.Name)
			if c.Name != own.Column || !definition.Matcher(own.Tables)(t.Table) {
				continue
			}
			l.existing = append(l.existing, name)
			if !p.mayMaskInSource(t, c.Name) {
				unmasked = append(unmasked, t.Table)
			}
		}
	}
	p.checkHiding(l)
	if len(unmasked) == 0 {
		return
	}
	p.add(api.SeverityError, "pipeline", connectors.Finding{
		Code: connectors.CodeUnmaskedInKafka,
		Message: fmt.Sprintf("protect names %s, but no step inside the source masks it in %s.",
			entry, definition.Enumerate(unmasked)),
		Fix: fmt.Sprintf(`Mask it in the pipeline's first steps, before any join, sum or second function: `+
			`{mapping: 'row.change(%q, "***")', tables: [%s]}`, own.Column, own.Tables),
	})
}

// mayMaskInSource reports whether a step inside a table's source may change or remove a column.
func (p *planRun) mayMaskInSource(t api.PlannedTable, column string) bool {
	source := p.Next.End(t.Source)
	return slices.ContainsFunc(p.Next.Route(t.Source, ""), func(step definition.Step) bool {
		if source.Config[definition.TransformsKey+"."+step.Alias+".type"] == "" || !step.Applies(t.Table) {
			return false
		}
		needs, isMapping := step.MappingNeeds()
		return !isMapping || needs.Projects || needs.ReadsAll || slices.Contains(needs.Masks, column) ||
			slices.Contains(needs.Names, column) && needs.Hides
	})
}
