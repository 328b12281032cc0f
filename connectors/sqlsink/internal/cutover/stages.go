package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// Run does one stage of a cut-over. live and original are as in contract.Copies.
func (c Cutover) Run(ctx context.Context, live, original bool) ([]SchemaObject, error) {
	c.Live = live
	if c.Installed {
		return c.completeInstalled(ctx)
	}
	if original {
		return c.moveBack(ctx)
	}
	return c.Complete(ctx)
}

// moveBack lets the counters of the application's former database continue after those of the
// source, and compares both catalogs. The tables keep their definitions, apart from migrations.
func (c Cutover) moveBack(ctx context.Context) ([]SchemaObject, error) {
	r := newRun(c)
	r.returns = true
	defer r.session.close()
	if err := runSteps(ctx, r.mergeMigrations, r.open, r.readSource); err != nil {
		return r.report.objects, err
	}
	if err := r.moveSequences(ctx); err != nil {
		return r.report.objects, err
	}
	for _, t := range r.copies {
		for _, step := range []func(context.Context, *cutoverTable) error{
			r.moveUsedSequences, r.moveCounters, r.moveLargeObjects,
		} {
			if err := step(ctx, t); err != nil {
				return r.report.objects, fmt.Errorf("table %s: %w", t.sourceName(), err)
			}
		}
	}
	r.compareLargeObjects(ctx)
	err := r.compareCatalogs(ctx)
	r.report.listRejected()
	return r.report.objects, cmp.Or(err, ctx.Err())
}

// pgUsedSequences returns the columns of a table whose defaults use a sequence, with that sequence.
const pgUsedSequences = `SELECT attname, format('%I.%I', nspname, relname) FROM pg_attrdef d
  JOIN pg_attribute ON attrelid=adrelid AND attnum=adnum
  JOIN pg_depend ON classid='pg_attrdef'::regclass AND objid=d.oid AND refclassid='pg_class'::regclass
  JOIN pg_class s ON s.oid=refobjid AND relkind='S' JOIN pg_namespace n ON n.oid=relnamespace
WHERE adrelid=to_regclass($1)`

// moveUsedSequences advances the sequences that the target's defaults use, whatever their names.
func (r *cutoverRun) moveUsedSequences(ctx context.Context, t *cutoverTable) error {
	if !r.Target.Postgres {
		return nil
	}
	rows, err := r.Target.texts(ctx, pgUsedSequences, t.quoted)
	for _, d := range t.Definition.Columns {
		to := t.target.find(d.Name)
		at := slices.IndexFunc(rows, func(v []string) bool { return to != nil && v[0] == to.name })
		if at < 0 {
			continue
		}
		to.sequence = rows[at][1] // otherwise moveCounters would create one
		if s := r.sequences.usedBy(d.Default); s != nil {
			if err := r.copyPosition(ctx, s, to.sequence); err != nil {
				r.report.note(t.object("counter", d.Name), err)
			}
		}
	}
	return err
}
