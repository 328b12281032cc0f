package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// dialect is what a kind of database says differently. It does no I/O and is shared.
type dialect interface {
	// parse makes the settings of a connection from connection.url and the keys beside it.
	parse(u *url.URL, k settings) (connector, error)
	// quote quotes a table's name, column a column's.
	quote(name string) string
	column(name string) string
	// checkTable refuses a table's name that the server would take for another one.
	checkTable(name string) error
	// checkColumns refuses columns that the server would take for one.
	checkColumns(src *record.Table) error
	// typeOf is the type of a column that is created for c.
	typeOf(c *record.Column, inKey bool) (string, error)
	// atOnce is the largest number of rows for one apply; batch is what batch.size says.
	atOnce(batch int) int
	// ladder orders the types that can be widened.
	ladder() map[string]rung
	createTable(name string, columns []string, key []string) string
	// addColumn adds a column. filled is what rows get that are there, or come without it; nil: null.
	addColumn(table, column, typ string, filled *string) string
	widenColumn(table string, c *column, typ string) string
	// tight is a type for the same values that needs less room in a row. Of one of so many texts in a key it is one that
	// needs less room in the index, and takes shorter values only.
	tight(typ string, inKey bool, texts int) string
}

// connector makes connections; it holds the password.
type connector interface {
	connect(ctx context.Context) (database, error)
	// shown says where to, without secrets.
	shown() string
}

// database is a target that is connected to. It connects anew by itself when a connection broke between transactions.
type database interface {
	// columns returns a table's columns; none: there is no such table.
	columns(ctx context.Context, table string) ([]column, error)
	// unique reports whether a table has a unique index on just these columns, where the server would not miss it when rows are written by them.
	unique(ctx context.Context, table string, columns []string) (bool, error)
	// parents returns the tables whose deletes the server carries on to rows that refer to theirs, as ON DELETE CASCADE has it.
	parents(ctx context.Context) ([]string, error)
	// ties returns what makes the changes of one row of a table matter to other rows, such as a trigger; empty: nothing.
	ties(ctx context.Context, table string) (string, error)
	// define runs a statement that changes tables, in a transaction of its own. That somebody else was faster is no error.
	define(ctx context.Context, statement string) error
	// texts is eventTx.query outside a transaction. PostgreSQL has one connection, so there it joins an open one.
	texts(ctx context.Context, statement string, args ...any) ([][]string, error)
	// claim takes a partition's offset over for an epoch, unless a later one has it, and returns both as they are then. An offset that was
	// stored under an epoch below void counts no more: -1.
	claim(ctx context.Context, o claim) (next int64, epoch uint64, err error)
	begin(ctx context.Context) (transaction, error)
	// beginSlice begins a transaction that runs beside others of the task, and sees what they commit meanwhile.
	beginSlice(ctx context.Context) (transaction, error)
	judge(err error) verdict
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
	close() error
}

// transaction is one that is open. After commit, rollback does nothing.
type transaction interface {
	// store keeps a partition's next offset, unless the partition was claimed by a later epoch: false.
	store(ctx context.Context, o claim, next int64) (bool, error)
	// apply does one thing to the rows of all changes, with one statement. When that fails, the transaction is as before. It returns how many rows
	// it found or wrote; -1: it can't tell.
	apply(ctx context.Context, do action, tgt *target, s *shape, list []change) (int64, error)
	// truncate empties a table, and calls moved when a part of that is done. After an error that is judged refused, the transaction can go on.
	truncate(ctx context.Context, tgt *target, moved func()) error
	commit(ctx context.Context) error
	rollback()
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

// dialects by the scheme of connection.url.
var dialects = map[string]dialect{
	"mysql": mysqlDialect{}, "mariadb": mysqlDialect{}, "postgres": pgDialect{}, "postgresql": pgDialect{},
}

// settings are what the keys say beside connection.url.
type settings struct {
	user, password                  string
	sslMode, sslCA, sslCert, sslKey string
	access                          connectors.DatabaseAccess
	// zeroNull: dates that the target can't have become NULL.
	zeroNull bool
}

const urlForms = "mysql://user:password@host:port/database or postgres://user:password@host:port/database"

// parseURL finds out how a database is spoken to, and where it is.
func parseURL(text string, k settings) (dialect, connector, error) {
	u, err := url.Parse(strings.TrimPrefix(text, "jdbc:"))
	if err != nil || u.Host == "" {
		return nil, nil, errors.New("the URL does not have the form " + urlForms)
	}
	d := dialects[u.Scheme]
	if d == nil {
		return nil, nil, fmt.Errorf("unknown database type %q; use mysql, mariadb or postgres", u.Scheme)
	}
	if strings.Trim(u.Path, "/") == "" {
		return nil, nil, errors.New("the URL has no database name: " + urlForms)
	}
	q := u.Query() // where JDBC's URLs have the login
	if u.User != nil {
		k.user = u.User.Username()
		if p, ok := u.User.Password(); ok {
			k.password = p
		}
	} else if q.Get("user") != "" {
		k.user = q.Get("user")
		if p := q.Get("password"); p != "" {
			k.password = p
		}
	}
	c, err := d.parse(u, k)
	return d, c, err
}

// retriableIf marks an error as one that may pass.
func retriableIf(passes bool, err error) error {
	if passes {
		return connectors.Retriable(err)
	}
	return err
}
