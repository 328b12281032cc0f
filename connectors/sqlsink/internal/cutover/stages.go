package cutover

import (
	"cmp"
	"context"
	"fmt"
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
	defer r.session.close()
	if err := runSteps(ctx, r.mergeMigrations, r.open, r.readSource); err != nil {
		return r.report.objects, err
	}
	if err := r.sequences.moveSequences(ctx); err != nil {
		return r.report.objects, err
	}
	for _, t := range r.copies {
		for _, step := range []func(context.Context, *cutoverTable) error{
			r.sequences.moveUsedSequences, r.sequences.moveCounters, r.newLargeObjectMover().moveLargeObjects,
		} {
			if err := step(ctx, t); err != nil {
				return r.report.objects, fmt.Errorf("table %s: %w", t.sourceName(), err)
			}
		}
	}
	r.newLargeObjectMover().compareLargeObjects(ctx)
	err := r.compareCatalogs(ctx, true)
	r.report.listRejected()
	return r.report.objects, cmp.Or(err, ctx.Err())
}
