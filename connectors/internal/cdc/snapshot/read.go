package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// ChunkBytes is how many bytes of rows a chunk is meant to have; one of twice as many is cut (I8).
	ChunkBytes = 4 << 20
	// coldRows limits a chunk until the size of the table's rows is known.
	coldRows = 2048
	// reconnects is how often a table is tried again without progress.
	reconnects = 6
)

// Conn is a connection of a reader: how the tables of one kind of server are read. One goroutine at a time uses it. Errors that may pass are Retriable.
type Conn[K Name, P, T any] interface {
	Close()
	// Table looks a table up; nil: it is gone, or no longer captured. partial means that the read leaves out rows:
	// earlier chunks have had them, or they do not meet a condition. The columns must then tell their defaults if they
	// were added, because copies need these for the other rows.
	Table(ctx context.Context, id K, partial bool) (*Table[T], error)
	// Bound is the key of the last of so many rows of a span, as SQL literals; nil: there are fewer.
	Bound(ctx context.Context, t T, s Span, rows int) ([]string, error)
	// See makes the next Rows see the transactions of a Log.Emitted, which the log has before they become visible. It
	// returns the stream's position in that description.
	See(ctx context.Context, emitted string) (P, error)
	// Freeze has the next Rows see the table as it is at the returned place of the log.
	Freeze(ctx context.Context, t T) (P, error)
	// Rows reads a span, in the order of its key, and ends the transaction that See or Freeze has begun. For each row next gives the batch to put it into, or an error, which Rows returns
	// with the key of the row before; then the connection is closed. at is where the stream was.
	// Without an error, last is the key of the last row if s.MayEnd.
	Rows(ctx context.Context, t T, s Span, at P, next func() (*cdc.Batch, error)) (last []string, err error)
	// Create adds what tells of the table itself, before its initial snapshot; most add nothing.
	Create(ctx context.Context, t T, at P, b *cdc.Batch) error
	// End is a place of the log behind all that was read.
	End(ctx context.Context) (P, error)
}

// Table is what a snapshot must know of one.
type Table[T any] struct {
	Of       T
	Key      int    // columns of its primary key; 0: it has none
	Order    string // names what the key orders the rows by: a key of another order says nothing of what was read
	RowBytes int64  // of a row, about
	// Version may change with the table's definition where Shape does not.
	Version string
	// Identified means that the records have a key although Key is 0, so that a second read doubles no rows.
	Identified bool
	// Polled means that the log has no changes of the table. Key is 0, and one call of Rows reads it without Freeze.
	Polled bool
	// AsChanges means that Key is 0, and that the rows are sent as changes. Like those, they never
	// wait for a sink: a read that gives up would send them twice.
	AsChanges bool
	// Description is complete only with table events.
	Description
	// storage is set for a pass in storage order; see storageorder.go.
	storage *Storage[T]
}

// Span is a part of a table: the rows behind Lo, up to and with Hi, that meet Where. Empty: from the first row, to the last, all.
type Span struct {
	Lo, Hi   []string
	Where    string
	OnDemand bool // its changes have been streamed all along
	limit    int  // how many rows it is meant to have
	seq      int
	gap      bool
	only     []byte // Gap.Only
	ticket   connectors.LoadTicket
}

// MayEnd reports whether next may end the read behind the last row of b: its key must be known then.
func (s *Span) MayEnd(b *cdc.Batch) bool { return len(b.Records) >= s.limit || b.Size >= ChunkBytes }

var (
	// ErrChanged says that the server knows a table, or a column of it, no more as it was looked up; it is looked up and read again.
	ErrChanged = errors.New("the table's definition has changed")
	// ErrOutdated says that the connection has seen the table change since its lookup. Unlike ErrChanged, it never
	// ends the read.
	ErrOutdated = errors.New("the table's definition changed during the read")
	errSpoiled  = fmt.Errorf("%w: too many changes arrived for one chunk", ErrOutdated)
	errCut      = errors.New("the chunk is too large")
)

// tableReader prepares each pass over a table, chooses its reader, and retries after errors. Each
// table has its own goroutine. Only resumeAt and prepareKeys run on the stream's goroutine.
type tableReader[K Name, P Place[P], T any] struct {
	logger     *slog.Logger
	chunkRows  int
	at         *Stored
	announcer  *announcer[K]
	stream     *streamCalls[K, P]
	holder     *streamHold[K, P]
	conns      *connPools[K, P, T]
	loads      *loadProgress[K]
	inFlight   *openChunks[K, P]
	stale      *staleTables[K]
	reloads    *reloadEvents[K, P]
	requests   *readRequests[K, P]
	references *referenceKeeper[K, P]
	describer  *tableDescriber[K, P]
	grants     *helperGrants[K, P]
	emitter    *chunkEmitter[K, P]
	catalog    *catalogReader[K, P, T]
	keyed      *spanReader[K, P, T]
	unkeyed    *keylessReader[K, P, T]
}

// read reads tables, so many at a time, and returns when all of them were handed on.
func (n *tableReader[K, P, T]) read(ctx context.Context, tables []K, parallel int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallel)
	var ahead []*lookup[K, T]
	for i, id := range tables {
		if ctx.Err() != nil { // this table is not read, so the result must be an error
			return cmp.Or(g.Wait(), ctx.Err())
		}
		if len(ahead) == 0 || ahead[0] != nil && time.Since(ahead[0].time) >= lookupAge {
			ahead = n.catalog.lookAhead(ctx, tables[i:min(i+lookupTables, len(tables))])
		}
		l := ahead[0]
		ahead = ahead[1:]
		g.Go(cdc.Guard(func() error {
			if err := n.patiently(ctx, id, l); err != nil {
				return fmt.Errorf("cannot read table %s: %w", id, err)
			}
			return nil
		}))
	}
	return g.Wait()
}

// patiently reads a table, again and again while the errors are such as pass, and while there is progress.
func (n *tableReader[K, P, T]) patiently(ctx context.Context, id K, ahead *lookup[K, T]) error {
	var before string
	how := approach{rows: n.chunkRows, shared: n.grants.roster != nil, choice: &orderChoice{}}
	for attempt := 0; ; attempt++ {
		err := n.attempt(ctx, id, how, ahead)
		ahead = nil
		if how.shared && errors.Is(err, errUnshared) {
			n.logger.Info("task 0 reads the rest of a table alone", "table", id, "reason", err)
			how.shared = false
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		var now, where string
		if derr := n.stream.Do(ctx, func() {
			now = strings.Join(n.loads.of(id).After, ",")
			if r := n.loads.request(id); r != nil {
				where = r.Where
			}
		}); derr != nil {
			return derr
		}
		if now != before {
			attempt, before, how.rows = 0, now, n.chunkRows
		}
		if errors.Is(err, errSpoiled) {
			how.rows = max(1, how.rows/8) // less is read sooner
		}
		switch {
		case errors.Is(err, ErrOutdated):
			attempt-- // not the network's fault, and it was waited for
		case attempt < reconnects && (connectors.IsRetriable(err) || errors.Is(err, ErrChanged)):
		case where != "" && !connectors.IsRetriable(err):
			// The request is stored: it would fail the task at each start, and no signal that takes it back could reach it.
			n.logger.Error("the connector cannot read the data that a signal has requested, and drops the request",
				"table", id, "condition", where, "err", err)
			return n.stream.Do(ctx, func() {
				n.emitter.forget(id)
				n.requests.dropRequest(id)
			})
		default:
			return err
		}
		retry := backoff.Policy{Min: 100 * time.Millisecond, Max: 10 * time.Second}
		if err := retry.Wait(ctx, attempt); err != nil {
			return err
		}
	}
}

// approach holds the settings that a failed attempt changes for the next one.
type approach struct {
	// rows limits the first span.
	rows int
	// shared means that helpers may read spans.
	shared bool
	choice *orderChoice
}

// reading is a table that is being read.
type reading[K Name, T any] struct {
	*lookup[K, T]
	approach
	// order has the fields that all orders of the pass share.
	order    order
	where    string
	onDemand bool
	pass     *pass
	holds    bool // the stream stands still for it
	// isSmall means that the table has just been seen to fit into one span.
	isSmall bool
	// size is about the size of a row; warm: it was seen.
	size atomic.Int64
	warm atomic.Bool
}

// errStopped says that a signal or a new request has ended a read.
var errStopped = errors.New("the read was stopped")

// attempt reads a table once. It keeps the connection for the next table, because a login costs more than a small one.
func (n *tableReader[K, P, T]) attempt(ctx context.Context, id K, how approach, ahead *lookup[K, T]) (err error) {
	c, err := n.conns.takeSpare(ctx)
	if err != nil {
		return err
	}
	l, err := n.catalog.lookUpOne(ctx, c, id, ahead)
	if err == nil {
		err = n.table(ctx, c, l, how)
	}
	if err == nil {
		n.conns.keepSpare(c)
		return nil
	}
	if c.Close(); errors.Is(err, errStopped) {
		return n.stream.Do(ctx, func() { n.emitter.forget(id) })
	}
	return err
}

// table reads one table in spans of its key or storage. They are read in parallel and emitted in order, so that one
// bound gives the progress.
func (n *tableReader[K, P, T]) table(ctx context.Context, c Conn[K, P, T], l *lookup[K, T], how approach) (err error) {
	id, t := l.id, l.Table
	if err := n.abandonPass(ctx, id); err != nil {
		return err
	}
	r := &reading[K, T]{lookup: l, approach: how, pass: &pass{}}
	if t != nil {
		r.pass.topic = t.Topic
	}
	if t != nil && t.Key > 0 {
		r.size.Store(max(1, t.RowBytes))
		if err := n.chooseOrder(ctx, c, r); err != nil {
			return err
		}
	}
	var from Progress
	var stopped, dropping bool
	tableCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := n.stream.Do(ctx, func() {
		n.emitter.forget(id)
		req := n.loads.request(id)
		if !n.at.Active || n.at.Tables[id.String()].Done {
			if stopped = req == nil; stopped { // meanwhile
				return
			}
			replaces := n.announcer.isOn && !n.announcer.Options.ReadsPart(id.String())
			if stopped = !replaces && req.Cause != "" && t != nil && t.Key == 0 && !t.Identified; stopped {
				n.requests.dropRequest(id)
				n.stale.Unread(id, req.Cause+", and has no key, so a second snapshot would double its rows")
				return
			}
			if t != nil && t.Key == 0 {
				n.requests.widenUnkeyed(id)
			}
			req.cancel, r.where, r.onDemand = cancel, req.Where, true
		}
		n.inFlight.beginPass(id, r.pass)
		dropping = n.loads.Dropping(id)
		from = n.resumeAt(id, r.Table)
	}); err != nil || stopped {
		return err
	}
	switch err = n.beginReload(tableCtx, c, r, len(from.After) > 0); {
	case err != nil:
	case t == nil:
		err = n.gone(tableCtx, c, r)
	case t.Key == 0:
		err = n.unkeyed.keyless(tableCtx, c, r)
	default:
		if dropping {
			err = n.unkeyed.admit(tableCtx, c, r)
		}
		if err == nil && (r.shared || r.where == keysOnly) {
			err = n.stream.Do(tableCtx, func() { n.prepareKeys(r, len(from.After) > 0) })
		}
		if err == nil {
			err = n.keyed.spans(tableCtx, c, r, from)
		}
	}
	if r.holds { // The stream must go on whatever has happened, a signal that has ended tableCtx too.
		if derr := n.stream.Do(ctx, n.holder.cancelHold); derr != nil {
			return derr
		}
	}
	if err != nil && ctx.Err() == nil && tableCtx.Err() != nil { // a signal has stopped it, or begun it anew
		return errStopped
	}
	return err
}

// chooseOrder chooses between the order of the key and that of the storage. resumeAt checks the
// progress again, so the choice is safe even if a request changes meanwhile.
func (n *tableReader[K, P, T]) chooseOrder(ctx context.Context, c Conn[K, P, T], r *reading[K, T]) error {
	server, ok := c.(StorageReader[T])
	if !ok {
		return nil
	}
	var p Progress
	if err := n.stream.Do(ctx, func() {
		p = n.loads.of(r.id)
		if req := n.loads.request(r.id); req != nil && req.Where != "" { // the server may have an index for it
			ok = false
		}
	}); err != nil || !ok || r.continues(p) {
		return err
	}
	if len(p.After) == 0 { // the first span needs this bound anyway, so a small table costs no further query
		bound, err := c.Bound(ctx, r.Of, Span{}, r.limit(r.rows))
		r.isSmall = bound == nil
		if err != nil || r.isSmall {
			return err
		}
	}
	t, err := chooseTable(ctx, server, r.Table, p, r.choice)
	if err != nil {
		return err
	}
	l := *r.lookup
	l.Table = t
	r.lookup = &l
	return nil
}

// resumeAt returns the progress of a table, or none if the table is gone, or has another key or storage now.
func (n *tableReader[K, P, T]) resumeAt(id K, t *Table[T]) Progress {
	p := n.loads.of(id)
	if t != nil && t.continues(p) {
		return p
	}
	if len(p.Gaps) > 0 {
		p.Gaps = nil
		n.loads.advance(id, p)
	}
	return Progress{}
}

// gone ends the read of a table that is not there any more, when the stream has reached its removal.
// If the table was renamed there, the remaining rows are read under the new name (Moved).
func (n *tableReader[K, P, T]) gone(ctx context.Context, c Conn[K, P, T], r *reading[K, T]) error {
	k := &chunk[K, P]{
		id: r.id, pass: r.pass, epoch: r.epoch, batch: cdc.NewBatch(), last: true, onDemand: r.onDemand,
		result: make(chan bool, 1),
	}
	var err error
	if k.at, err = c.End(ctx); err != nil {
		return err
	}
	if err := n.emitter.hand(ctx, k); err != nil {
		return err
	}
	n.logger.Warn("the snapshot skips a table that no longer exists", "table", r.id)
	if !n.announcer.isOn {
		return nil
	}
	return n.stream.Do(ctx, func() {
		delete(n.at.Events.reloads, r.id.String())
		n.stale.clearStale(r.id.String()) // no signal could withdraw the finding
		if e := n.announcer.told.byName[r.id.String()]; e != nil {
			e.Unread = true
			n.announcer.told.changed(e)
		}
	})
}

// abandonPass ends an earlier pass over a table, and waits for its grants, so that the table's gaps
// are final.
func (n *tableReader[K, P, T]) abandonPass(ctx context.Context, id K) (err error) {
	if n.grants.roster == nil {
		return nil
	}
	derr := n.stream.Do(ctx, func() {
		if n.emitter.forget(id); n.grants.hasGrants(id) {
			err = n.grants.settle(ctx)
		}
	})
	return errors.Join(derr, err)
}

// beginReload describes the table of a pass if necessary. If the pass reads all rows, it begins or
// continues a reload. resumed means that the pass does not start at the first row.
func (n *tableReader[K, P, T]) beginReload(ctx context.Context, c Conn[K, P, T], r *reading[K, T], resumed bool) error {
	a, name := n.announcer, r.id.String()
	if !a.isOn || r.Table == nil {
		return nil
	}
	whole, started := r.where == "" && !a.Options.ReadsPart(name), false
	valid := func() bool { return n.inFlight.isCurrentPass(r.id, r.pass) && n.inFlight.epoch(r.id) == r.epoch }
	announced := func() bool { return !whole || resumed || n.reloads.isAnnounced(name) }
	start := func() {
		if started = valid() && announced() && a.describes(r.Handle, r.Shape); !started || !whole {
			return
		}
		r.pass.reloads, r.pass.began = &r.Description, time.Now()
		if resumed {
			return
		}
		n.reloads.startReload(r.id)
	}
	if err := n.stream.Do(ctx, start); err != nil || started {
		return err
	}
	err := n.stream.atLogEnd(ctx, c, func() {
		if valid() && n.catalog.current(r.lookup) {
			n.describer.describe(r.id, &r.Description, false)
		}
		if valid() && !announced() && a.describes(r.Handle, r.Shape) {
			n.reloads.announceReload(r.id, &r.Description)
		}
		start()
	})
	if err == nil && !started {
		return ErrOutdated
	}
	return err
}

// prepareKeys prepares a read for the references. They never see the rows that helpers write.
// resumed means that the read does not start at the first row.
func (n *tableReader[K, P, T]) prepareKeys(r *reading[K, T], resumed bool) {
	if !n.references.keepsRows(r.id) {
		return
	}
	r.shared = false
	if r.where == keysOnly && !resumed && n.inFlight.isCurrentPass(r.id, r.pass) {
		n.references.beginReferences(r.id, r.Shape)
	}
}
