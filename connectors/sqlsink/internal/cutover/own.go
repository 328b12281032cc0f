package cutover

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// Within one engine, a target for an application gets the source's own schema: the statements of
// pg_dump, or of SHOW CREATE. All other targets get a translation.

// chosenType returns the type that the sink's config chooses for a column, or "".
func (c Cutover) chosenType(t CopiedTable, column string) (typ string, byUser bool) {
	at := slices.IndexFunc(t.Table.Columns, func(c record.Column) bool { return c.Name == column })
	if at < 0 || c.ChosenType == nil {
		return "", false
	}
	return c.ChosenType(t, &t.Table.Columns[at])
}

func (c Cutover) isOverridden(t CopiedTable, column string) bool {
	_, byUser := c.chosenType(t, column)
	return byUser
}

func (c Cutover) wantsOwnSchema() bool {
	defines := c.Application && !c.Installed
	return defines && c.Source.Postgres == c.Target.Postgres && len(c.Tables) > 0
}

// whyNotVerbatim returns why the source's statements do not suit the copies, or "".
func (c Cutover) whyNotVerbatim(home string) string {
	for _, t := range c.Tables {
		name, moved := t.Table.Database+"."+t.Table.Name, t.Table.Database != c.Tables[0].Table.Database
		if c.Target.Postgres {
			moved = t.Schema != t.Table.Database && (t.Schema != "" || home != t.Table.Database)
		}
		switch {
		case t.Reshaped != "":
			return t.Reshaped
		case moved || t.Name != t.Table.Name:
			return "table " + name + " has another name or schema in the target"
		case slices.ContainsFunc(t.Table.Columns, func(col record.Column) bool { return c.isOverridden(t, col.Name) }):
			return "the setting types changes table " + name
		}
	}
	return ""
}

// whyTranslated returns why a target that wants its own schema cannot get it, or "".
func (c Cutover) whyTranslated(ctx context.Context, home string) (string, error) {
	if why := c.whyNotVerbatim(home); why != "" {
		return why, nil
	}
	if c.Target.Postgres {
		return c.whyNoPgDump(ctx)
	}
	if same, err := c.hasOneEngine(ctx); same || err != nil {
		return "", err
	}
	return "MySQL and MariaDB declare their tables differently", nil
}

// lastKinds are the objects of an own schema that the target gets only when the sink has ended.
var lastKinds = []string{"trigger", "rule", "event", "event trigger", "inheritance", "row security"}

// recommendPurpose names the setting that would have moved some of the remaining differences.
func (r *cutoverRun) recommendPurpose() {
	helps := func(o SchemaObject) bool {
		return o.Reason != "" && !o.Note && !o.Failed && (r.sameDialect() || o.Kind == "type" && r.Target.Postgres)
	}
	if r.ChosenType != nil && !r.Application && slices.ContainsFunc(r.report.objects, helps) {
		r.report.remark(SchemaObject{Kind: "purpose", Name: "application"},
			"a pipeline with --for application moves more of the source's types and objects")
	}
}
