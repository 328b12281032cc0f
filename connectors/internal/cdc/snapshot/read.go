package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/backoff"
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
	// See has the next Rows see all that the stream has emitted: a log is written before its transactions show. It calls begin once, which registers the chunk; note runs in the same
	// moment, on the stream's goroutine, for what has to be known of it.
	See(ctx context.Context, begin func(note func()) error) error
	// Freeze has the next Rows see the table as it is at the returned place of the log.
	Freeze(ctx context.Context, t T) (P, error)
	// Rows reads a span, in the order of its key, and ends the transaction that See or Freeze has begun. For each row next gives the batch to put it into, or an error, which Rows returns
	// with the key of the row before; then the connection is closed. at is where the stream was.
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
	// Identified means that the records have a key although Key is 0, so that a second read doubles no rows.
	Identified bool
	// Polled means that the log has no changes of the table. Key is 0, and one call of Rows reads it without Freeze.
	Polled bool
	// Description is complete only with table events.
	Description
}

// Span is a part of a table: the rows behind Lo, up to and with Hi, that meet Where. Empty: from the first row, to the last, all.
type Span struct {
	Lo, Hi   []string
	Where    string
	OnDemand bool // its changes have been streamed all along
	limit    int  // how many rows it is meant to have
	seq      int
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

// Run makes the initial snapshot, or what is left of it, and then reads tables on demand until ctx ends. Where it is to be the Only one, it ends with cdc.ErrComplete.
func (n *Snapshot[K, P, T]) Run(ctx context.Context) error {
	if n.announcer != nil { // all tables are described before the first one is read
		if err := n.announceOwed(ctx); err != nil {
			return err
		}
	}
	if n.announcer == nil || n.Only {
		return n.run(ctx)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error { return n.run(ctx) }))
	g.Go(cdc.Guard(func() error { return n.keepAnnouncing(ctx) }))
	g.Go(cdc.Guard(func() error { return n.answerSyncs(ctx) }))
	return g.Wait()
}

func (n *Snapshot[K, P, T]) run(ctx context.Context) error {
	defer n.hangUp()
	if n.first {
		if err := n.initial(ctx); err != nil {
			return err
		}
	}
	for {
		if err := n.requested(ctx); err != nil {
			return err
		}
		if n.Only {
			return n.end(ctx)
		}
		select {
		case <-n.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// requested reads the tables that are asked for now.
func (n *Snapshot[K, P, T]) requested(ctx context.Context) error {
	var todo []K
	if err := n.Do(ctx, func() {
		for name, r := range n.at.Requests {
			if !r.Expected {
				todo = append(todo, n.log.Named(name))
			}
		}
	}); err != nil || len(todo) == 0 {
		return err
	}
	if err := n.read(ctx, todo); err != nil {
		return err
	}
	n.hangUp()
	return n.save(ctx)
}

func (n *Snapshot[K, P, T]) initial(ctx context.Context) error {
	if err := n.read(ctx, n.todo); err != nil {
		return err
	}
	n.hangUp()
	if n.announcer != nil && n.Only { // a task does nothing after the offset of a complete snapshot
		if err := n.announceOwed(ctx); err != nil {
			return err
		}
	}
	n.Logger.Info("initial snapshot is complete", "tables", len(n.tables), "rows", n.rows.Load())
	if err := n.Do(ctx, func() { n.at.Active, n.at.Completed = false, true }); err != nil {
		return err
	}
	return n.save(ctx)
}

// end has the stream stand still for good, behind an offset that says so.
func (n *Snapshot[K, P, T]) end(ctx context.Context) error {
	var err error
	if derr := n.stand(ctx, func() { err = n.log.Flush(ctx, true) }); derr != nil {
		return derr
	}
	if err != nil {
		return err
	}
	n.Logger.Info("the task is done: snapshot.mode=initial_only reads only the initial snapshot")
	return cdc.ErrComplete
}

// hangUp closes the readers' connections. No reader may be at work.
func (n *Snapshot[K, P, T]) hangUp() {
	for len(n.spare) > 0 {
		(<-n.spare).Close()
	}
	for range n.Threads {
		if c := <-n.idle; c != nil {
			c.Close()
		}
		n.idle <- nil
	}
}

// save has the position written even if no row comes.
func (n *Snapshot[K, P, T]) save(ctx context.Context) error {
	var err error
	if derr := n.Do(ctx, func() {
		if !n.log.InTxn() {
			err = n.log.Flush(ctx, true)
		}
	}); derr != nil {
		return derr
	}
	return err
}

// read reads all of the tables and returns when all of it was handed on.
func (n *Snapshot[K, P, T]) read(ctx context.Context, tables []K) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(n.Threads)
	var ahead []*lookup[K, T]
	for i, id := range tables {
		if ctx.Err() != nil { // this table is not read, so the result must be an error
			return cmp.Or(g.Wait(), ctx.Err())
		}
		if len(ahead) == 0 || ahead[0] != nil && time.Since(ahead[0].time) >= lookupAge {
			ahead = n.lookAhead(ctx, tables[i:min(i+lookupTables, len(tables))])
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
func (n *Snapshot[K, P, T]) patiently(ctx context.Context, id K, ahead *lookup[K, T]) error {
	var before string
	rows := n.ChunkRows
	for attempt := 0; ; attempt++ {
		err := n.attempt(ctx, id, rows, ahead)
		ahead = nil
		if err == nil || ctx.Err() != nil {
			return err
		}
		var now, where string
		if derr := n.Do(ctx, func() {
			now = strings.Join(n.of(id).After, ",")
			if r := n.request(id); r != nil {
				where = r.Where
			}
		}); derr != nil {
			return derr
		}
		if now != before {
			attempt, before, rows = 0, now, n.ChunkRows
		}
		if errors.Is(err, errSpoiled) {
			rows = max(1, rows/8) // less is read sooner
		}
		switch {
		case errors.Is(err, ErrOutdated):
			attempt-- // not the network's fault, and it was waited for
		case attempt < reconnects && (connectors.IsRetriable(err) || errors.Is(err, ErrChanged)):
		case where != "" && !connectors.IsRetriable(err):
			// The request is stored: it would fail the task at each start, and no signal that takes it back could reach it.
			n.Logger.Error("the connector cannot read the data that a signal has requested, and drops the request", "table", id, "condition", where, "err", err)
			return n.Do(ctx, func() {
				n.forget(id)
				delete(n.at.Requests, id.String())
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

// reading is a table that is being read.
type reading[K Name, T any] struct {
	*lookup[K, T]
	where    string
	onDemand bool
	pass     *pass
	holds    bool // the stream stands still for it
	// size is about the size of a row; warm: it was seen.
	size atomic.Int64
	warm atomic.Bool
}

// errStopped says that a signal or a new request has ended a read.
var errStopped = errors.New("the read was stopped")

// attempt reads a table once. It keeps the connection for the next table, because a login costs more than a small one.
func (n *Snapshot[K, P, T]) attempt(ctx context.Context, id K, rows int, ahead *lookup[K, T]) (err error) {
	var c Conn[K, P, T]
	select {
	case c = <-n.spare:
	default:
		if c, err = n.dial(ctx); err != nil {
			return err
		}
	}
	l, err := n.lookUpOne(ctx, c, id, ahead)
	if err == nil {
		err = n.table(ctx, c, l, rows)
	}
	if err == nil {
		n.spare <- c
		return nil
	}
	if c.Close(); errors.Is(err, errStopped) {
		return n.Do(ctx, func() { n.forget(id) })
	}
	return err
}

// table reads one table in spans of its key. They are read in parallel and emitted in order, so that one key gives the
// progress. The first span has at most so many rows.
func (n *Snapshot[K, P, T]) table(ctx context.Context, c Conn[K, P, T], l *lookup[K, T], rows int) (err error) {
	id, t := l.id, l.Table
	r := &reading[K, T]{lookup: l, pass: &pass{}}
	if t != nil {
		r.pass.topic = t.Topic
	}
	var lo []string
	var stopped, dropping bool
	tableCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := n.Do(ctx, func() {
		n.forget(id)
		req := n.request(id)
		if !n.at.Active || n.at.Tables[id.String()].Done {
			if stopped = req == nil; stopped { // meanwhile
				return
			}
			replaces := n.announcer != nil && !n.announcer.Options.ReadsPart(id.String())
			if stopped = !replaces && req.Cause != "" && t != nil && t.Key == 0 && !t.Identified; stopped {
				delete(n.at.Requests, id.String())
				n.Unread(id, req.Cause+", and has no key, so a second snapshot would double its rows")
				return
			}
			req.cancel, r.where, r.onDemand = cancel, req.Where, true
		}
		n.passes[id], dropping = r.pass, n.drop[id]
		if p := n.of(id); t != nil && len(p.After) == t.Key && (p.Order == "" || p.Order == t.Order) { // else the key is another one now
			lo = p.After
		}
	}); err != nil || stopped {
		return err
	}
	switch err = n.beginReload(tableCtx, c, r, len(lo) > 0); {
	case err != nil:
	case t == nil:
		err = n.gone(tableCtx, c, r)
	case t.Key == 0:
		err = n.keyless(tableCtx, c, r)
	default:
		r.size.Store(max(1, t.RowBytes))
		if dropping {
			err = n.admit(tableCtx, c, r)
		}
		if err == nil {
			err = n.spans(tableCtx, c, r, lo, rows)
		}
	}
	if r.holds { // The stream must go on whatever has happened, a signal that has ended tableCtx too.
		if derr := n.Do(ctx, func() { n.hold, n.holdAt = false, nil }); derr != nil {
			return derr
		}
	}
	if err != nil && ctx.Err() == nil && tableCtx.Err() != nil { // a signal has stopped it, or begun it anew
		return errStopped
	}
	return err
}

// gone ends the read of a table that is not there any more, when the stream has come to where it went: had it got another name there, what is left to
// read is under that (Moved).
func (n *Snapshot[K, P, T]) gone(ctx context.Context, c Conn[K, P, T], r *reading[K, T]) error {
	k := &chunk[K, P]{id: r.id, pass: r.pass, epoch: r.epoch, batch: cdc.NewBatch(), last: true, onDemand: r.onDemand, result: make(chan bool, 1)}
	var err error
	if k.at, err = c.End(ctx); err != nil {
		return err
	}
	if err := n.hand(ctx, k); err != nil {
		return err
	}
	n.Logger.Warn("the snapshot skips a table that no longer exists", "table", r.id)
	if n.announcer == nil {
		return nil
	}
	return n.Do(ctx, func() {
		delete(n.at.Events.reloads, r.id.String())
		n.clearStale(r.id.String()) // no signal could withdraw the finding
		if e := n.announcer.told.byName[r.id.String()]; e != nil {
			e.Unread = true
			n.announcer.told.changed(e)
		}
	})
}

// hand gives a chunk to the stream, and waits until it is emitted.
func (n *Snapshot[K, P, T]) hand(ctx context.Context, k *chunk[K, P]) error {
	if err := n.Do(ctx, func() { n.ready = append(n.ready, k) }); err != nil {
		return err
	}
	select {
	case ok := <-k.result:
		if !ok && k.spoiled {
			return errSpoiled
		} else if !ok {
			return ErrOutdated
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// forget drops what an earlier pass over a table has left.
func (n *Snapshot[K, P, T]) forget(id K) {
	delete(n.windows, id)
	delete(n.passes, id)
	kept := n.ready[:0]
	for _, c := range n.ready {
		if c.id == id {
			c.batch.Release()
		} else {
			kept = append(kept, c)
		}
	}
	clear(n.ready[len(kept):])
	n.ready = kept
}

// spans walks along the key on c and hands the spans to readers. The first has at most so many rows, and each after it twice as many, up to ChunkRows.
func (n *Snapshot[K, P, T]) spans(ctx context.Context, c Conn[K, P, T], r *reading[K, T], lo []string, rows int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error {
		for seq := 0; ; seq++ {
			if err := n.whilePaused(ctx, r.onDemand); err != nil {
				return err
			}
			if err := n.ahead.Acquire(ctx, 1); err != nil {
				return err
			}
			sp := Span{Lo: lo, Where: r.where, OnDemand: r.onDemand, limit: r.limit(rows), seq: seq}
			rows = min(2*rows, n.ChunkRows)
			hi, err := c.Bound(ctx, r.Of, sp, sp.limit)
			if err != nil {
				n.ahead.Release(1)
				return err
			}
			sp.Hi = hi
			g.Go(cdc.Guard(func() error {
				defer n.ahead.Release(1)
				return n.span(ctx, r, sp)
			}))
			if hi == nil {
				return nil
			}
			lo = hi
		}
	}))
	return g.Wait()
}

func (n *Snapshot[K, P, T]) whilePaused(ctx context.Context, onDemand bool) error {
	for onDemand {
		var paused bool
		if err := n.Do(ctx, func() { paused = n.paused }); err != nil || !paused {
			return err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// span reads one span, in as many chunks as its bytes need, and waits until they are emitted.
func (n *Snapshot[K, P, T]) span(ctx context.Context, r *reading[K, T], sp Span) error {
	for {
		var c Conn[K, P, T]
		select {
		case c = <-n.idle:
		case <-ctx.Done():
			return ctx.Err()
		}
		k, err := n.chunk(ctx, &c, r, sp)
		if err != nil && c != nil {
			c.Close()
			c = nil
		}
		n.idle <- c
		if err != nil {
			return err
		}
		rows := len(k.batch.Records)
		r.learn(rows, k.batch.Size)
		k.read.Store(true)
		if err := n.hand(ctx, k); err != nil {
			return err
		}
		if err := n.pace.Wait(ctx, rows); err != nil || !k.cut {
			return err
		}
		sp.Lo = k.after
	}
}

// chunk reads a span, or as much of it as a chunk may hold. *c is nil where there is no connection yet, or none any more.
func (n *Snapshot[K, P, T]) chunk(ctx context.Context, c *Conn[K, P, T], r *reading[K, T], sp Span) (k *chunk[K, P], err error) {
	if *c == nil {
		if *c, err = n.dial(ctx); err != nil {
			return nil, err
		}
	}
	k = &chunk[K, P]{
		id: r.id, pass: r.pass, seq: sp.seq, epoch: r.epoch, touched: map[string]record.Row{}, result: make(chan bool, 1), batch: cdc.NewBatch(), last: sp.Hi == nil, after: sp.Hi,
		onDemand: r.onDemand, order: r.Order,
	}
	var from P
	if err := (*c).See(ctx, func(note func()) error {
		return n.Do(ctx, func() {
			from = n.log.Reached()
			n.windows[r.id] = append(n.windows[r.id], k)
			note()
		})
	}); err != nil {
		return nil, err
	}
	last, err := (*c).Rows(ctx, r.Of, sp, from, func() (*cdc.Batch, error) {
		if k.batch.Size >= 2*ChunkBytes || len(k.batch.Records) >= 4*sp.limit {
			return nil, errCut
		}
		return k.batch, nil
	})
	if errors.Is(err, errCut) { // the rest of the answer is still in the connection
		k.cut, k.after = true, last
		(*c).Close()
		*c, err = n.dial(ctx)
	}
	if err != nil {
		return nil, err
	}
	if k.at, err = (*c).End(ctx); err != nil {
		return nil, err
	}
	if len(sp.Lo) == 0 && !r.onDemand {
		before := len(k.batch.Records)
		if err := (*c).Create(ctx, r.Of, from, k.batch); err != nil {
			return nil, err
		}
		k.extra = len(k.batch.Records) - before
	}
	return k, nil
}

// limit is how many rows the next span has: few at first, then as many as ChunkBytes hold.
func (r *reading[K, T]) limit(most int) int {
	if !r.warm.Load() {
		most = min(most, coldRows)
	}
	return max(1, min(most, int(ChunkBytes/max(1, r.size.Load()))))
}

// learn takes over how big the rows were.
func (r *reading[K, T]) learn(rows, size int) {
	if rows > 0 {
		r.size.Store(max(1, int64(size/rows)))
		r.warm.Store(true)
	}
}
