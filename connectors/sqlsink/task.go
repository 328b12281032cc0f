package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// ErrFenced: a newer owner of the same partitions writes to this database.
var ErrFenced = errors.New("a newer task has taken over these partitions")

type task struct {
	tc       connectors.TaskContext
	v        configdef.Values
	dialect  dialect
	db       database
	parallel parallel
	shown    string // where the database is
	policy   tables.Policy
	mode     action
	size     int // rows of one statement
	tables   map[string]*target
	owners   *tables.Owners
	rounder  *tables.Rounder
	namer    tables.Namer
	keyer    keyer
	// underscores: topics have them for points in tables' names.
	underscores bool
	// unquoted: a table can have its name in lower case. spellings are the names that were found.
	unquoted  bool
	spellings map[string]string
	// foldsNames is true if the server ignores the case of tables' names.
	foldsNames bool

	batch   []record.Record     // that were put since the last flush
	pending map[string]*pending // by target table
	order   []string
	offsets map[connectors.TopicPartition]int64
	events  tables.Reader
	// stale is true if a table has changed since some of its pending changes were taken.
	stale bool
	// limits has the offset of the first record of each partition that waits (wait.go).
	limits map[connectors.TopicPartition]int64
	// did is what the record does that was taken last; runs are those of the batch that do the same, one after the other.
	did  deed
	runs []run
	// parents are tables, in lower case, deletes from which the server carries on to rows that refer to theirs; looked is when they were asked for.
	parents map[string]bool
	looked  time.Time

	// unsure: the last commit may or may not have happened. Before the records come again, behind says what the database has.
	unsure bool
	behind map[connectors.TopicPartition]int64
	// known are the offsets that the database has confirmed. After a failover it may have earlier ones, and lack the rows between.
	known map[connectors.TopicPartition]int64

	// markings are the reloads in progress (reload.go). hasPositions means that the table of positions exists.
	markings     map[marked]*marking
	hasPositions bool

	following tables.Following
	replacer  replacer
	// stream is nil unless the task reads stream topics.
	stream *stream

	left                 tables.Left
	valuesLeft, rowsGone int64
	reported             [4]int64
}

var _ connectors.Durable = (*task)(nil)

// pending are the changes of one table since the last flush: the last of each key.
type pending struct {
	t *target
	// changes are in the order of their records. Those that a later change of their key has replaced stay.
	changes []change
	last    map[string]int // of each key, in changes
	// replaced: a key has had more than one change.
	replaced bool
	// deletes and writes: there are, or were, such among them.
	deletes, writes bool
	// emptied: the table was truncated before all of them, by the record of that index.
	emptied bool
	index   int
	// copies are the source tables of the changes, on a stream topic.
	copies []*tableCopy
	// keyless and versions mean that each change counts: the table has no key, or the shape history.
	keyless, versions bool
}

type change struct {
	table *record.Table
	shape *shape     // of a delete: its keys alone count
	row   record.Row // nil: delete
	key   record.Row // of a delete: the row that holds the key
	index int        // of its record in the batch
	// since is the index of the key's first change, until that of its next one; 0: there is none.
	since, until int
	// partial: the row lacks columns, and its shape is without them.
	partial bool
	// fresh: the source has just made the row.
	fresh bool
	// gone is the delete that the row came after. An insert needs it done.
	gone *change
}

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	if err := t.connect(ctx, tc); err != nil {
		return err
	}
	if err := t.defineInSchema(ctx, t.v.String(OffsetsTable), t.offsetsSQL()); err != nil {
		return fmt.Errorf("cannot create table %s: %w", t.v.String(OffsetsTable), t.db.explain(err))
	}
	return nil
}

// connect reads the config and logs in.
func (t *task) connect(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := parseConfig(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	t.tc, t.v, t.policy, t.mode = tc, v, policyOf(v), actions[v.String(InsertMode)]
	t.tables, t.pending, t.offsets = map[string]*target{}, map[string]*pending{}, map[connectors.TopicPartition]int64{}
	t.following = tables.FollowingOf(tc.Config)
	t.replacer = replacer{zeroDates: v.String(ZeroDates) == "null", nulBytes: v.String(tables.NULBytes) == "replace"}
	format, underscores := naming(tc.Config, v)
	t.owners, t.rounder = tables.NewOwners(tc, TableFormat, format), tables.NewRounder(tc, v)
	t.events, t.underscores, t.keyer = tables.Reader{Sink: "sql"}, underscores, newKeyer(v)
	t.behind, t.known, t.left = map[connectors.TopicPartition]int64{}, map[connectors.TopicPartition]int64{}, tables.Left{Logger: tc.Logger}
	d, c, err := address(v)
	if err != nil {
		return err
	}
	t.dialect, t.shown, t.size, t.namer = d, c.shown(), d.atOnce(int(v.Int(BatchSize))), namer(format, v, d)
	t.unquoted = unquoted(tc.Config, v, d)
	t.parallel.connector = c
	if t.db, err = c.connect(ctx); err != nil {
		return err
	}
	if m, ok := t.db.(*mysqlDatabase); ok {
		t.foldsNames = m.foldsNames(ctx)
	}
	return nil
}

// offsetsSQL makes the table of offsets.
func (t *task) offsetsSQL() string {
	q := t.dialect.quote
	return t.dialect.createTable(t.v.String(OffsetsTable), []string{
		q("connector") + " varchar(191) NOT NULL", q("topic") + " varchar(249) NOT NULL", q("kpartition") + " int NOT NULL",
		q("next_offset") + " bigint NOT NULL", q("epoch") + " bigint NOT NULL",
	}, []string{q("connector"), q("topic"), q("kpartition")})
}

func (t *task) claim(tp connectors.TopicPartition, void uint64) claim {
	return claim{table: t.v.String(OffsetsTable), connector: t.tc.Connector, tp: tp, epoch: t.tc.Epoch, void: void, next: t.confirmed(tp)}
}

// Offsets implements connectors.Durable. It also takes the partitions over: from now on a task with an older epoch can't commit (I1).
func (t *task) Offsets(ctx context.Context, partitions []connectors.TopicPartition) (map[connectors.TopicPartition]int64, error) {
	if t.stream != nil {
		t.stream.discard() // the worker reads again from the committed offsets
		t.batch = nil
	}
	out := map[connectors.TopicPartition]int64{}
	for _, tp := range partitions {
		var void uint64
		if t.tc.VoidBelow != nil {
			void = t.tc.VoidBelow(tp)
		}
		next, err := t.takeOver(ctx, tp, void)
		if err != nil {
			return nil, err
		}
		if t.known[tp] = next; next >= 0 {
			out[tp] = next
		}
	}
	if t.stream != nil {
		return out, nil
	}
	return out, t.restoreMarkings(ctx)
}

func (t *task) takeOver(ctx context.Context, tp connectors.TopicPartition, void uint64) (int64, error) {
	next, epoch, err := t.db.claim(ctx, t.claim(tp, void))
	if err != nil {
		return 0, t.failure("cannot take over the offsets", err)
	}
	if epoch > t.tc.Epoch {
		return 0, fmt.Errorf("partition %s-%d: %w (the newer task has epoch %d, this task has %d)", tp.Topic, tp.Partition, ErrFenced, epoch, t.tc.Epoch)
	}
	return next, nil
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	if err := t.settle(ctx, records); err != nil {
		return err
	}
	if t.batch == nil {
		t.batch = records
	} else {
		t.batch = append(slices.Clip(t.batch), records...)
	}
	if t.stream != nil {
		return nil
	}
	if err := t.needsStream(); err != nil && len(records) > 0 {
		t.reset()
		return err
	}
	for i := range records {
		r := &records[i]
		tp, index := partitionOf(r), len(t.batch)-len(records)+i
		if t.skips(r, tp) {
			continue
		}
		t.did = deed{}
		if err := t.take(ctx, r, index); err != nil {
			t.reset()
			return tables.BlameRecord(i, r, err)
		}
		t.offsets[tp] = max(t.offsets[tp], r.Offset+1)
		if n := len(t.runs); t.did.changes && (n == 0 || t.runs[n-1].deed != t.did) {
			t.runs = append(t.runs, run{t.did, index})
		}
	}
	if t.stale { // earlier rows would be encoded for the old types
		if err := t.retake(ctx, 0, len(t.batch)); err != nil {
			t.reset()
			return err
		}
	}
	return nil
}

// settle finds out what became of a commit whose answer was lost: inserts must not be done twice.
func (t *task) settle(ctx context.Context, records []record.Record) error {
	if !t.unsure {
		return nil
	}
	clear(t.behind)
	for i := range records {
		tp := connectors.TopicPartition{Topic: records[i].From(), Partition: records[i].Partition}
		if _, known := t.behind[tp]; known {
			continue
		}
		next, err := t.takeOver(ctx, tp, 0)
		if err == nil {
			err = t.lost(tp, next)
		}
		if err != nil {
			return err
		}
		t.behind[tp], t.known[tp] = next, next
	}
	t.unsure = false
	return nil
}

func (t *task) confirmed(tp connectors.TopicPartition) int64 {
	if next, ok := t.known[tp]; ok {
		return next
	}
	return -1 // as the row begins
}

// lost is an error where the database has an earlier offset than it had confirmed.
func (t *task) lost(tp connectors.TopicPartition, next int64) error {
	if next >= t.confirmed(tp) {
		return nil
	}
	return connectors.Restart(fmt.Errorf("the database has offset %d of %s-%d, although it had confirmed %d: it has lost its last changes, for example by a failover to a replica that was behind. The task continues from the database's offset", next, tp.Topic, tp.Partition, t.known[tp]))
}

// reset forgets what was put and not flushed: it comes again.
func (t *task) reset() {
	t.forget()
	clear(t.offsets)
	t.batch, t.runs, t.replacer.pending = nil, t.runs[:0], replaced{}
}

func (t *task) forget() {
	clear(t.pending)
	t.order, t.stale = t.order[:0], false
}

// valueError is about a value of one row that a statement was to be made of.
type valueError struct {
	row    int // in the statement's list
	column string
	err    error
}

func (e *valueError) Error() string { return fmt.Sprintf("column %s: %v", e.column, e.err) }
func (e *valueError) Unwrap() error { return e.err }

// valueErrors are those of all values of a list, in its order.
type valueErrors []*valueError

func (e valueErrors) Error() string { return e[0].Error() }

// add adds what appendRow has returned for a row.
func (e valueErrors) add(row int, err error) valueErrors {
	one, ok := errors.AsType[*valueError](err)
	if !ok {
		one = &valueError{err: err}
	}
	one.row = row
	return append(e, one)
}

// serverError is an error of the server's, with what it means.
type serverError struct {
	verdict verdict
	err     error
}

func (e *serverError) Error() string { return e.err.Error() }
func (e *serverError) Unwrap() error { return e.err }

// failure says what went wrong with a statement, and whether it may pass.
func (t *task) failure(what string, err error) error {
	v := t.db.judge(err)
	err = &serverError{v, fmt.Errorf("%s: %w", what, t.db.explain(err))}
	if v == passing || v == gaveWay || v == outdated {
		return connectors.Retriable(err)
	}
	return err
}

// failed is failure for what may have gone well.
func (t *task) failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return t.failure(what, err)
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.db == nil {
		return nil
	}
	if t.stream != nil {
		t.stream.rollback()
	}
	return errors.Join(t.db.close(), t.parallel.close())
}
