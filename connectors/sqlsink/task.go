package sqlsink

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// task reads either ordinary topics or stream topics.
type task struct {
	*session
	topics *topicSink
	events *topicEvents
	// stream is nil unless the task reads stream topics.
	stream *stream
	// hasStates means that the table of states exists.
	hasStates bool
	help      loadHelp
	// hasInherited means that FollowSchema has found or stored the record of the inherited objects.
	hasInherited bool
}

var (
	_ connectors.Durable       = (*task)(nil)
	_ connectors.Stager        = (*task)(nil)
	_ connectors.TableFollower = (*task)(nil)
)

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	s, err := newSession(ctx, tc)
	if err != nil {
		return err
	}
	s.followMigrations()
	t.session = s
	schema := newSchema(s)
	changes, names, offsets := newChangeSet(schema), newTableNamer(ctx, s), newOffsetTable(s)
	marks := &marker{session: s, schema: schema, changes: changes, markings: map[marked]*marking{}}
	t.topics = &topicSink{
		session: s, schema: schema, counts: schema.counts, changes: changes, replacer: newReplacer(schema),
		names: names, offsets: offsets, writer: newWriter(schema), marker: marks,
	}
	t.topics.parallel = newParallel(changes, offsets, t.topics.writer)
	t.events = &topicEvents{
		session: s, schema: schema, changes: changes, names: names, offsets: offsets, marker: marks,
	}
	table := s.v.String(OffsetsTable)
	return s.failed("cannot create table "+table, schema.defineInSchema(ctx, table, offsets.offsetsSQL()))
}

// resetStream discards a stream's uncommitted changes and cached routes.
func (t *task) resetStream() {
	if t.stream != nil {
		t.stream.discard()
		t.stream.changes.batch = nil
		clear(t.stream.offsets.behind)
	}
}

// HoldsOffsets lets the worker check the target for a restore. It writes only if a reported trigger
// is gone.
func (t *task) HoldsOffsets(ctx context.Context, committed map[connectors.TopicPartition]int64) bool {
	t.resetStream()
	if !t.topics.offsets.holds(ctx, committed) {
		return false
	}
	return t.stream == nil || t.stream.recheckTriggers(ctx) == nil
}

// Offsets implements connectors.Durable. It also takes the partitions over: from now on a task with
// an older epoch can't commit (I1).
func (t *task) Offsets(
	ctx context.Context, partitions []connectors.TopicPartition,
) (map[connectors.TopicPartition]int64, error) {
	t.resetStream() // the worker reads again from the committed offsets
	voids := map[connectors.TopicPartition]uint64{}
	for _, tp := range partitions {
		voids[tp] = 0
		if t.tc.VoidBelow != nil {
			voids[tp] = t.tc.VoidBelow(tp)
		}
	}
	stored, err := t.topics.offsets.takeOverAll(ctx, voids)
	if err != nil {
		return nil, err
	}
	out := map[connectors.TopicPartition]int64{}
	for tp, next := range stored {
		t.topics.offsets.known[tp] = next
		if next >= 0 {
			out[tp] = next
		}
	}
	if t.stream != nil {
		return out, nil
	}
	isStream, err := t.events.restore(ctx)
	if t.hasStates = t.hasStates || isStream; isStream {
		err = t.enterStream(ctx)
	}
	return out, err
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	if err := t.topics.offsets.settle(ctx, records); err != nil {
		return err
	}
	if t.stream == nil {
		return t.topics.put(ctx, records)
	}
	t.stream.changes.add(records)
	return nil
}

// Flush implements connectors.SinkTask.
func (t *task) Flush(ctx context.Context) error {
	if t.stream == nil {
		return t.topics.commit(ctx)
	}
	return t.stream.writeBatch(ctx, true)
}

// AllowCommits lists the offsets of the messages after which the next Flush may also commit.
func (t *task) AllowCommits(after map[connectors.TopicPartition][]int64) {
	if t.stream != nil {
		t.stream.seams = after
	}
}

// SpreadsSources lets a pipeline give its sources to several tasks.
func (*task) SpreadsSources() {}

// Stage implements connectors.Stager.
func (t *task) Stage(ctx context.Context) error {
	if err := t.enterStream(ctx); err != nil {
		t.topics.reset()
		return err
	}
	return t.stream.writeBatch(ctx, false)
}

// FollowTable implements connectors.TableFollower.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	if e.Stream {
		if err := t.enterStream(ctx); err != nil {
			return nil, err
		}
		return t.stream.follow(ctx, e, sample)
	}
	if t.stream != nil {
		return nil, fmt.Errorf("topic %s is no stream topic, but the sink has read one: use a connector for each kind",
			sample.From())
	}
	if err := t.createStates(ctx); err != nil {
		return nil, err
	}
	return t.events.follow(ctx, e, sample)
}

// enterStream switches the task to stream topics. It does nothing if that has happened.
func (t *task) enterStream(ctx context.Context) (err error) {
	if t.stream != nil {
		return nil
	}
	if err = t.createStates(ctx); err == nil {
		t.stream, err = newStream(ctx, t.topics)
	}
	return err
}

func (t *task) createStates(ctx context.Context) error {
	if t.hasStates {
		return nil
	}
	// A sink whose user may not create tables can use one that exists.
	columns, err := t.db.Columns(ctx, t.statesTable())
	if len(columns) == 0 && err == nil {
		err = t.db.Define(ctx, statesDeclaration(t.dialect, t.statesTable()))
	}
	t.hasStates = err == nil
	return t.failed("create table "+t.statesTable(), err)
}

func statesDeclaration(d sqldb.Dialect, table string) string {
	return d.CreateTable(table, []string{
		"connector varchar(191) NOT NULL", "topic varchar(249) NOT NULL", "source varchar(16) NOT NULL",
		"kpartition int NOT NULL", "target text NOT NULL", "state " + d.Traits().Document + " NOT NULL",
	}, []string{"connector", "topic", "source", "kpartition"})
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.session == nil {
		return nil
	}
	if t.stream != nil {
		t.stream.txn.rollback()
	}
	return errors.Join(t.db.Close(), t.topics.parallel.connections.closeAll())
}
