package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var _ connectors.Stager = (*task)(nil)

// stream is the state of a task that reads stream topics. Their records come in commit order, and the source has
// checked them. So the task switches off the target's foreign keys, and commits only whole source transactions.
//
//	Stage, Flush ──► streamtake.go ──► pending changes ──► streamwrite.go ──┐
//	FollowTable ──► streamevent.go, streamcolumns.go, streamreload.go ──────┴─► one transaction with the offsets
type stream struct {
	*task
	catalog
	routes map[routeID]*route
	cascades

	// tx is the open transaction, or nil. fenced are the offsets that it has stored.
	tx     eventTx
	fenced map[connectors.TopicPartition]int64
	// staged means that tx has records or events that the task no longer holds.
	staged bool
	// interrupted means that define has rolled tx back.
	interrupted bool
	// inEvent is set during FollowTable. eventID is unique to the event, and the same in each attempt.
	inEvent bool
	eventID string
	// outdated are the tables whose last error may have come from cached columns.
	outdated map[string]bool
	// nextKeys has the new key of each shard that waits for the others, by copyID. Retries fill it after a restart.
	nextKeys map[string][]string
}

// errWriteAgain reports that the sink has rolled its transaction back, because DDL would wait for its locks.
var errWriteAgain = connectors.Retriable(errors.New("a table had to change first; the sink writes the rows again"))

// enterStream switches the task to stream topics. It does nothing if that has happened.
func (t *task) enterStream(ctx context.Context) error {
	if t.stream != nil {
		return nil
	}
	switch c := t.parallel.connector.(type) {
	case mysqlConnector:
		c.conf = c.conf.Clone()
		c.conf.ReadTimeout = 0 // statements may read or rewrite a whole table
		c.conf.Params["foreign_key_checks"], c.conf.Params["lock_wait_timeout"] = "0", lockWaitSeconds
		db, err := c.connect(ctx)
		if err != nil {
			return err
		}
		db.(*mysqlDatabase).db.SetMaxOpenConns(3) // a transaction, the session for DDL, and catalog queries
		_ = t.db.close()
		t.db = db
	case pgConnector:
		t.db.(*pgDatabase).role = roleWanted
	}
	if err := t.createPositions(ctx); err != nil {
		return err
	}
	s := &stream{task: t, routes: map[routeID]*route{}, outdated: map[string]bool{}}
	if err := s.loadCopies(ctx); err != nil {
		return err
	}
	t.stream = s
	return nil
}

// Stage implements connectors.Stager.
func (t *task) Stage(ctx context.Context) error {
	if err := t.enterStream(ctx); err != nil {
		t.reset()
		return err
	}
	return t.stream.writeBatch(ctx, false)
}

// writeBatch writes the records that were put, and commits if asked to.
func (s *stream) writeBatch(ctx context.Context, commit bool) error {
	defer func() { s.batch = nil }()
	for attempt := 1; ; attempt++ {
		err := s.writeRecords(ctx)
		if err == nil && commit {
			err = s.commit(ctx)
		}
		if err == nil {
			s.staged = !commit
			return nil
		}
		se, server := errors.AsType[*serverError](err)
		brief := errors.Is(err, errWriteAgain) || server && (se.verdict == gaveWay || se.verdict == outdated)
		again := brief && connectors.IsRetriable(err) && !s.staged && attempt < flushes
		if err = s.abort(ctx, err); !again {
			return err
		}
	}
}

// begin opens the transaction unless it is open, and stores the offsets in it. That fences an old task.
func (s *stream) begin(ctx context.Context) error {
	if s.tx == nil {
		lifetime := ctx
		if !s.postgres() { // database/sql rolls a transaction back when its context ends
			lifetime = context.WithoutCancel(ctx)
		}
		tx, err := s.db.begin(lifetime)
		if err != nil {
			return connectors.Retriable(s.failure("begin", err))
		}
		s.tx, s.fenced = tx.(eventTx), nil
	}
	if maps.Equal(s.fenced, s.offsets) {
		return nil
	}
	s.fenced = maps.Clone(s.offsets)
	if err := s.store(ctx, s.tx); err != nil {
		return connectors.Retriable(err) // it is no table's error
	}
	return nil
}

// checkpoint commits the transaction with the offsets and the changed copies.
func (s *stream) checkpoint(ctx context.Context) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	if err := s.storeCopies(ctx); err != nil {
		return err
	}
	if err := s.tx.commit(ctx); err != nil {
		if s.db.foreignKey(err) { // a deferred one
			err = fmt.Errorf("%w: %s", err, s.replicaFix())
		}
		// The outcome may be unknown, and a new task reads it from the database.
		return connectors.Restart(s.failure("cannot commit", err))
	}
	s.tx, s.staged = nil, false
	s.flushed()
	s.copiesCommitted()
	return nil
}

// commit ends a batch or an event.
func (s *stream) commit(ctx context.Context) error {
	if len(s.offsets) == 0 {
		return nil
	}
	if err := s.checkpoint(ctx); err != nil {
		return err
	}
	clear(s.offsets)
	clear(s.outdated)
	return nil
}

func (s *stream) rollback() {
	if s.tx != nil {
		s.tx.rollback()
		s.tx = nil
	}
}

// discard forgets all that is not committed.
func (s *stream) discard() {
	s.rollback()
	s.forget()
	s.restoreCopies()
	s.staged, s.cascades, s.replacer.pending = false, cascades{}, replaced{}
	clear(s.offsets)
	clear(s.routes)
	if p, ok := s.db.(*pgDatabase); ok && p.altered { // the rollback has undone DDL
		p.altered = false
		clear(s.tables)
	}
}

// abort discards the transaction after err, and returns the error for the worker.
func (s *stream) abort(ctx context.Context, err error) error {
	s.discard()
	if p, ok := s.db.(*pgDatabase); ok && p.role == roleDenied {
		p.role = roleWanted // the user may have got the privilege
	}
	if tp, ok := errors.AsType[notMine](err); ok {
		return s.whose(ctx, tp.TopicPartition)
	}
	return err
}

// tableError classifies the error of a statement on a table, and forgets the table's cached columns. writeBatch tries
// once more with fresh columns. Otherwise the table is suspended, because retries would stop all other tables.
func (s *stream) tableError(name string, err error) error {
	if errors.Is(err, errWriteAgain) {
		return err
	}
	delete(s.tables, name)
	if se, ok := errors.AsType[*serverError](err); ok && se.verdict == outdated {
		if s.outdated[name] || s.staged {
			err = se
		}
		s.outdated[name] = true
		clear(s.tables)
	}
	return tables.OfTable(name, err)
}

// blocked returns a table's error with one of the table's records.
func (s *stream) blocked(name string, r *record.Record, err error) error {
	return tables.Blocks(partitionOf(r), r.Offset, s.tableError(name, err))
}

// exec runs a statement on a table in the transaction, and returns the number of rows that it has found.
func (s *stream) exec(ctx context.Context, table, statement string) (int64, error) {
	if err := s.begin(ctx); err != nil {
		return 0, err
	}
	n, err := s.tx.count(ctx, statement)
	s.moved()
	return n, s.failed("write to "+table, err)
}

// query runs a query on a table in the transaction.
func (s *stream) query(ctx context.Context, table, statement string, args ...any) ([][]string, error) {
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	rows, err := s.tx.query(ctx, statement, args...)
	return rows, s.failed("read "+table, err)
}

func (t *task) postgres() bool {
	_, is := t.dialect.(pgDialect)
	return is
}

// needsStream returns an error if the config has a setting that only works on stream topics.
func (t *task) needsStream() error {
	var key string
	switch f := t.following; {
	case f.Shape != tables.Mirror:
		key = tables.TableShape
	case f.Shard != "":
		key = tables.ShardColumn
	case f.Keyless:
		key = tables.KeylessEnabled
	case f.Rename:
		key = tables.RenameEnabled
	case f.Retype:
		key = tables.RetypeEnabled
	default:
		return nil
	}
	return fmt.Errorf("%s needs a stream topic that begins with table events: set %s and %s=true in the source, "+
		"and read that topic from its start", key, connectors.StreamTopicKey, connectors.TableEventsKey)
}
