package cutover

import "context"

// translator completes the copies that do not get the source's own schema. It decides the order of
// the movers.
type translator struct {
	Databases
	session      *ddlSession
	copies       copyList
	catalog      *sourceCatalog
	sequences    *sequenceMover
	indexes      *indexMover
	columns      *columnMover
	types        typeMover
	constraints  constraintMover
	largeObjects largeObjectMover
	leftovers    leftovers
}

func (tr translator) translateAndReview(ctx context.Context) error {
	if len(tr.catalog.targetPath) > 0 { // the source's expressions omit the schema of their types
		const set = "SELECT set_config('search_path', concat_ws(', ', $1, nullif(current_setting('search_path'), '')), false)"
		if _, err := tr.session.conn.ExecContext(ctx, set, tr.Target.identifiers(tr.catalog.targetPath)); err != nil {
			return err
		}
	}
	if err := tr.translateSchema(ctx); err != nil {
		return err
	}
	return tr.leftovers.review(ctx)
}

// translateSchema completes the copies by statements that it derives from the source's catalog.
func (tr translator) translateSchema(ctx context.Context) error {
	if err := tr.sequences.moveSequences(ctx); err != nil {
		return err
	}
	if err := tr.constraints.widenKeys(ctx); err != nil {
		return err
	}
	return tr.translateTables(ctx, tr.copies)
}

func (tr translator) translateTables(ctx context.Context, list copyList) error {
	// AUTO_INCREMENT needs its index, and a foreign key needs the indexes and columns of both tables.
	indexes := func(ctx context.Context, t *cutoverTable) error { return tr.indexes.moveIndexes(ctx, t, false) }
	return list.each(ctx, tr.types.restoreTypes, tr.constraints.renameKey, tr.constraints.moveConstraints, indexes,
		tr.columns.moveColumns, tr.sequences.moveCounters, tr.constraints.moveForeignKeys, tr.largeObjects.moveLargeObjects)
}
