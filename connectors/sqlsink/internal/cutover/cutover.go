// Package cutover gives copies in PostgreSQL and MySQL the indexes, constraints, defaults and
// counters of their source, and compares both catalogs.
package cutover

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Cutover gives copies the parts of the source's schema that the sink does not create. It only reads the source. It
// keeps no state and looks at the target's catalog first, so its methods can be repeated after any failure.
type Cutover struct {
	Databases
	Tables tableList
	// ColumnName returns the name that the sink gives a column.
	ColumnName func(postgres bool, name string) string
	// ChosenType returns the type that the sink's config gives a column, or "". It is nil outside a
	// pipeline.
	ChosenType func(t CopiedTable, c *record.Column) (typ string, byUser bool)
	// Application is true if the target has connectors.PurposeApplication.
	Application bool
	// Installed is true if the application has installed its own schema, which must stay as it is.
	Installed bool
	// Live and HasSteps are as in contract.Copies.
	Live, HasSteps bool
	// Baseline is nil unless the copies belong to a pipeline back that follows migrations.
	Baseline BaselineStore
	// Inherited keeps the record of migration.Inherit. It is nil unless the target is for an application.
	Inherited BaselineStore
}

// Pool has the connections to a source or a target.
type Pool struct {
	*sql.DB
	// Postgres is false for MySQL and MariaDB.
	Postgres bool
	// Server is the address for messages.
	Server string
}

type (
	// CopiedTable is a source table and the name of its copy.
	CopiedTable = contract.CopiedTable
	// SchemaObject is a part of the source's schema.
	SchemaObject = contract.SchemaObject
)

// CreateIndexes creates plain indexes without blocking the sink's writes, and drops them after the source has.
func (c Cutover) CreateIndexes(ctx context.Context) ([]SchemaObject, error) {
	if c.Installed {
		return nil, nil
	}
	r := newRun(c)
	defer r.session.close()
	if err := r.open(ctx); err != nil {
		return nil, err
	}
	indexes := r.newIndexMover()
	for _, t := range r.copies {
		if err := indexes.moveIndexes(ctx, t, true); err != nil {
			return r.report.objects, err
		}
	}
	return r.report.objects, ctx.Err()
}

// Complete creates enums, indexes, NOT NULL, defaults, sequences, foreign keys and large objects.
// Then it lists the differences of both catalogs. Writes to the source must have stopped.
func (c Cutover) Complete(ctx context.Context) ([]SchemaObject, error) {
	r := newRun(c)
	defer r.session.close()
	if err := r.open(ctx); err != nil {
		return nil, err
	}
	r.copies = slices.DeleteFunc(r.copies, func(t *cutoverTable) bool {
		if t.Reshaped != "" {
			r.report.leave(SchemaObject{Kind: "constraints", Name: t.sourceName()}, t.Reshaped)
		}
		return t.Reshaped != ""
	})
	if err := r.readSource(ctx); err != nil {
		return r.report.objects, err
	}
	if err := r.namingLosses(ctx, r.moveSchema); err != nil {
		return r.report.objects, err
	}
	if err := r.noteGenerated(ctx); err != nil {
		return r.report.objects, err
	}
	if r.columns.caseless > 0 {
		r.report.leave(SchemaObject{Kind: "collation", Name: fmt.Sprintf("%d columns", r.columns.caseless)},
			"comparisons and unique indexes ignore case at the source, but not in the target")
	}
	if r.indexes.renamed > 0 {
		r.report.remark(SchemaObject{Kind: "index names", Name: fmt.Sprintf("%d indexes", r.indexes.renamed)},
			"they are named TABLE_NAME_HASH, because PostgreSQL needs names that are unique in a schema")
	}
	r.newLargeObjectMover().compareLargeObjects(ctx)
	err := r.compareCatalogs(ctx, false)
	r.report.listRejected()
	r.recommendPurpose()
	if err == nil {
		err = r.newAccessAudit().listWiderAccess(ctx)
	}
	return r.report.objects, cmp.Or(err, ctx.Err())
}
