package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// PostgreSQL applies an event in one transaction. MySQL commits each DDL statement, so there the sink commits its
// copies before each statement, with the offset of the event itself. A new task gets the event again and continues.

// streamTx is the transaction of a task that reads stream topics. It can outlive a call of the task.
type streamTx struct {
	*session
	schema  *schema
	counts  *counters
	offsets *offsetTable
	copies  *copyStore
	// tx is the open transaction, or nil. fenced are the offsets that it has stored.
	tx     sqldb.Transaction
	fenced map[connectors.TopicPartition]int64
	// staged means that tx has records or events that the task no longer holds.
	staged bool
	// interrupted means that DDL has rolled tx back.
	interrupted bool
	inEvent     bool
	// outdated are the tables whose last error may have come from cached columns.
	outdated map[string]bool
}

// errWriteAgain reports that the sink has rolled its transaction back, because DDL would wait for its locks.
var errWriteAgain = connectors.Retriable(errors.New("a table had to change first; the sink writes the rows again"))

// begin opens the transaction unless it is open, and stores the offsets in it. That fences an old task.
func (s *streamTx) begin(ctx context.Context) error {
	if s.tx == nil {
		tx, err := s.db.Begin(ctx)
		if err != nil {
			return connectors.Retriable(s.failure("begin", err))
		}
		s.tx, s.fenced = tx, nil
	}
	if maps.Equal(s.fenced, s.offsets.next) {
		return nil
	}
	s.fenced = maps.Clone(s.offsets.next)
	if err := s.offsets.store(ctx, s.tx); err != nil {
		return connectors.Retriable(err) // it is no table's error
	}
	return nil
}

// checkpoint commits the transaction with the offsets and the changed copies.
func (s *streamTx) checkpoint(ctx context.Context) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	if err := s.copies.write(ctx, s.tx); err != nil {
		return err
	}
	if err := s.tx.Commit(ctx); err != nil {
		return s.commitError(err)
	}
	s.tx, s.staged = nil, false
	maps.Copy(s.offsets.known, s.offsets.next)
	s.counts.report(s.tc)
	s.copies.noteCommit()
	return nil
}

// commitError explains the error of a commit.
func (s *streamTx) commitError(err error) error {
	if s.db.ForeignKey(err) { // a deferred one
		err = fmt.Errorf("%w: %s", err, s.db.ForeignKeyFix())
	}
	// The outcome may be unknown, and a new task reads it from the database.
	return connectors.Restart(s.failure("cannot commit", err))
}

// commit ends a batch or an event.
func (s *streamTx) commit(ctx context.Context) error {
	if len(s.offsets.next) == 0 {
		return nil
	}
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	clear(s.offsets.next)
	clear(s.outdated)
	return nil
}

func (s *streamTx) rollback() {
	if s.tx != nil {
		s.tx.Rollback()
		s.tx = nil
	}
}

// tableError classifies the error of a statement on a table, and forgets the table's cached columns. writeBatch tries
// once more with fresh columns. Otherwise the table is suspended, because retries would stop all other tables.
func (s *streamTx) tableError(name string, err error) error {
	if errors.Is(err, errWriteAgain) {
		return err
	}
	delete(s.schema.tables, name)
	if se, ok := errors.AsType[*serverError](err); ok && se.verdict == sqldb.Outdated {
		if s.outdated[name] || s.staged {
			err = se
		}
		s.outdated[name] = true
		clear(s.schema.tables)
	} else if ok && s.db.CauseOf(se) == sqldb.LockTimeout {
		err = connectors.WithCode(&lockError{table: name, err: se}, connectors.CodeTableLocked, "")
	}
	return tables.OfTable(name, err)
}

// blocked returns a table's error with one of the table's records.
func (s *streamTx) blocked(name string, r *record.Record, err error) error {
	return tables.Blocks(partitionOf(r), r.Offset, s.tableError(name, err))
}

// exec runs a statement on a table in the transaction, and returns the number of rows that it has found.
func (s *streamTx) exec(ctx context.Context, table, statement string) (int64, error) {
	if err := s.begin(ctx); err != nil {
		return 0, err
	}
	n, err := s.tx.Count(ctx, statement)
	s.moved()
	return n, s.failed("write to "+table, err)
}

// query runs a query on a table in the transaction.
func (s *streamTx) query(ctx context.Context, table, statement string, args ...any) ([][]string, error) {
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	rows, err := s.tx.Query(ctx, statement, args...)
	return rows, s.failed("read "+table, err)
}

// execAll runs statements on a table in order.
func (s *streamTx) execAll(ctx context.Context, table string, statements []string) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.moved()
	_, err := s.tx.ExecAll(ctx, statements)
	return s.failed("write to "+table, err)
}

// attempt runs write in a savepoint, and undoes it unless it returns true.
func (s *streamTx) attempt(ctx context.Context, write func() (keep bool, err error)) (undone bool, err error) {
	end, err := s.tx.Savepoint(ctx)
	if err != nil {
		return false, s.failure("set a savepoint", err)
	}
	keep, err := write()
	if err != nil {
		return false, err
	}
	defer s.moved()
	return !keep, s.failed("end a savepoint", end(keep))
}

// attemptFirst is attempt for a transaction that has only stored its offsets. It undoes the write
// by beginning again, which saves the two round trips of a savepoint.
func (s *streamTx) attemptFirst(ctx context.Context, write func() (keep bool, err error)) (undone bool, err error) {
	defer s.moved()
	if keep, err := write(); keep || err != nil {
		return false, err
	}
	s.rollback()
	return true, s.begin(ctx)
}

// beforeDefine ends the transaction if DDL would commit it, or wait for its locks.
func (s *streamTx) beforeDefine(ctx context.Context) error {
	if err := s.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	switch {
	case !s.traits.CommitsAtDDL:
	case s.inEvent:
		return s.checkpoint(ctx)
	case s.tx != nil:
		s.rollback()
		s.interrupted = true
	}
	return nil
}

func (s *streamTx) lock(ctx context.Context) error { return s.lockDDL(ctx) }

func (s *streamTx) beforeAlter(ctx context.Context) error {
	if err := s.lockDDL(ctx); err != nil {
		return err
	}
	return s.beforeDefine(ctx)
}
