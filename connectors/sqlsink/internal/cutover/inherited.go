package cutover

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/migration"
)

// RecordInherited stores the constraints and partitions that an application's target shares with
// its source.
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

// EnsureInherited is RecordInherited for a target without a record, such as one of an earlier release.
func (c Cutover) EnsureInherited(ctx context.Context) error {
	if record, err := c.loadInherited(ctx); record != nil || err != nil {
		return err
	}
	return c.RecordInherited(ctx)
}

// sparingAddedChecks returns the statements of some rows of pgParts, except for the drops of a user's
// constraints. target has all rows of the target.
func (c Cutover) sparingAddedChecks(ctx context.Context, pending, target [][]string) (statements []string, _ error) {
	if len(pending) == 0 {
		return nil, nil
	}
	record, err := c.loadInherited(ctx)
	if err != nil {
		return nil, err
	}
	exists := func(table string) bool {
		return slices.ContainsFunc(target, func(v []string) bool { return v[0] == table })
	}
	for _, v := range pending {
		table, owner, statement, adds := v[0], v[1], v[3], v[4] == "1"
		_, name, isNamed := strings.Cut(statement, " DROP CONSTRAINT ")
		if isNamed {
			name = unquoteIdentifier(name)
		}
		if adds || record.Inherits(migration.ConstraintKey(table, owner, name), exists) {
			statements = append(statements, statement)
		}
	}
	return statements, nil
}

// namingLosses runs a step that gives tables the source's definitions. It then names the user's
// constraints and partitions that have gone with the former ones.
func (r *cutoverRun) namingLosses(ctx context.Context, step func(context.Context) error) error {
	var added []*migration.Part
	record, err := r.loadInherited(ctx)
	if record != nil {
		err = r.withMigrator(ctx, func(m *migrator) error {
			added = migration.Added(record, m.runner.Source, m.runner.Target)
			return nil
		})
	}
	if err != nil {
		return err
	}
	if err := step(ctx); err != nil || len(added) == 0 {
		return err
	}
	return r.withMigrator(ctx, func(m *migrator) error {
		for _, p := range added {
			if statement := m.runner.Target.Restoration(p); statement != "" {
				r.report.remark(SchemaObject{Kind: "removed " + string(p.Kind), Name: p.Label()},
					"only the target had it, and now has the source's definition; after the switch, restore it with "+statement)
			}
		}
		return nil
	})
}
