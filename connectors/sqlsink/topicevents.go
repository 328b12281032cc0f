package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// Each partition of an ordinary topic has its own copy of a table event, and no partition waits for
// another. An event locks the offsets of all partitions of its topic. Every flush locks its offsets,
// so no task commits rows or applies events of the topic meanwhile.

// topicEvents applies the table events of ordinary topics.
type topicEvents struct {
	*session
	schema  *schema
	changes *changeSet
	names   *tableNamer
	offsets *offsetTable
	marker  *marker
}

// follow applies the event of one partition, and commits the partition's state with its offset.
func (t *topicEvents) follow(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	e.Definition = nil // names identify tables and columns, so the source reloads renamed ones
	target := &topicTarget{events: t, event: &e, tp: partitionOf(sample)}
	target.tableEditor = &tableEditor{session: t.session, schema: t.schema, run: target}
	// New tables and columns come first: other tasks may be adding them too, outside the lock.
	if name, c, err := target.Locate(ctx, sample); err == nil {
		target.name = name
		delete(t.schema.tables, name) // another task may have dropped the table or a column
		if err := target.Ensure(ctx, name, c); err != nil && !isLasting(ctx, err) {
			return nil, err
		}
	}
	for attempt := 1; ; attempt++ {
		found, err := t.apply(ctx, target, sample)
		if err == nil {
			t.offsets.known[target.tp] = sample.Offset + 1
			return found, nil
		}
		t.schema.afterFailure()
		if tp, ok := errors.AsType[notMine](err); ok {
			return nil, t.offsets.whose(ctx, tp.TopicPartition)
		}
		if se, server := errors.AsType[*serverError](err); !server || se.verdict != sqldb.GaveWay || attempt == flushes {
			return nil, err
		}
	}
}

func (t *topicEvents) apply(
	ctx context.Context, target *topicTarget, sample *record.Record,
) (*connectors.Finding, error) {
	e, tp := target.event, target.tp
	tx, end, err := t.begin(ctx, e.Kind == connectors.TableReloadEnded && t.following.Truncate)
	if err != nil {
		return nil, t.failure("begin", err)
	}
	defer end()
	if target.claimed, err = t.lockOffsets(ctx, tx, tp, sample.Offset+1); err != nil {
		return nil, err
	}
	delete(t.schema.tables, target.name) // the lock's previous holder may have dropped the table or a column
	store := &positionStore{
		session: t.session, tx: tx, topic: tp.Topic, source: sqldb.ShortHash(e.Origin, e.Name), origin: e.Origin,
		stored: map[string]string{}, states: map[string]*follow.State{},
	}
	target.store = store
	follower := follow.New(t.tc, target, followOptions(t.session, t.names.namer.Format, store))
	follower.Following = tables.Following{
		Truncate: t.following.Truncate, Drop: t.following.Drop, Merge: t.following.Merge, Shape: tables.Mirror,
	}
	if err := follower.Load(ctx); err != nil {
		return nil, err
	}
	marks := store.marks()
	found, err := follower.FollowTable(ctx, *e, sample)
	if err != nil {
		return nil, err
	}
	if err := tx.Commit(ctx); err != nil {
		// The sink's marks depend on the outcome, and a new task reads them from the database.
		return nil, connectors.Restart(t.failure("cannot commit", err))
	}
	if own := store.states[strconv.Itoa(int(tp.Partition))]; own != nil {
		t.marker.setMarking(tp, own)
	}
	for _, name := range marks {
		if !slices.Contains(store.marks(), name) {
			t.marker.dropMarks(ctx, name)
		}
	}
	return found, nil
}

// begin begins a transaction that sees what others commit meanwhile. end rolls it back unless it is
// committed. slow allows a statement that reads a whole table.
func (t *topicEvents) begin(ctx context.Context, slow bool) (tx sqldb.Transaction, end func(), err error) {
	db := t.db
	if c := t.connector.ForSweep(); slow && c != nil {
		if db, err = c.Connect(ctx); err != nil {
			return nil, nil, err
		}
	}
	tx, err = db.BeginConcurrent(ctx)
	end = func() {
		if tx != nil {
			tx.Rollback()
		}
		if db != t.db {
			_ = db.Close()
		}
	}
	if err != nil {
		end()
	}
	return tx, end, err
}

// lockOffsets stores a partition's next offset, and returns the number of the topic's partitions that
// the connector reads.
func (t *topicEvents) lockOffsets(
	ctx context.Context, tx sqldb.Transaction, tp connectors.TopicPartition, next int64,
) (int, error) {
	claimed, err := tx.Query(ctx, "SELECT topic FROM "+t.dialect.Quote(t.v.String(OffsetsTable))+
		" WHERE connector=? AND topic=? ORDER BY kpartition FOR UPDATE", t.tc.Connector, tp.Topic)
	if err != nil {
		return 0, t.failure("lock offsets", err)
	}
	if mine, err := tx.Store(ctx, t.offsets.claim(tp, 0), next); err != nil {
		return 0, t.failure("store offsets", err)
	} else if !mine {
		return 0, notMine{tp}
	}
	return len(claimed), nil
}

// restore finds the reloads that are in progress, after the task has claimed its partitions. It
// reports whether the connector has read a stream topic instead.
func (t *topicEvents) restore(ctx context.Context) (isStream bool, err error) {
	table := t.statesTable()
	if columns, err := t.db.Columns(ctx, table); len(columns) == 0 {
		return false, t.failed("read columns of "+table, err)
	}
	rows, err := t.db.Texts(ctx, "SELECT topic, concat(kpartition), state FROM "+t.dialect.Quote(table)+
		" WHERE connector=?", t.tc.Connector)
	if err != nil && t.db.Judge(err) == sqldb.Lasting { // it is another user's, so this sink has not written to it
		t.tc.Logger.Debug("cannot read the positions of table events", "err", err)
		return false, nil
	}
	for _, row := range rows {
		s, err := parsePosition(table, row[1], row[2])
		if err != nil || s.Partition < 0 {
			return err == nil, err
		}
		if s.Side() != "" {
			t.marker.setMarking(connectors.TopicPartition{Topic: row[0], Partition: s.Partition}, s)
		}
	}
	return false, t.failed("read "+table, err)
}

// topicTarget is the follow.Target of one event of an ordinary topic.
type topicTarget struct {
	*tableEditor
	events *topicEvents
	event  *connectors.TableEvent
	tp     connectors.TopicPartition
	store  *positionStore
	// name is the table in the target.
	name string
	// claimed is the number of the topic's partitions that the connector reads.
	claimed int
}

var _ follow.SideTables = (*topicTarget)(nil)

// Locate implements follow.Target.
func (t *topicTarget) Locate(ctx context.Context, sample *record.Record) (string, *record.ChangeEvent, error) {
	c, err := t.events.changes.readSample(sample)
	if err != nil {
		return "", nil, err
	}
	name, err := t.events.names.targetName(ctx, sample, c.Table)
	return name, c, err
}

// Inspect implements follow.Target. Other tasks may write the first rows at any time.
func (t *topicTarget) Inspect(ctx context.Context, table string) (follow.Copy, error) {
	tgt, err := t.schema.cachedTarget(ctx, table)
	if tgt == nil {
		return follow.Copy{}, err
	}
	found := follow.Copy{Exists: true, HasRows: true, Columns: tgt.Names}
	rows, err := t.store.tx.Query(ctx, "SELECT connector, topic FROM "+t.dialect.Quote(t.statesTable())+
		" WHERE target=? AND NOT (connector=? AND topic=? AND source=?) LIMIT 1",
		table, t.tc.Connector, t.tp.Topic, t.store.source)
	if len(rows) > 0 {
		found.Shared = fmt.Sprintf("another table also writes to it, through connector %s and topic %s (if it no longer "+
			"does, delete its rows from %s)", rows[0][0], rows[0][1], t.statesTable())
	} else if t.claimed > int(t.event.Partitions) { // it is lower while another task starts
		found.Shared = "the number of its topic's partitions has changed"
	}
	return found, t.failed("read "+t.statesTable(), err)
}

// CreateSide implements follow.SideTables. All partitions share one table of marks.
func (t *topicTarget) CreateSide(ctx context.Context, s *follow.State, src *record.Table, r follow.Reload) error {
	name := t.besideOffsets("millrace_reload_" + sqldb.ShortHash(t.tc.Connector, t.tp.Topic, s.Target, r.ID))
	if s.Details = name; slices.Contains(t.store.marks(), name) {
		return nil
	}
	return sideTable{t.tableEditor, s, name}.create(ctx, src, r.Side)
}

// ConvertSide implements follow.SideTables. The sink converts no table of an ordinary topic.
func (*topicTarget) ConvertSide(context.Context, *follow.State, follow.Conversion) (bool, error) {
	return false, nil
}

// ApplySide implements follow.SideTables.
func (t *topicTarget) ApplySide(
	ctx context.Context, s *follow.State, src *record.Table, rows follow.Stale,
) (bool, error) {
	return sideTable{t.tableEditor, s, marksOf(s)}.apply(ctx, src, rows)
}

// DropSide implements follow.SideTables. The table stays until a commit has ended its last use.
func (*topicTarget) DropSide(context.Context, *follow.State) error { return nil }

// exec lets the transaction continue after the server's error, so that the event's offset commits.
func (t *topicTarget) exec(ctx context.Context, table, statement string) (n int64, err error) {
	end, err := t.store.tx.Savepoint(ctx)
	if err == nil {
		n, err = t.store.tx.Count(ctx, statement)
		if undo := end(err == nil); undo != nil && (err == nil || lasts(t.failure("", err))) {
			return 0, connectors.Retriable(t.failure("end a savepoint", undo))
		}
	}
	return n, t.failed("write to "+table, err)
}

func (t *topicTarget) query(ctx context.Context, table, statement string, args ...any) ([][]string, error) {
	rows, err := t.db.Texts(ctx, statement, args...)
	return rows, t.failed("read "+table, err)
}

// The lock on the offsets already excludes other tasks.
func (*topicTarget) lock(context.Context) error        { return nil }
func (*topicTarget) beforeAlter(context.Context) error { return nil }

// The target's foreign keys apply to ordinary topics, also in a reload.
func (*topicTarget) checkDeletes(context.Context, string) error { return nil }
