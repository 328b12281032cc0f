package snapshot

import (
	"context"
	"errors"
	"regexp"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

// spanReader reads a table with a key in parallel spans, and passes some of them to helpers
// (share.go). It is safe for concurrent use.
type spanReader[K Name, P Place[P], T any] struct {
	log       Log[K, P]
	chunkRows int
	pace      cdc.Pace
	stream    *streamCalls[K, P]
	conns     *connPools[K, P, T]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
	requests  *readRequests[K, P]
	grants    *helperGrants[K, P]
	emitter   *chunkEmitter[K, P]

	// ahead bounds the chunks that are being read or wait to be emitted.
	ahead *semaphore.Weighted
	// literal matches the keys that helpers report. Share sets it.
	literal *regexp.Regexp
}

// spans reads the gaps of a table, and then walks along its key on c. Each span may have twice as many rows as the one
// before it, up to ChunkRows.
func (n *spanReader[K, P, T]) spans(ctx context.Context, c Conn[K, P, T], r *reading[K, T], from Progress) error {
	if err := r.prepareOrders(); err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(cdc.Guard(func() error {
		for seq, lo, rows := 0, from.After, r.rows; ; seq++ {
			if err := n.whilePaused(ctx, r.onDemand); err != nil {
				return err
			}
			sp := Span{Lo: lo, Where: r.where, OnDemand: r.onDemand, seq: seq, gap: seq < len(from.Gaps)}
			if sp.gap {
				sp.Lo, sp.Hi, sp.only = from.Gaps[seq].Lo, from.Gaps[seq].Hi, from.Gaps[seq].Only
			}
			task, err := n.assign(ctx, c, r, &sp, rows)
			if err != nil {
				return err
			}
			g.Go(cdc.Guard(func() error {
				defer n.release(task)
				defer sp.ticket.Release()
				if task > 0 {
					return n.delegate(ctx, r, sp, task)
				}
				return n.span(ctx, r, sp)
			}))
			if sp.Hi == nil {
				return nil
			}
			if rows = min(2*rows, n.chunkRows); !sp.gap {
				lo = sp.Hi
			}
		}
	}))
	return g.Wait()
}

// assign reserves a slot and a ticket for a span of at most so many rows, and finds the span's end. It
// returns the slot's task.
func (n *spanReader[K, P, T]) assign(
	ctx context.Context, c Conn[K, P, T], r *reading[K, T], sp *Span, rows int,
) (task int, err error) {
	pace := n.pace
	if r.where == keysOnly { // no sink gets these rows
		pace = cdc.Pace{}
	}
	sp.ticket, sp.limit, err = pace.ReserveRows(ctx, r.limit(rows), r.rowBytes())
	if err != nil {
		return 0, err
	}
	if sp.gap || r.isSmall { // its end is given, and a lower limit would only cut it
		sp.limit = r.limit(rows)
	}
	if task, err = n.findEnd(ctx, c, r, sp); err != nil {
		sp.ticket.Release()
	}
	return task, err
}

// findEnd reserves a slot for a span, and sets the span's end. It returns the slot's task.
func (n *spanReader[K, P, T]) findEnd(
	ctx context.Context, c Conn[K, P, T], r *reading[K, T], sp *Span,
) (task int, err error) {
	if task, err = n.reserve(ctx, r.shared && !sp.gap && !r.isSmall); err != nil {
		return 0, err
	}
	if !sp.gap && !r.isSmall {
		sp.Hi, err = c.Bound(ctx, r.Of, *sp, sp.limit)
	}
	worth := sp.Hi
	if err == nil && task > 0 && sp.Hi == nil && sp.limit > delegateRows {
		worth, err = c.Bound(ctx, r.Of, *sp, delegateRows)
	}
	if err != nil {
		n.release(task)
		return 0, err
	}
	if task > 0 && worth == nil {
		n.release(task)
		return n.reserve(ctx, false)
	}
	return task, nil
}

func (n *spanReader[K, P, T]) whilePaused(ctx context.Context, onDemand bool) error {
	for onDemand {
		var paused bool
		if err := n.stream.Do(ctx, func() { paused = n.requests.paused }); err != nil || !paused {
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
func (n *spanReader[K, P, T]) span(ctx context.Context, r *reading[K, T], sp Span) error {
	for {
		var k *chunk[K, P]
		if err := n.conns.withConn(ctx, n.conns.idle, func(c *Conn[K, P, T]) (err error) {
			k, err = n.chunk(ctx, c, r, sp)
			return err
		}); err != nil {
			return err
		}
		rows := len(k.batch.Records)
		r.learn(rows, k.batch.Size)
		if len(sp.only) > 0 {
			k.batch.Records, _ = splitByKeys(k.batch.Records, sp.only, true)
		}
		k.read.Store(true)
		if err := n.emitter.hand(ctx, k); err != nil {
			return err
		}
		if err := n.pace.Wait(ctx, rows); err != nil || !k.cut {
			return err
		}
		sp.Lo = k.after
	}
}

// chunk reads a span, or as much of it as a chunk may hold.
func (n *spanReader[K, P, T]) chunk(
	ctx context.Context, c *Conn[K, P, T], r *reading[K, T], sp Span,
) (k *chunk[K, P], err error) {
	k = newChunk[K, P](r, sp)
	var emitted string
	if err := n.stream.Do(ctx, func() {
		n.inFlight.openWindow(k)
		emitted = n.log.Emitted()
	}); err != nil {
		return nil, err
	}
	from, err := (*c).See(ctx, emitted)
	if err != nil {
		return nil, err
	}
	last, err := fill(ctx, *c, r.Of, sp, from, k.batch, sp.limit)
	if errors.Is(err, errCut) { // the rest of the answer is still in the connection
		k.cut, k.after = true, last
		(*c).Close()
		*c, err = n.conns.dial(ctx)
	}
	if err != nil {
		return nil, err
	}
	return k, n.complete(ctx, *c, r, sp, from, k)
}

func newChunk[K Name, P, T any](r *reading[K, T], sp Span) *chunk[K, P] {
	return &chunk[K, P]{
		id: r.id, pass: r.pass, seq: sp.seq, epoch: r.epoch, result: make(chan bool, 1),
		batch: cdc.NewBatch(), last: sp.Hi == nil, after: sp.Hi, onDemand: r.onDemand, order: r.Order, gap: sp.gap,
		silent: r.where == keysOnly, ticket: sp.ticket,
	}
}

// fill reads a span that is meant to have so many rows. It returns errCut if the span is far larger.
func fill[K Name, P, T any](
	ctx context.Context, c Conn[K, P, T], t T, sp Span, from P, b *cdc.Batch, rows int,
) (last []string, err error) {
	return c.Rows(ctx, t, sp, from, func() (*cdc.Batch, error) {
		if b.Size >= 2*ChunkBytes || len(b.Records) >= 4*rows {
			return nil, errCut
		}
		return b, nil
	})
}

// complete gives a chunk that was read its position in the log. The first chunk of a table also gets Conn.Create.
func (n *spanReader[K, P, T]) complete(
	ctx context.Context, c Conn[K, P, T], r *reading[K, T], sp Span, from P, k *chunk[K, P],
) (err error) {
	if k.at, err = c.End(ctx); err != nil || len(sp.Lo) > 0 || r.onDemand || sp.gap {
		return err
	}
	before := len(k.batch.Records)
	err = c.Create(ctx, r.Of, from, k.batch)
	k.extra = len(k.batch.Records) - before
	return err
}

// limit is how many rows the next span has: few at first, then as many as ChunkBytes hold.
func (r *reading[K, T]) limit(most int) int {
	if !r.warm.Load() {
		most = min(most, coldRows)
	}
	return max(1, min(most, int(ChunkBytes/max(1, r.size.Load()))))
}

// rowBytes returns the estimated size of a row in a message.
func (r *reading[K, T]) rowBytes() int {
	if !r.warm.Load() {
		return max(cdc.ColdRowBytes, int(r.size.Load()))
	}
	return cdc.SentBytes(1, int(r.size.Load()))
}

// learn takes over how big the rows were.
func (r *reading[K, T]) learn(rows, size int) {
	if rows > 0 {
		r.size.Store(max(1, int64(size/rows)))
		r.warm.Store(true)
	}
}
