package expansion

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// WithOldRows returns members whose steps have transform.old.rows, and whether any has lacked it.
func WithOldRows(d *definition.Definition, members []stored.Member) (_ []stored.Member, changed bool) {
	members = slices.Clone(members)
	for _, step := range definition.EveryStep(d.Spec) {
		tables := d.OldRowTables(step)
		for i, m := range members {
			if key := oldRowsKey(d, m, step); key != "" && tables != "" && m.Config[key] == "" {
				members[i].Config = maps.Clone(m.Config)
				members[i].Config[key], changed = tables, true
			}
		}
	}
	return members, changed
}

// oldRowsKey returns the name of transform.old.rows in a member, or "" if it does not run the step.
func oldRowsKey(d *definition.Definition, m stored.Member, step definition.Step) string {
	stage := definition.TransformsKey + "." + step.Alias + "."
	switch isShared := step.Owner == "" && slices.Contains(d.SourceNames(), m.Part); {
	case !isShared && m.Part != step.Owner:
	case m.Config[stage+"type"] != "":
		return stage + "old.rows"
	case m.Role == api.RoleStep && m.StepAlias() == step.Alias:
		return transform.OldRows
	}
	return ""
}
