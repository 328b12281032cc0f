package snapshot

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

const (
	// delegateRows is the fewest rows for which the end of a table goes to a helper.
	delegateRows = 1000
	// helperSlots is the number of chunks for each thread of a helper. Task 0 has two, but a helper's chunks also wait
	// for posts.
	helperSlots = 5
)

var (
	errHelperGone = fmt.Errorf("%w: a helper has stopped", ErrOutdated)
	// errUnshared leaves the rest of a table to task 0.
	errUnshared = fmt.Errorf("a helper cannot read it%.0w", ErrOutdated)
)

// remote is the part of a chunk whose rows are at a helper.
type remote struct {
	ticket *ticket
	lo     []string
	// rows counts the rows that were read, including skipped ones.
	rows int
	// crowded means that the changes since the order do not fit into a grant.
	crowded bool
	// isReload is order.Reload.
	isReload bool
}

// reserve waits for a free slot, and returns its task. Helpers come first, because task 0 also follows the log.
func (n *spanReader[K, P, T]) reserve(ctx context.Context, shared bool) (int, error) {
	for shared {
		task, again := n.grants.roster.take()
		if task > 0 || n.ahead.TryAcquire(1) {
			return task, nil
		}
		select {
		case <-again:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return 0, n.ahead.Acquire(ctx, 1)
}

func (n *spanReader[K, P, T]) release(task int) {
	if task == 0 {
		n.ahead.Release(1)
	}
	if n.grants.roster != nil {
		n.grants.roster.release(task)
	}
}

func (r *reading[K, T]) prepareOrders() (err error) {
	if r.shared = r.shared && !r.onDemand; r.shared {
		r.order = order{Table: r.id.String(), Pass: rand.Text(), Partial: r.partial, Stored: r.storage != nil}
		r.order.Shape, err = r.fingerprint()
	}
	return err
}

// delegate has a helper read a span. In a table's last span, task 0 then reads the rows after the helper's last one,
// of which there are usually none. So the chunk that ends a table is never granted.
func (n *spanReader[K, P, T]) delegate(ctx context.Context, r *reading[K, T], sp Span, task int) error {
	for {
		k, cut, err := n.remoteChunk(ctx, r, sp, task)
		if err != nil {
			return err
		}
		if err := n.pace.Wait(ctx, k.remote.rows); err != nil || !k.cut {
			return err
		}
		if sp.Lo = k.after; !cut {
			return n.span(ctx, r, sp)
		}
	}
}

// remoteChunk has a helper read and write one chunk. cut means that the helper has left rows of the span.
func (n *spanReader[K, P, T]) remoteChunk(
	ctx context.Context, r *reading[K, T], sp Span, task int,
) (k *chunk[K, P], cut bool, err error) {
	k = newChunk[K, P](r, sp)
	o, from := r.order, *new(P)
	o.Lo, o.Hi, o.Limit = sp.Lo, sp.Hi, sp.limit
	if err := n.stream.Do(ctx, func() {
		n.inFlight.openWindow(k)
		from = n.log.Reached()
		o.Reload = n.loads.loadedBefore(r.id)
		k.remote = &remote{ticket: n.grants.roster.open(task, &o), lo: sp.Lo, isReload: o.Reload}
	}); err != nil {
		return nil, false, err
	}
	t := k.remote.ticket
	defer n.grants.roster.withdraw(t)
	var result readPost
	select {
	case result = <-t.result:
	case <-t.closed:
		return nil, false, errHelperGone
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	if result.Failed != "" {
		return nil, false, fmt.Errorf("%w: %s", errUnshared, result.Failed)
	}
	if k.remote.rows, k.cut = result.Rows, result.Cut || sp.Hi == nil; k.cut {
		if k.after = result.After; len(k.after) != r.Key || checkLiterals(n.literal, o.Table, k.after) != nil {
			return nil, false, fmt.Errorf("%w: it has found no last row", errUnshared)
		}
	}
	r.learn(result.Rows, result.Bytes)
	complete := func(c *Conn[K, P, T]) error { return n.complete(ctx, *c, r, sp, from, k) }
	if err := n.conns.withConn(ctx, n.conns.asker, complete); err != nil {
		return nil, false, err
	}
	if err := n.handRemote(ctx, k); err != nil {
		return nil, false, err
	}
	if durable := sp.ticket.Send(cdc.SentBytes(result.Rows, result.Bytes)); durable != nil {
		durable()
	}
	return k, result.Cut, nil
}

// handRemote is hand for the chunk of a helper. It returns when the helper has written the rows.
func (n *spanReader[K, P, T]) handRemote(ctx context.Context, k *chunk[K, P]) error {
	if err := n.emitter.hand(ctx, k); err != nil {
		if ctx.Err() == nil && k.remote.crowded {
			return fmt.Errorf("%w: its changes cannot be passed on", errUnshared)
		}
		return err
	}
	select {
	case <-k.remote.ticket.closed:
	case <-ctx.Done():
		return ctx.Err()
	}
	if !k.remote.ticket.written {
		return errHelperGone
	}
	return n.stream.Do(ctx, n.grants.reap)
}
