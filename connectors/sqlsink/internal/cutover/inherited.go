package cutover

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/migration"
)

// RecordInherited stores the constraints that an application's target shares with its source.
func (c Cutover) RecordInherited(ctx context.Context) error {
	if c.Inherited == nil || !c.wantsOwnSchema() {
		return nil
	}
	if other, err := c.ChangesEngine(ctx); other || err != nil {
		return err
	}
	record, err := c.loadInherited(ctx)
	if err != nil {
		return err
	}
	return c.withMigrator(ctx, func(m *migrator) error {
		return c.Inherited.Save(ctx, migration.Inherit(record, m.runner.Source, m.runner.Target))
	})
}

// loadInherited returns nil for a target of an earlier release.
func (c Cutover) loadInherited(ctx context.Context) (record *migration.Baseline, err error) {
	if c.Inherited != nil {
		record, _, err = c.Inherited.Load(ctx)
	}
	return record, err
}

// sparingAddedChecks removes the statements of pgParts that would drop a user's check of a table.
// Without a record, all checks count as the source's, as in the release that has created the target.
func (c Cutover) sparingAddedChecks(ctx context.Context, statements []string) (kept []string, _ error) {
	if len(statements) == 0 {
		return nil, nil
	}
	record, err := c.loadInherited(ctx)
	if err != nil || record == nil {
		return statements, err
	}
	for _, statement := range statements {
		_, name, drops := strings.Cut(statement, " DROP CONSTRAINT ")
		if !drops || !strings.HasPrefix(statement, "ALTER TABLE ") || record.InheritsCheck(unquoteIdentifier(name)) {
			kept = append(kept, statement)
		}
	}
	return kept, nil
}
