package sqldb

import (
	"context"
	"database/sql"
	"net/url"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Dialect is what a kind of database says differently. It does no I/O and is shared.
type Dialect interface {
	// Parse makes the settings of a connection from connection.url and the keys beside it.
	Parse(u *url.URL, k Settings) (Connector, error)
	Traits() *Traits
	NameRules
	TypeRules
	Syntax
}

// Traits are the constant properties of a dialect.
type Traits struct {
	// Name is that of connectors.TableDefinition.Dialect.
	Name string
	// FoldsCase is true if the server ignores the case of columns' names.
	FoldsCase bool
	// CommitsAtDDL is true if DDL ends the session's transaction, and cannot be rolled back.
	CommitsAtDDL bool
	// StrictValues is true if the server has no zero dates, NUL bytes in text, or times beyond a day.
	StrictValues bool

	// Ladder orders the types that can be widened. bytesMax has the sizes of the small text and blob types.
	Ladder   map[string]Rung
	BytesMax map[string]int
	// Double, AnyNumber, DateTime and Instant are the widest types of their kinds.
	Double, AnyNumber, DateTime, Instant string
	// Document is the type for the JSON of a state.
	Document string
	// WideDate is the type for dates and times together, or empty if each timestamp holds all dates.
	WideDate string
	// Fraction is the number of a second's digits in a type that declares none.
	Fraction int

	// Timestamp precedes a literal time, and Tick is an interval of 1 µs.
	Timestamp, Tick string
	// Overriding lets an INSERT set identity columns, and asText follows a column that a query prints.
	Overriding, AsText string
}

// NameRules are a dialect's rules for the names of tables and columns.
type NameRules interface {
	// Quote quotes a table's name, column a column's.
	Quote(name string) string
	Column(name string) string
	// Split takes a table's name apart, and join is its inverse. The schema may be empty.
	Split(name string) (schema, table string)
	Join(schema, table string) string
	// Shorten cuts one part of a name to the server's limit. columnName also avoids reserved names.
	Shorten(name string) string
	ColumnName(name string) string
	// CheckTable refuses a table's name that the server would take for another one.
	CheckTable(name string) error
	// CheckColumns refuses columns that the server would take for one.
	CheckColumns(src *record.Table) error
}

// TypeRules choose the types of columns.
type TypeRules interface {
	// TypeOf is the type of a column that is created for c.
	TypeOf(c *record.Column, inKey bool) (string, error)
	// Tight returns a type for the same values that needs less room in a row. For a column in the key
	// of keyOf, it needs less room in the index, and takes only shorter values. keyOf is nil otherwise.
	Tight(typ string, keyOf *record.Table) string
	// OutOfRow returns a type for the same values that the server stores outside the row, or typ.
	OutOfRow(typ string) string
	// Adapt changes the types of a stream's table in place. source is the source's dialect.
	Adapt(src *record.Table, source string, retypes bool)
	// DefaultText returns the default of an added column in the form that addColumn takes.
	DefaultText(c *record.Column, typ string) (string, error)
	// Loss names the values of a source's column that a column cannot store, or is empty.
	Loss(m Mapping) string
}

// Mapping is a source's column with its planned type.
type Mapping struct {
	// Source is the source's dialect.
	Source   string
	From, To tables.Type
	// Required is true if the column does not accept NULL.
	InKey, Required bool
	// ZeroDates and NulBytes are true if the sink replaces such values.
	ZeroDates, NulBytes bool
}

// Syntax writes the statements and expressions that differ between dialects.
type Syntax interface {
	// AtOnce is the largest number of rows for one apply; batch is what batch.size says.
	AtOnce(batch int) int
	CreateTable(name string, columns []string, key []string) string
	// AddColumn adds a column. filled is what rows get that are there, or come without it; nil: null.
	AddColumn(table, column, typ string, filled *string) string
	// WidenColumn returns "" if the statement would lose an attribute of the column.
	WidenColumn(table string, c *Column, typ string) string
	// RelaxClause completes an ALTER TABLE that lets a column accept NULL.
	RelaxClause(c *Column) string
	// AddKeyClauses completes an ALTER TABLE that adds the key of src. Its columns have the given
	// names in the altered table, and the types of those in tgt.
	AddKeyClauses(tgt *Table, src *record.Table, columns []string) string
	// DeleteOne returns the statement that deletes one of the rows that meet a condition.
	DeleteOne(table, condition string) string

	Literal(f Field, d record.Datum, zeroNull bool) (string, error)
	TextLiteral(text string) string
	// Comparable returns a literal in the form that the server compares exactly with the field's column.
	Comparable(f Field, literal string) string
	// Equals returns the condition that the field's column has exactly a value, whatever its collation.
	Equals(f Field, d record.Datum, literal string) string
	// AsLiteral returns the expression that prints a column's value as SQL. c may be nil.
	AsLiteral(name string, c *Column) string
	// Cast converts an expression to a column's type, if an assignment does not.
	Cast(value string, to *Column) string
}

// Connector makes connections; it holds the password.
type Connector interface {
	Connect(ctx context.Context) (Database, error)
	// ForSweep returns a connector for one slow statement, or nil if the usual sessions wait for it.
	ForSweep() Connector
	// Open returns a pool for readers, whose values have one form whatever the server's settings are.
	Open(ctx context.Context) (pool *sql.DB, server, database string, err error)
	// Shown says where to, without secrets.
	Shown() string
}

// Database is a target that is connected to. It connects anew by itself when a connection broke between transactions.
type Database interface {
	// Texts is transaction.query outside a transaction. With one connection, it joins an open one.
	Texts(ctx context.Context, statement string, args ...any) ([][]string, error)
	// Claim takes a partition's offset over for an epoch, unless a later one has it, and returns both
	// as they are then. An offset that was stored under an epoch below void counts no more: -1.
	Claim(ctx context.Context, o Claim) (next int64, epoch uint64, err error)
	Begin(ctx context.Context) (Transaction, error)
	// BeginSlice begins a transaction that runs beside others of the task, and sees what they commit meanwhile.
	BeginSlice(ctx context.Context) (Transaction, error)
	// ForStream returns the database that replaces this one for a stream. Its sessions skip foreign
	// keys if they may, and wait for slow statements.
	ForStream(ctx context.Context) (Database, error)
	// Renew gives the next transaction a new session. After a failover, the present one may be on a
	// server that has become read-only.
	Renew()
	// ChecksForeignKeys reports whether foreign keys and triggers apply to a stream's rows.
	// foreignKeyFix says how to switch them off.
	ChecksForeignKeys() bool
	ForeignKeyFix() string
	Close() error
	Catalog
	Definer
	ErrorRules
}

// Catalog reads the definitions of tables.
type Catalog interface {
	// Columns returns a table's columns; none: there is no such table.
	Columns(ctx context.Context, table string) ([]Column, error)
	// Unique reports whether a table has a unique index on just these columns that upserts can use.
	Unique(ctx context.Context, table string, columns []string) (bool, error)
	// Indexed reports whether an index begins with a column.
	Indexed(ctx context.Context, table, column string) (bool, error)
	// Parents returns the tables whose deletes the server carries on to other rows, as by ON DELETE CASCADE.
	Parents(ctx context.Context) ([]string, error)
	// Ties returns what makes the changes of one row matter to other rows, such as a trigger; empty: nothing.
	Ties(ctx context.Context, table string) (string, error)
	// Triggers returns the name of each trigger that runs for a stream's rows, and its fix.
	Triggers(ctx context.Context, table string) ([][]string, error)
	// HasDependents reports whether users have put objects on a table that would follow its rename.
	HasDependents(ctx context.Context, table string) (bool, error)
	// TableNames returns the tables of all schemas, without the schema.
	TableNames(ctx context.Context) ([][]string, error)
	// FoldsNames reports whether the server ignores the case of tables' names.
	FoldsNames(ctx context.Context) bool
	// Privileges returns what the user lacks for a table. With own, it is one of the sink's own tables.
	Privileges(ctx context.Context, table string, own bool) ([]Privilege, error)
}

// Privilege is a privilege that the sink's user lacks.
type Privilege struct {
	Message, Fix string
	// OfTable is true if it concerns only one table, and creates if new tables need it.
	OfTable, Creates bool
}

// Definer runs DDL. An open transaction can continue after the server's error, and includes the
// change unless the dialect commits at DDL.
type Definer interface {
	// Define runs a statement that only adds. That somebody else was faster is no error.
	Define(ctx context.Context, statement string) error
	// Widen is define for a statement that changes a column's type. It keeps the column's views.
	Widen(ctx context.Context, table, column, statement string) error
	// Lock makes later changes wait for a statement of a killed task, which the server still runs.
	// It reports whether it has got the lock in time. unlock does nothing without it.
	Lock(ctx context.Context, name string) (bool, error)
	Unlock()
	// Alter runs a statement that an old task must not run.
	Alter(ctx context.Context, statement string) error
	// CreateAs creates a table with the columns of a query.
	CreateAs(ctx context.Context, table, query string) error
	RenameTable(ctx context.Context, from, to string) error
	// ConvertColumn gives a column another type, and converts its values.
	ConvertColumn(ctx context.Context, table string, c *Column, typ string) error
	// DropKeyClauses completes an ALTER TABLE that drops the primary key.
	DropKeyClauses(ctx context.Context, tgt *Table) (string, error)
	// AfterFailure is called after a rollback. It reports whether that has undone DDL.
	AfterFailure() (undidDDL bool)
}

// ErrorRules interpret the errors of a driver.
type ErrorRules interface {
	Judge(err error) Verdict
	CauseOf(err error) Cause
	// Clash reports a row that was refused because of another one.
	Clash(err error) bool
	// ForeignKey reports whether a foreign key has rejected a change.
	ForeignKey(err error) bool
	// Unfilled reports whether the server has rejected rows of a shape because they lack a required column.
	Unfilled(err error, s *Shape) bool
	// Unfit returns the way out where the server refuses a table's definition for what it is: with too many columns, or
	// too large ones. Empty: the error has another cause.
	Unfit(err error) string
	// Explain puts an error of the driver into words, with the way out where there is one.
	Explain(err error) error
}

// Cause names the errors of DDL after which the sink tries another way.
type Cause uint8

// The causes.
const (
	OtherCause Cause = iota
	RowTooLarge
	InvalidDefault
	NoSchema
	Denied
	// NoConversion means that the server cannot convert between two types, whatever the values are.
	NoConversion
)

// Transaction is one that is open. After commit, rollback does nothing.
type Transaction interface {
	// Store keeps a partition's next offset, unless the partition was claimed by a later epoch: false.
	Store(ctx context.Context, o Claim, next int64) (bool, error)
	// Apply does one thing to the rows of all changes, with one statement. When that fails, the
	// transaction is as before. It returns how many rows it found or wrote; -1: it can't tell.
	Apply(ctx context.Context, do Action, tgt *Table, s *Shape, list []Change) (int64, error)
	// Truncate empties a table, and calls moved when a part of that is done. After an error that is
	// judged refused, the transaction can go on.
	Truncate(ctx context.Context, tgt *Table, moved func()) error
	// DeleteEqual deletes one equal row for each change from a table without a key, and returns their
	// number. insert writes rows to another table, and leaves out those that the server refuses.
	DeleteEqual(ctx context.Context, tgt *Table, list []Change, insert func(*Table, []Change) error) (int64, error)
	Commit(ctx context.Context) error
	Rollback()
	Statements
}

// Statements runs SQL in a transaction. Statements have ? for arguments, behind all names.
type Statements interface {
	Exec(ctx context.Context, statement string, args ...any) error
	// ExecAll runs statements in order, in one round trip if the server allows it.
	ExecAll(ctx context.Context, list []string) error
	// Count runs a statement, and returns the number of rows that it has found.
	Count(ctx context.Context, statement string) (int64, error)
	// Query returns rows of texts that are not null.
	Query(ctx context.Context, statement string, args ...any) ([][]string, error)
	// Savepoint returns the function that keeps or undoes the later statements.
	Savepoint(ctx context.Context) (end func(keep bool) error, err error)
}

// Pipeliner is a transaction that can write few changes of many tables in one round trip.
type Pipeliner interface {
	// Pipelines reports whether a table's changes suit sendPipeline.
	Pipelines(tgt *Table, list []Change) bool
	// SendPipeline reports whether all changes were written.
	SendPipeline(ctx context.Context, list []TableChanges) (complete bool, err error)
}

// TableChanges are the deletes and the upserts of one table.
type TableChanges struct {
	Table         *Table
	Deletes, Rows []Change
}

// Loader is a transaction with a bulk load, which does not suit all tables and rows.
type Loader interface {
	// Load returns the number of rows that it has written, also with an error of the type unloaded.
	Load(ctx context.Context, tgt *Table, list []Change, replace bool) (int, error)
}

// Expecter is a transaction that can prepare a statement while the server works on the one before.
type Expecter interface {
	// Expect announces the apply after the next one. It does not block, and the list is in use until the transaction ends.
	Expect(do Action, list []Change)
}

// Claim names an offset: whose, and of which topic partition.
type Claim struct {
	Table, Connector string
	Partition        connectors.TopicPartition
	Epoch, Void      uint64
	// Next is the offset that the database had last, as far as the task knows.
	Next int64
}

// Action is what is done to the rows of a table.
type Action uint8

const (
	DoUpsert Action = iota
	DoInsert
	DoUpdate
	DoDelete
)

func (a Action) String() string {
	return [...]string{"write to", "insert into", "update", "delete from"}[a]
}

// Verdict is what an error of the server's means for the sink.
type Verdict uint8

const (
	// Lasting: somebody has to act.
	Lasting Verdict = iota
	// Passing: it may go away by itself; connections that are lost are of this kind.
	Passing
	// Refused: values of a row are to blame; other rows may well pass.
	Refused
	// GaveWay: the transaction was rolled back for another one's sake.
	GaveWay
	// Outdated: the table is not as it was when it was looked at.
	Outdated
)

// Settings are what the keys say beside connection.url.
type Settings struct {
	User, Password                  string
	SSLMode, SSLCA, SSLCert, SSLKey string
	Access                          connectors.DatabaseAccess
	// ZeroNull: dates that the target can't have become NULL.
	ZeroNull bool
}

// RetriableIf marks an error as one that may pass.
func RetriableIf(passes bool, err error) error {
	if passes {
		return connectors.Retriable(err)
	}
	return err
}

// LoadLeast is the number of rows from which on a bulk load is worth its checks.
const LoadLeast = 500

// Unloaded is the reason why INSERT must write some rows. The transaction can go on.
type Unloaded string

func (u Unloaded) Error() string { return string(u) }

// The keys that the dialects' messages name.
const (
	KeyURL         = "connection.url"
	KeySSLCA       = "connection.ssl.ca"
	KeySSLCert     = "connection.ssl.cert"
	KeySSLKey      = "connection.ssl.key"
	KeyTableFormat = "table.name.format"
	KeyPKMode      = "pk.mode"
	KeyPKFields    = "pk.fields"
	KeyExclude     = "field.exclude.list"
)

// LockWaitSeconds bounds the wait of DDL for other sessions, whose later statements queue up behind it.
const LockWaitSeconds = "20"
