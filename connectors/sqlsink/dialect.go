package sqlsink

import (
	"context"
	"database/sql"
	"net/url"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// dialect is what a kind of database says differently. It does no I/O and is shared.
type dialect interface {
	// parse makes the settings of a connection from connection.url and the keys beside it.
	parse(u *url.URL, k settings) (connector, error)
	traits() *traits
	nameRules
	typeRules
	syntax
}

// traits are the constant properties of a dialect.
type traits struct {
	// name is that of connectors.TableDefinition.Dialect.
	name string
	// foldsCase is true if the server ignores the case of columns' names.
	foldsCase bool
	// commitsAtDDL is true if DDL ends the session's transaction, and cannot be rolled back.
	commitsAtDDL bool
	// strictValues is true if the server has no zero dates, NUL bytes in text, or times beyond a day.
	strictValues bool

	// ladder orders the types that can be widened. bytesMax has the sizes of the small text and blob types.
	ladder   map[string]rung
	bytesMax map[string]int
	// double, anyNumber, dateTime and instant are the widest types of their kinds.
	double, anyNumber, dateTime, instant string
	// document is the type for the JSON of a state.
	document string
	// wideDate is the type for dates and times together, or empty if each timestamp holds all dates.
	wideDate string
	// fraction is the number of a second's digits in a type that declares none.
	fraction int

	// timestamp precedes a literal time, and tick is an interval of 1 µs.
	timestamp, tick string
	// overriding lets an INSERT set identity columns, and asText follows a column that a query prints.
	overriding, asText string
}

// nameRules are a dialect's rules for the names of tables and columns.
type nameRules interface {
	// quote quotes a table's name, column a column's.
	quote(name string) string
	column(name string) string
	// split takes a table's name apart, and join is its inverse. The schema may be empty.
	split(name string) (schema, table string)
	join(schema, table string) string
	// shorten cuts one part of a name to the server's limit. columnName also avoids reserved names.
	shorten(name string) string
	columnName(name string) string
	// checkTable refuses a table's name that the server would take for another one.
	checkTable(name string) error
	// checkColumns refuses columns that the server would take for one.
	checkColumns(src *record.Table) error
}

// typeRules choose the types of columns.
type typeRules interface {
	// typeOf is the type of a column that is created for c.
	typeOf(c *record.Column, inKey bool) (string, error)
	// tight returns a type for the same values that needs less room in a row. For a column in the key
	// of keyOf, it needs less room in the index, and takes only shorter values. keyOf is nil otherwise.
	tight(typ string, keyOf *record.Table) string
	// outOfRow returns a type for the same values that the server stores outside the row, or typ.
	outOfRow(typ string) string
	// adapt changes the types of a stream's table in place. source is the source's dialect.
	adapt(src *record.Table, source string, retypes bool)
	// defaultText returns the default of an added column in the form that addColumn takes.
	defaultText(c *record.Column, typ string) (string, error)
	// loss names the values of a source's column that a column cannot store, or is empty.
	loss(m mapping) string
}

// mapping is a source's column with its planned type.
type mapping struct {
	// source is the source's dialect.
	source   string
	from, to tables.Type
	// required is true if the column does not accept NULL.
	inKey, required bool
	// zeroDates and nulBytes are true if the sink replaces such values.
	zeroDates, nulBytes bool
}

// syntax writes the statements and expressions that differ between dialects.
type syntax interface {
	// atOnce is the largest number of rows for one apply; batch is what batch.size says.
	atOnce(batch int) int
	createTable(name string, columns []string, key []string) string
	// addColumn adds a column. filled is what rows get that are there, or come without it; nil: null.
	addColumn(table, column, typ string, filled *string) string
	// widenColumn returns "" if the statement would lose an attribute of the column.
	widenColumn(table string, c *column, typ string) string
	// relaxClause completes an ALTER TABLE that lets a column accept NULL.
	relaxClause(c *column) string
	// addKeyClauses completes an ALTER TABLE that adds the key of src. Its columns have the given
	// names in the altered table, and the types of those in tgt.
	addKeyClauses(tgt *target, src *record.Table, columns []string) string
	// deleteOne returns the statement that deletes one of the rows that meet a condition.
	deleteOne(table, condition string) string

	literal(f field, d record.Datum, zeroNull bool) (string, error)
	textLiteral(text string) string
	// comparable returns a literal in the form that the server compares exactly with the field's column.
	comparable(f field, literal string) string
	// equals returns the condition that the field's column has exactly a value, whatever its collation.
	equals(f field, d record.Datum, literal string) string
	// asLiteral returns the expression that prints a column's value as SQL. c may be nil.
	asLiteral(name string, c *column) string
	// cast converts an expression to a column's type, if an assignment does not.
	cast(value string, to *column) string
}

// connector makes connections; it holds the password.
type connector interface {
	connect(ctx context.Context) (database, error)
	// forSweep returns a connector for one slow statement, or nil if the usual sessions wait for it.
	forSweep() connector
	// open returns a pool for readers, whose values have one form whatever the server's settings are.
	open(ctx context.Context) (pool *sql.DB, server, database string, err error)
	// shown says where to, without secrets.
	shown() string
}

// database is a target that is connected to. It connects anew by itself when a connection broke between transactions.
type database interface {
	// texts is transaction.query outside a transaction. With one connection, it joins an open one.
	texts(ctx context.Context, statement string, args ...any) ([][]string, error)
	// claim takes a partition's offset over for an epoch, unless a later one has it, and returns both
	// as they are then. An offset that was stored under an epoch below void counts no more: -1.
	claim(ctx context.Context, o claim) (next int64, epoch uint64, err error)
	begin(ctx context.Context) (transaction, error)
	// beginSlice begins a transaction that runs beside others of the task, and sees what they commit meanwhile.
	beginSlice(ctx context.Context) (transaction, error)
	// forStream returns the database that replaces this one for a stream. Its sessions skip foreign
	// keys if they may, and wait for slow statements.
	forStream(ctx context.Context) (database, error)
	// renew gives the next transaction a new session. After a failover, the present one may be on a
	// server that has become read-only.
	renew()
	// checksForeignKeys reports whether foreign keys and triggers apply to a stream's rows.
	// foreignKeyFix says how to switch them off.
	checksForeignKeys() bool
	foreignKeyFix() string
	close() error
	catalog
	definer
	errorRules
}

// catalog reads the definitions of tables.
type catalog interface {
	// columns returns a table's columns; none: there is no such table.
	columns(ctx context.Context, table string) ([]column, error)
	// unique reports whether a table has a unique index on just these columns that upserts can use.
	unique(ctx context.Context, table string, columns []string) (bool, error)
	// indexed reports whether an index begins with a column.
	indexed(ctx context.Context, table, column string) (bool, error)
	// parents returns the tables whose deletes the server carries on to other rows, as by ON DELETE CASCADE.
	parents(ctx context.Context) ([]string, error)
	// ties returns what makes the changes of one row matter to other rows, such as a trigger; empty: nothing.
	ties(ctx context.Context, table string) (string, error)
	// triggers returns the name of each trigger that runs for a stream's rows, and its fix.
	triggers(ctx context.Context, table string) ([][]string, error)
	// hasDependents reports whether users have put objects on a table that would follow its rename.
	hasDependents(ctx context.Context, table string) (bool, error)
	// tableNames returns the tables of all schemas, without the schema.
	tableNames(ctx context.Context) ([][]string, error)
	// foldsNames reports whether the server ignores the case of tables' names.
	foldsNames(ctx context.Context) bool
	// privileges returns what the user lacks for a table. With own, it is one of the sink's own tables.
	privileges(ctx context.Context, table string, own bool) ([]privilege, error)
}

// privilege is a privilege that the sink's user lacks.
type privilege struct {
	message, fix string
	// ofTable is true if it concerns only one table, and creates if new tables need it.
	ofTable, creates bool
}

// definer runs DDL. An open transaction can continue after the server's error, and includes the
// change unless the dialect commits at DDL.
type definer interface {
	// define runs a statement that only adds. That somebody else was faster is no error.
	define(ctx context.Context, statement string) error
	// widen is define for a statement that changes a column's type. It keeps the column's views.
	widen(ctx context.Context, table, column, statement string) error
	// lock makes later changes wait for a statement of a killed task, which the server still runs.
	// It reports whether it has got the lock in time. unlock does nothing without it.
	lock(ctx context.Context, name string) (bool, error)
	unlock()
	// alter runs a statement that an old task must not run.
	alter(ctx context.Context, statement string) error
	// createAs creates a table with the columns of a query.
	createAs(ctx context.Context, table, query string) error
	renameTable(ctx context.Context, from, to string) error
	// convertColumn gives a column another type, and converts its values.
	convertColumn(ctx context.Context, table string, c *column, typ string) error
	// dropKeyClauses completes an ALTER TABLE that drops the primary key.
	dropKeyClauses(ctx context.Context, tgt *target) (string, error)
	// afterFailure is called after a rollback. It reports whether that has undone DDL.
	afterFailure() (undidDDL bool)
}

// errorRules interpret the errors of a driver.
type errorRules interface {
	judge(err error) verdict
	causeOf(err error) cause
	// clash reports a row that was refused because of another one.
	clash(err error) bool
	// foreignKey reports whether a foreign key has rejected a change.
	foreignKey(err error) bool
	// unfilled reports whether the server has rejected rows of a shape because they lack a required column.
	unfilled(err error, s *shape) bool
	// unfit returns the way out where the server refuses a table's definition for what it is: with too many columns, or
	// too large ones. Empty: the error has another cause.
	unfit(err error) string
	// explain puts an error of the driver into words, with the way out where there is one.
	explain(err error) error
}

// cause names the errors of DDL after which the sink tries another way.
type cause uint8

// The causes.
const (
	otherCause cause = iota
	rowTooLarge
	invalidDefault
	noSchema
	denied
	// noConversion means that the server cannot convert between two types, whatever the values are.
	noConversion
)

// transaction is one that is open. After commit, rollback does nothing.
type transaction interface {
	// store keeps a partition's next offset, unless the partition was claimed by a later epoch: false.
	store(ctx context.Context, o claim, next int64) (bool, error)
	// apply does one thing to the rows of all changes, with one statement. When that fails, the
	// transaction is as before. It returns how many rows it found or wrote; -1: it can't tell.
	apply(ctx context.Context, do action, tgt *target, s *shape, list []change) (int64, error)
	// truncate empties a table, and calls moved when a part of that is done. After an error that is
	// judged refused, the transaction can go on.
	truncate(ctx context.Context, tgt *target, moved func()) error
	// deleteEqual deletes one equal row for each change from a table without a key, and returns their
	// number. insert writes rows to another table, and leaves out those that the server refuses.
	deleteEqual(ctx context.Context, tgt *target, list []change, insert func(*target, []change) error) (int64, error)
	commit(ctx context.Context) error
	rollback()
	statements
}

// statements runs SQL in a transaction. Statements have ? for arguments, behind all names.
type statements interface {
	exec(ctx context.Context, statement string, args ...any) error
	// execAll runs statements in order, in one round trip if the server allows it.
	execAll(ctx context.Context, list []string) error
	// count runs a statement, and returns the number of rows that it has found.
	count(ctx context.Context, statement string) (int64, error)
	// query returns rows of texts that are not null.
	query(ctx context.Context, statement string, args ...any) ([][]string, error)
	// savepoint returns the function that keeps or undoes the later statements.
	savepoint(ctx context.Context) (end func(keep bool) error, err error)
}

// pipeliner is a transaction that can write few changes of many tables in one round trip.
type pipeliner interface {
	// pipelines reports whether a table's changes suit sendPipeline.
	pipelines(tgt *target, list []change) bool
	// sendPipeline reports whether all changes were written.
	sendPipeline(ctx context.Context, list []tableChanges) (complete bool, err error)
}

// tableChanges are the deletes and the upserts of one table.
type tableChanges struct {
	table         *target
	deletes, rows []change
}

// loader is a transaction with a bulk load, which does not suit all tables and rows.
type loader interface {
	// load returns the number of rows that it has written, also with an error of the type unloaded.
	load(ctx context.Context, tgt *target, list []change, replace bool) (int, error)
}

// expecter is a transaction that can prepare a statement while the server works on the one before.
type expecter interface {
	// expect announces the apply after the next one. It does not block, and the list is in use until the transaction ends.
	expect(do action, list []change)
}

// claim names an offset: whose, and of which topic partition.
type claim struct {
	table, connector string
	tp               connectors.TopicPartition
	epoch, void      uint64
	// next is the offset that the database had last, as far as the task knows.
	next int64
}

// action is what is done to the rows of a table.
type action uint8

const (
	doUpsert action = iota
	doInsert
	doUpdate
	doDelete
)

func (a action) String() string {
	return [...]string{"write to", "insert into", "update", "delete from"}[a]
}

// verdict is what an error of the server's means for the sink.
type verdict uint8

const (
	// lasting: somebody has to act.
	lasting verdict = iota
	// passing: it may go away by itself; connections that are lost are of this kind.
	passing
	// refused: values of a row are to blame; other rows may well pass.
	refused
	// gaveWay: the transaction was rolled back for another one's sake.
	gaveWay
	// outdated: the table is not as it was when it was looked at.
	outdated
)

// settings are what the keys say beside connection.url.
type settings struct {
	user, password                  string
	sslMode, sslCA, sslCert, sslKey string
	access                          connectors.DatabaseAccess
	// zeroNull: dates that the target can't have become NULL.
	zeroNull bool
}

// retriableIf marks an error as one that may pass.
func retriableIf(passes bool, err error) error {
	if passes {
		return connectors.Retriable(err)
	}
	return err
}

// loadLeast is the number of rows from which on a bulk load is worth its checks.
const loadLeast = 500

// unloaded is the reason why INSERT must write some rows. The transaction can go on.
type unloaded string

func (u unloaded) Error() string { return string(u) }

// The keys that the dialects' messages name.
const (
	keyURL         = "connection.url"
	keySSLCA       = "connection.ssl.ca"
	keySSLCert     = "connection.ssl.cert"
	keySSLKey      = "connection.ssl.key"
	keyTableFormat = "table.name.format"
	keyKeyMode     = "pk.mode"
	keyKeyFields   = "pk.fields"
	keyExclude     = "field.exclude.list"
)

// lockWaitSeconds bounds the wait of DDL for other sessions, whose later statements queue up behind it.
const lockWaitSeconds = "20"
