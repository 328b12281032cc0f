package mysql

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// LOAD DATA LOCAL saves the server a third of its work, but it is more lenient than INSERT: it stores what it can of
// an invalid row, and only warns. So each statement has a savepoint. At any warning the sink goes back to it, and
// INSERT writes the rows or finds the guilty ones. If the server returns an error after it has asked for the rows,
// the driver closes the connection, so the whole transaction must be written again.

// The number of rows in one LOAD DATA begins at loadLeast, and follows the server's speed.
// Galera can commit in the middle of a statement with more than 10,000.
const loadMost = 5000

// loadPace is how long a statement should take at most. It may lock the table's AUTO_INCREMENT for so long.
const loadPace = 500 * time.Millisecond

// Load returns the number of rows that it has written, also with an error of the type unloaded.
func (m *mysqlTransaction) Load(ctx context.Context, tgt *sqldb.Table, list []sqldb.Change, replace bool) (int, error) {
	columns, err := loadColumns(tgt, list[0].Shape)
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
	l := &loadStatement{m: m, table: tgt.Name, columns: columns, replace: replace, deleted: deleted}
	for done := 0; done < len(list); {
		size := max(tgt.Loading.Rows, sqldb.LoadLeast)
		rows, began := &loadRows{list: list[done:min(done+size, len(list))]}, time.Now()
		if err := l.guarded(ctx, rows); err != nil {
			tgt.Loading.Rows = 0
			return done, err
		}
		if done += rows.sent; rows.sent < len(rows.list) {
			return done, sqldb.Unloaded("a value is too large for it, or has no form in it")
		}
		tgt.Loading.Rows = min(loadMost, 2*size, int(float64(rows.sent)*float64(loadPace)/float64(time.Since(began)+1)))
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
	me, isFromServer := errors.AsType[*mysql.MySQLError](err)
	if _, undo := l.m.tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT millrace"); undo != nil {
		if _, ok := errors.AsType[sqldb.Unloaded](err); ok {
			return undo
		}
		if verdict := l.m.db.Judge(err); isFromServer && (verdict == sqldb.Refused || verdict == sqldb.Lasting) {
			return sqldb.LoadRejected{Number: me.Number}
		}
		return err // a deadlock or an outage has ended the transaction
	}
	if isFromServer {
		return sqldb.Unloaded(fmt.Sprintf("the server answers it with error %d", me.Number)) // its text may show a value
	}
	return sqldb.Unloaded(err.Error())
}

func (l *loadStatement) run(ctx context.Context, rows *loadRows) error {
	name, how := rand.Text(), "" // all connections of the process can ask for a reader by its name
	mysql.RegisterReaderHandler(name, func() io.Reader { return rows })
	defer mysql.DeregisterReaderHandler(name)
	if l.replace {
		how = " REPLACE"
	}
	unprepared, _ := asScript(ctx) // MySQL cannot prepare it, and a name may have a semicolon
	res, err := l.m.tx.ExecContext(unprepared, "LOAD DATA LOCAL INFILE 'Reader::"+name+"'"+how+" INTO TABLE "+
		dialect{}.Quote(l.table)+" CHARACTER SET utf8mb4 "+l.columns)
	if err != nil {
		return err
	}
	var warnings int
	if err := l.m.tx.QueryRowContext(ctx, "SHOW COUNT(*) WARNINGS").Scan(&warnings); err != nil {
		return err
	}
	// A replaced row counts twice.
	if n, err := res.RowsAffected(); err != nil || warnings > 0 || n < int64(rows.sent) {
		return sqldb.Unloaded("the server warns of a row, which may be invalid or in the table already")
	}
	if !l.replace {
		return nil
	}
	// The server replaces a row in place, unless a foreign key refers to the table. Then it deletes the row, and maybe
	// those that refer to it. The sink can't see the foreign keys of other databases, but it sees this count.
	deleted, err := l.m.deleted(ctx)
	if err == nil && deleted != l.deleted {
		return sqldb.Unloaded("the server deletes rows to replace them")
	}
	return err
}

// deleted returns the number of rows that the session has deleted.
func (m *mysqlTransaction) deleted(ctx context.Context) (n int64, err error) {
	var name string
	err = m.tx.QueryRowContext(ctx, "SHOW SESSION STATUS LIKE 'Handler_delete'").Scan(&name, &n)
	return n, m.refusal(err)
}
