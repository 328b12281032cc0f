package contract

import (
	"context"

	"github.com/millrace/millrace/connectors"
)

// BaselineKey makes the sink of a pipeline back follow migrations. Its value identifies the record
// of both schemas at the cut-over.
const BaselineKey = "schema.baseline"

// MigrationFollower is a sink task that follows an application's migrations within one engine. Its
// methods only read the source, and can be repeated after any failure.
type MigrationFollower interface {
	// CheckMigrations reports whether both databases have one engine, and names the privileges that
	// a migration may need. It changes nothing.
	CheckMigrations(ctx context.Context, c Copies) (follows bool, missing []connectors.Finding, err error)
	// RecordBaseline stores both schemas in the target, once for each value of BaselineKey.
	RecordBaseline(ctx context.Context, c Copies) error
	// Unblock relaxes the target where its outdated definitions may reject the changes of suspended
	// tables, given as schema.name. It returns the statements that it has run, and the refused ones.
	Unblock(ctx context.Context, c Copies, suspended []string) (done []string, refused []connectors.Finding, err error)
}
