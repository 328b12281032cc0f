package cutover

import (
	"cmp"
	"context"
	"fmt"
)

// cutoverRun is one call of a Cutover method.
type cutoverRun struct {
	Cutover
	copies copyList
	// returns is true if the target is the application's former database.
	returns bool
	report  *report
	session *ddlSession
	catalog *sourceCatalog
	// The parts below keep state between steps. readSource creates them.
	sequences *sequenceMover
	indexes   *indexMover
	columns   *columnMover
}

func newRun(c Cutover) *cutoverRun {
	return &cutoverRun{Cutover: c, report: &report{}, session: &ddlSession{target: c.Target}, catalog: &sourceCatalog{}}
}

// open opens the session, and reads the columns of all tables and their copies.
func (r *cutoverRun) open(ctx context.Context) (err error) {
	if err := r.session.open(ctx); err != nil {
		return err
	}
	for _, given := range r.Tables {
		t := &cutoverTable{CopiedTable: given}
		t.Schema = cmp.Or(t.Schema, r.session.home)
		t.quoted = r.Target.identifier(t.Schema, t.Name)
		t.source, err = r.catalogColumns(ctx, r.Source, t.Table.Database, t.Table.Name)
		if err != nil {
			return err
		}
		t.target, err = r.catalogColumns(ctx, r.Target, t.Schema, t.Name)
		if err != nil {
			return err
		}
		if t.Definition == nil || len(t.target.list) == 0 {
			return fmt.Errorf("table %s has no definition, or its copy %s does not exist", t.sourceName(), t.quoted)
		}
		r.copies = append(r.copies, t)
	}
	return nil
}

// readSource reads the source's catalog. The list of copies must be final.
func (r *cutoverRun) readSource(ctx context.Context) error {
	r.sequences = r.newSequenceMover()
	r.indexes = r.newIndexMover()
	r.columns = r.newColumnMover()
	return r.catalog.read(ctx, r.Databases, r.Tables, r.session.home, r.report)
}

// runSteps runs steps in their order, and stops at the first error.
func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}
