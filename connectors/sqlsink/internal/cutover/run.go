package cutover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// cutoverRun is one call of a Cutover method. It decides the order of the steps, and its parts
// carry them out. The calling goroutine owns the run and all parts, so they have no locks.
type cutoverRun struct {
	Cutover
	copies  copyList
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

// moveSchema gives the target the source's own schema if it can, and otherwise a translation.
func (r *cutoverRun) moveSchema(ctx context.Context) error {
	if err := r.newCollationMover().moveCollations(ctx); err != nil {
		return err
	}
	if !r.wantsOwnSchema() {
		return r.newTranslator().translateAndReview(ctx)
	}
	switch why, err := r.whyTranslated(ctx, r.session.home); {
	case err != nil:
		return err
	case why != "":
		r.report.remark(SchemaObject{Kind: "schema", Name: "translated"}, "the target cannot get the source's own: "+why)
		return r.newTranslator().translateAndReview(ctx)
	}
	if r.Live {
		for _, e := range r.catalog.wanted {
			if e.kind == "inheritance" || e.kind == "materialized view" {
				r.report.postponed = append(r.report.postponed, e.object().Name+".")
			}
		}
		isLast := func(e catalogEntry) bool { return slices.Contains(lastKinds, e.kind) }
		r.catalog.wanted = slices.DeleteFunc(r.catalog.wanted, isLast)
	}
	if r.Target.Postgres {
		return r.newRestorer().restorePostgres(ctx)
	}
	return r.newMySQLRestorer().restoreMySQL(ctx)
}

// compareCatalogs lists the differences that remain between both databases. returns is true if the
// target is the application's former database.
func (r *cutoverRun) compareCatalogs(ctx context.Context, returns bool) error {
	return runSteps(ctx, r.newCatalogComparer(returns).compareObjects, r.newClauseComparer().compareClauses,
		r.compareEnvironment)
}

// compareEnvironment handles the state outside the definitions that decides the answers: settings,
// the database's locale, and the rows of materialized views.
func (r *cutoverRun) compareEnvironment(ctx context.Context) error {
	if !r.sameDialect() {
		return r.newViewFiller().refreshOwnViews(ctx)
	}
	if !r.Target.Postgres {
		return r.compareMySQLSettings(ctx, r.report)
	}
	source, errSource := r.Source.readSettings(ctx)
	target, errTarget := r.Target.readSettings(ctx)
	difference, err := r.localeDifference(ctx)
	if err = cmp.Or(errSource, errTarget, err); err != nil {
		return err
	}
	if difference != "" {
		r.report.leave(SchemaObject{Kind: "locale", Name: source.database},
			difference+"; only a new database can get another one")
	}
	for _, k := range differingSettings(source, target) {
		if err := r.newSettingsMover(source, target).move(ctx, k); err != nil {
			return err
		}
	}
	return r.newViewFiller().fill(ctx, source)
}
