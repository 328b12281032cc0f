// Package contract declares what comparisons and cut-overs ask of a connector, beside
// connectors.Surveyor, connectors.TargetPlanner and connectors.TableScanner.
//
// All interfaces are optional, and are found by assertion on a task that was never opened. A config
// is valid and has its secrets resolved. Methods with a context must return when it ends.
package contract

import (
	"context"
	"database/sql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// DatabaseOpener is a sink task that opens databases whose tables can be read by key. It also opens
// the sources and the plain URLs that have one of its schemes.
type DatabaseOpener interface {
	// DatabaseSchemes returns the schemes of the URLs that OpenDatabase takes.
	DatabaseSchemes() []string
	// OpenDatabase connects. The caller closes the result.
	OpenDatabase(ctx context.Context, at connectors.Database) (*Database, error)
}

// Database is an open database. Several goroutines may use it.
type Database struct {
	// Server is the address without secrets, and Name the database that the URL names.
	Server, Name string
	// Schema holds the tables whose name has none. If it is empty, the session decides.
	Schema string
	// SQL is set for MySQL and PostgreSQL. Its sessions are in UTC, read text as UTF-8, and do not
	// prepare statements.
	SQL      *sql.DB
	Postgres bool
	// QueryAll may be set together with SQL.
	QueryAll QueryAllFunc
	// Reader is set instead of SQL for any other database. That can only hold copies.
	Reader Reader
	// IdentityQuery selects a text that differs between any two running servers, also between a server
	// and its clone. It may be empty.
	IdentityQuery string
	Close         func() error
}

// CopyDescriber is a sink task whose copies have another layout than SharedLayout gives.
type CopyDescriber interface {
	// DescribeCopies does no I/O.
	DescribeCopies(config map[string]string) CopyLayout
}

// CopyLayout says how a sink's copies differ from their source. The zero value is a plain mirror.
type CopyLayout struct {
	// Current selects the rows that the source still has. It is empty for a mirror.
	Current []Filter
	// Shard names the column that holds the topic of a row's source table. It is empty without
	// shards.
	Shard string
	// Replaces means that the user lets the sink replace the values that the copy cannot hold.
	Replaces bool
	// Schemaless means that a column which a scan does not list is NULL in all rows.
	Schemaless bool
	// Limits apply to all dates and numbers of a scanned copy, whose types do not bound its values.
	Limits connectors.Limits
	// KeepsDeleted means that the sink ignores deletes, and KeepsTruncated that it was told to ignore
	// truncations. SkipsInserts means that it only changes the rows that the copy has.
	KeepsDeleted, KeepsTruncated, SkipsInserts bool
	// ColumnName returns the copy's name for a column. db is nil for a scanned copy. Optional.
	ColumnName func(db *Database, name string) string
	// Omits reports whether the copy lacks a source's column on purpose, even one of the key. It may
	// be nil.
	Omits func(schema, table, column string) bool
	// Stores reports whether the sink writes a column that is not part of the key. Optional.
	Stores func(topic, column string) bool
}

// Filter selects the rows in which a column has a value.
type Filter struct {
	Column string
	// Value is in the form of connectors.TableScanner, and nil for NULL.
	Value *string
}

// SourceDescriber is a source task whose records can differ from its tables on purpose.
type SourceDescriber interface {
	// DescribeSource does no I/O.
	DescribeSource(config map[string]string) SourceLayout
}

// SourceLayout says how a source's records differ from its tables.
type SourceLayout struct {
	// Added are the columns that the connector may add to a table's own.
	Added []string
	// These are set if the source leaves the log's changes of that kind out.
	SkipsInserts, SkipsUpdates, SkipsDeletes bool
}

// WriterLister is a sink task whose database records the sinks that have written to it.
type WriterLister interface {
	// ListWriters returns the topics of each such sink, also of deleted ones and of other clusters.
	ListWriters(ctx context.Context, config configdef.Values, db *Database) (map[string][]string, error)
}

// SchemaMover is a sink task that gives its copies the parts of the source's schema that it does
// not create while it writes. Both methods only read the source, and can be repeated after any
// failure.
type SchemaMover interface {
	// CreateIndexes creates plain indexes without blocking the sink, and drops them after the source
	// has.
	CreateIndexes(ctx context.Context, c Copies) ([]SchemaObject, error)
	// CompleteSchema creates all that an application needs in a mirror, and lists the differences that
	// remain. Writes to the source must have stopped, unless the copies are Live.
	CompleteSchema(ctx context.Context, c Copies) ([]SchemaObject, error)
}

// Copies are the tables that one target has from one source. The source has Database.SQL.
type Copies struct {
	Source, Target *Database
	Tables         []CopiedTable
	// Live means that the source still gets writes. The sink is stopped, and continues afterwards.
	Live bool
	// Original means that the application has run on the target before. Its schema stays as it is, and
	// only its counters and large objects follow the source.
	Original bool
	// Config is the sink's config, whose secrets may be unresolved. It is nil outside a pipeline.
	Config map[string]string
	// HasSteps means that the copies may lack rows or values on purpose.
	HasSteps bool
}

// CopiedTable is a source table and the name of its copy.
type CopiedTable struct {
	connectors.SurveyedTable
	// Schema is empty for the connection's own.
	Schema, Name string
	// Reshaped says why the source's constraints do not hold in the copy. It is empty for a mirror.
	Reshaped string
}

// SchemaObject is a part of the source's schema.
type SchemaObject struct {
	Kind, Name string
	// Reason says why the target lacks the object. It is empty if the target has it.
	Reason string
	// Failed is set if the object has a translation, but could not be created.
	Failed bool
	// Note is set if Reason is only a remark, which does not keep the target from being ready.
	Note bool
}

// HiddenObjects is the kind of a note that the source's user may not see all objects.
const HiddenObjects = "hidden objects"

// RowColumn has the numbers that a source gives to the rows of a table without a key.
const RowColumn = "_millrace_row"
