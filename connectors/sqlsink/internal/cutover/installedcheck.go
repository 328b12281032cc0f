package cutover

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// migrationColumns has the columns in which frameworks record the version of a schema, by table.
var migrationColumns = map[string]string{
	"alembic_version": "version_num", "django_migrations": "app, name", "schema_migrations": "version",
}

// pgObstacles returns the kind, the message and the fix for each obstacle in a schema.
const pgObstacles = `SELECT DISTINCT 'sequence', 'The target''s user may not advance all sequences of schema '||nspname,
  format('GRANT SELECT, UPDATE ON ALL SEQUENCES IN SCHEMA %I TO %I;', nspname, current_user)
FROM pg_sequence JOIN pg_class c ON c.oid=seqrelid JOIN pg_namespace n ON n.oid=relnamespace
WHERE nspname=$1 AND NOT (has_sequence_privilege(seqrelid, 'SELECT') AND has_sequence_privilege(seqrelid, 'UPDATE'))
UNION ALL SELECT 'trigger', format('Trigger %s of table %s also runs for copied rows', tgname, relname),
  format('ALTER TABLE %I.%I ENABLE TRIGGER %I; -- until the cut-over', nspname, relname, tgname)
FROM pg_trigger JOIN pg_class c ON c.oid=tgrelid JOIN pg_namespace n ON n.oid=relnamespace
WHERE nspname=$1 AND tgenabled IN ('A','R')`

// check returns a plan's warnings.
func (s installedSchema) check(ctx context.Context) (found []connectors.Finding, err error) {
	for _, t := range s.Tables {
		if s.hasOtherMigrations(ctx, t) {
			found = append(found, connectors.Finding{
				Code: connectors.CodeCopyDiffers, Table: t.Table.Database + "." + t.Table.Name,
				Message: "Table " + t.Name + " lists other migrations in the target than at the source. It gets the " +
					"source's rows, so the application would skip or repeat migrations.",
				Fix: "Install the schema with the release of the application that runs on the source.",
			})
		}
	}
	if !s.Target.Postgres {
		return append(found, s.checkHiddenTriggers(ctx)...), nil
	}
	codes := map[string]connectors.Code{
		"sequence": connectors.CodeMissingPrivilege, "trigger": connectors.CodeTargetTrigger,
	}
	for _, schema := range s.Tables.targetSchemas(s.session.home) {
		rows, err := s.Target.texts(ctx, pgObstacles, schema)
		if err != nil {
			return found, err
		}
		for _, v := range rows {
			found = append(found, connectors.Finding{Code: codes[v[0]], Message: v[1] + ".", Fix: v[2]})
		}
	}
	return found, nil
}

// hasOtherMigrations is false for a table that is empty, or has other columns than the framework's.
func (s installedSchema) hasOtherMigrations(ctx context.Context, t CopiedTable) bool {
	if migrationColumns[t.Name] == "" {
		return false
	}
	read := func(d *Pool, schema, name string) [][]string {
		rows, _ := d.texts(ctx, "SELECT "+migrationColumns[t.Name]+" FROM "+d.identifier(schema, name))
		slices.SortFunc(rows, slices.Compare)
		return rows
	}
	from, to := read(s.Source, t.Table.Database, t.Table.Name), read(s.Target, cmp.Or(t.Schema, s.session.home), t.Name)
	return len(from) > 0 && len(to) > 0 && !slices.EqualFunc(from, to, slices.Equal)
}

// checkHiddenTriggers warns if MySQL hides the triggers that would run for the copied rows.
func (s installedSchema) checkHiddenTriggers(ctx context.Context) []connectors.Finding {
	rows, _ := s.Target.texts(ctx, `SELECT 1 FROM information_schema.user_privileges WHERE privilege_type='TRIGGER' UNION
SELECT 1 FROM information_schema.schema_privileges WHERE privilege_type='TRIGGER' AND ? LIKE table_schema`,
		s.session.home)
	if len(rows) > 0 {
		return nil
	}
	return []connectors.Finding{{
		Code:    connectors.CodeMissingPrivilege,
		Message: "The target's user may not see the installed triggers, which would run for the copied rows.",
		Fix:     "Grant it TRIGGER on the database.",
	}}
}
