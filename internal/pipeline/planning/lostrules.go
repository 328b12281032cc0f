package planning

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/value"
)

// Only Canal JSON carries collations and the source's time zone. Behind another format, a step would
// compare bytes and count days in UTC, so the plan refuses the expressions that need these rules.

const lostRulesFix = "Remove value.converter from the source's config, and give a target of events its own format. " +
	"Or correct the expression."

// losesRules reports whether the steps get a table of a SQL source without its rules.
func (p *planRun) losesRules(table int) bool {
	return p.surveyed[table].Table.Dialect != "" && !p.sourceOf(table).WritesCanal()
}

// checkLostRules reports an expression that fails only if the rules are unknown. Other failures do not
// count, because the format may change the columns' types.
func (c typePlanner) checkLostRules(part string, isNew bool, tables []int, find func(*value.Table) []mapping.Mismatch) {
	p := c.plan
	for _, i := range tables {
		if c.rows[i] == nil || !p.losesRules(i) {
			continue
		}
		types := p.typesOf(i, c.rows[i])
		anyway := find(types.WithoutRules())
		for _, m := range find(types.WithUnknownRules()) {
			if slices.Contains(anyway, m) {
				continue
			}
			severity := api.SeverityWarning
			if isNew {
				severity = api.SeverityError
			}
			p.add(severity, part, connectors.Finding{
				Code: connectors.CodeStepFails, Fix: lostRulesFix,
				Message: fmt.Sprintf("The source's format has no collations and no time zone, so the expression does "+
					"not fit %s: %s.", p.out.Tables[i].Table, m.Cause),
			})
		}
	}
}
