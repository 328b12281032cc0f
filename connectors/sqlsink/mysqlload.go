package sqlsink

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
)

// LOAD DATA LOCAL saves the server a third of its work, but it is more lenient than INSERT: it stores what it can of
// an invalid row, and only warns. So each statement has a savepoint. At any warning or error the sink goes back to it,
// and INSERT writes the rows or finds the guilty ones.

// The number of rows in one LOAD DATA begins at loadLeast, and follows the server's speed. Fewer rows are not worth
// the checks. Galera can commit in the middle of a statement with more than 10,000.
const loadLeast, loadMost = 500, 5000

// loadPace is how long a statement should take at most. It may lock the table's AUTO_INCREMENT for so long.
const loadPace = 500 * time.Millisecond

// loading is what the sink remembers of LOAD DATA into a table.
type loading struct {
	// insert and replace say when to try again after the table or its rows did not suit.
	insert, replace guess
	rows            int    // of the next statement
	reported        string // the last reason for INSERT in the log
}

// unloaded is the reason why INSERT must write some rows. The transaction can go on.
type unloaded string

func (u unloaded) Error() string { return string(u) }

// load writes the first changes of a list with LOAD DATA where that gives the same result as INSERT, and returns their
// number.
func (t *task) load(ctx context.Context, tx transaction, tgt *target, list []change) (int, error) {
	m, ok := tx.(*mysqlTransaction)
	if !ok || len(list) < loadLeast || !t.v.Bool(LoadData) {
		return 0, nil
	}
	if end := slices.IndexFunc(list, func(c change) bool { return !c.joins(list[0]) }); end >= 0 {
		list = list[:end]
	}
	do := t.actionFor(list[0])
	if len(list) < loadLeast || do != doInsert && do != doUpsert {
		return 0, nil
	}
	again := &tgt.loading.insert
	replace := do == doUpsert && !allFresh(list) || !again.due()
	if replace {
		if again = &tgt.loading.replace; do == doInsert || !again.due() {
			return 0, nil
		}
		if err := t.look(ctx); err != nil {
			return 0, err
		}
	}
	// REPLACE would delete the rows that refer to a parent's, if only until the sink undoes it.
	n, err := 0, error(unloaded("a foreign key refers to the table"))
	if !replace || !t.parents[strings.ToLower(tgt.name)] {
		n, err = m.load(ctx, tgt, list, replace)
	}
	if err == nil {
		*again = guess{}
		return n, nil
	}
	again.wrong() // also if the transaction is lost: a proxy may hang up on each LOAD DATA
	why, ok := errors.AsType[unloaded](err)
	if !ok {
		return 0, t.failure(do.String()+" "+tgt.name, err)
	}
	if tgt.loading.reported != string(why) {
		tgt.loading.reported = string(why)
		t.tc.Logger.Info("writing with INSERT, which is slower than LOAD DATA", "table", tgt.name, "reason", string(why))
	}
	return n, nil
}

// load returns the number of rows that it has written, also with an error of the type unloaded.
func (m *mysqlTransaction) load(ctx context.Context, tgt *target, list []change, replace bool) (int, error) {
	columns, err := loadColumns(tgt, list[0].shape)
	if err != nil {
		return 0, err
	}
	if err := m.suits(ctx, tgt, replace); err != nil {
		return 0, err
	}
	deleted, err := m.deleted(ctx)
	if err != nil {
		return 0, err
	}
	l := &loadStatement{m: m, table: tgt.name, columns: columns, replace: replace, deleted: deleted}
	for done := 0; done < len(list); {
		size := max(tgt.loading.rows, loadLeast)
		rows, began := &loadRows{list: list[done:min(done+size, len(list))]}, time.Now()
		if err := l.guarded(ctx, rows); err != nil {
			tgt.loading.rows = 0
			return done, err
		}
		if done += rows.sent; rows.sent < len(rows.list) {
			return done, unloaded("a value is too large for it, or has no form in it")
		}
		tgt.loading.rows = min(loadMost, 2*size, int(float64(rows.sent)*float64(loadPace)/float64(time.Since(began)+1)))
	}
	return len(list), nil
}

// loadStatement is a LOAD DATA into a table that suits it.
type loadStatement struct {
	m              *mysqlTransaction
	table, columns string
	replace        bool
	deleted        int64 // the session's count of deleted rows before the first statement
}

// guarded runs the statement. If its result may differ from INSERT's, it undoes it and returns an unloaded.
func (l *loadStatement) guarded(ctx context.Context, rows *loadRows) error {
	if _, err := l.m.tx.ExecContext(ctx, "SAVEPOINT millrace"); err != nil {
		return l.m.refusal(err)
	}
	err := l.run(ctx, rows)
	if err == nil {
		return nil
	}
	if _, undo := l.m.tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT millrace"); undo != nil {
		if _, ok := errors.AsType[unloaded](err); ok {
			return undo
		}
		return err // it has ended the transaction, as a deadlock does
	}
	if me, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return unloaded(fmt.Sprintf("the server answers it with error %d", me.Number)) // its text may show a value
	}
	return unloaded(err.Error())
}

func (l *loadStatement) run(ctx context.Context, rows *loadRows) error {
	name, how := rand.Text(), "" // all connections of the process can ask for a reader by its name
	mysql.RegisterReaderHandler(name, func() io.Reader { return rows })
	defer mysql.DeregisterReaderHandler(name)
	if l.replace {
		how = " REPLACE"
	}
	res, err := l.m.tx.ExecContext(ctx, "LOAD DATA LOCAL INFILE 'Reader::"+name+"'"+how+" INTO TABLE "+
		mysqlDialect{}.quote(l.table)+" CHARACTER SET utf8mb4 "+l.columns)
	if err != nil {
		return err
	}
	var warnings int
	if err := l.m.tx.QueryRowContext(ctx, "SHOW COUNT(*) WARNINGS").Scan(&warnings); err != nil {
		return err
	}
	// A replaced row counts twice.
	if n, err := res.RowsAffected(); err != nil || warnings > 0 || n < int64(rows.sent) {
		return unloaded("the server warns of a row, which may be invalid or in the table already")
	}
	if !l.replace {
		return nil
	}
	// The server replaces a row in place, unless a foreign key refers to the table. Then it deletes the row, and maybe
	// those that refer to it. The sink can't see the foreign keys of other databases, but it sees this count.
	deleted, err := l.m.deleted(ctx)
	if err == nil && deleted != l.deleted {
		return unloaded("the server deletes rows to replace them")
	}
	return err
}

// deleted returns the number of rows that the session has deleted.
func (m *mysqlTransaction) deleted(ctx context.Context) (n int64, err error) {
	var name string
	err = m.tx.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Handler_delete'").Scan(&name, &n)
	return n, m.refusal(err)
}
