package expansion

import (
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// addOldRows sets transform.old.rows for each step whose old rows a later reader needs.
func (x *expansion) addOldRows() {
	for _, step := range definition.EveryStep(x.Spec) {
		tables := x.OldRowTables(step)
		for _, m := range x.members {
			if key := oldRowsKey(&x.Definition, m, step); key != "" && tables != "" && m.Config[key] == "" {
				m.Config[key] = tables
			}
		}
	}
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
