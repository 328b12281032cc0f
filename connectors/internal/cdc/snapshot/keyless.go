package snapshot

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// keylessReader reads a table without a key in one query. It is safe for concurrent use.
type keylessReader[K Name, P Place[P], T any] struct {
	log       Log[K, P]
	chunkRows int
	pace      cdc.Pace
	announcer *announcer[K]
	stream    *streamCalls[K, P]
	holder    *streamHold[K, P]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
	reloads   *reloadEvents[K, P]
	requests  *readRequests[K, P]
	grants    *helperGrants[K, P]
}

// keyless reads a table without a primary key. Its rows can't be told apart, so none can be left out for having changed: the stream
// drops the table's changes up to the place of the read, stands still there, and lets the rows through. A restart in the middle reads
// the table again (at least once).
func (n *keylessReader[K, P, T]) keyless(ctx context.Context, c Conn[K, P, T], r *reading[K, T]) (err error) {
	// A ticket before the query keeps a read that has given up from starting again at once.
	ticket, err := n.paceOf(r).Reserve(ctx, connectors.LoadRequest{Bytes: ChunkBytes})
	if err != nil {
		return err
	}
	defer func() { ticket.Release() }()
	var at P
	if !r.Polled {
		if at, err = n.standAt(ctx, r, func() {
			if !r.onDemand { // else its changes have been streamed all along
				n.loads.dropChanges(r.id)
			}
		}, func() (P, error) { return c.Freeze(ctx, r.Of) }); err != nil {
			return err
		}
		restart := func() { n.reloads.restartStreamedReload(r.id, r.pass, &r.Description) }
		if err := n.stream.Do(ctx, restart); err != nil {
			return err
		}
	}
	b := cdc.NewBatch()
	emit := func(last bool) error {
		full := b
		b = cdc.NewBatch()
		if !n.announcer.isOn || last { // without a reload, a second read would double the rows
			return n.emitRows(ctx, r, full, ticket, last)
		}
		err := closeIfStalled(c.Close, StallMax, func() error { return n.emitRows(ctx, r, full, ticket, last) })
		if err == nil {
			ticket, err = n.renew(ctx, r, ticket)
		}
		return err
	}
	if !r.onDemand {
		if err := c.Create(ctx, r.Of, at, b); err != nil {
			return err
		}
	}
	span := Span{Where: r.where, OnDemand: r.onDemand, limit: n.chunkRows}
	if _, err := c.Rows(ctx, r.Of, span, at, func() (*cdc.Batch, error) {
		usedUp := len(b.Records) > 0 && cdc.SentBytes(len(b.Records), b.Size) >= ticket.Bytes()
		if len(b.Records) >= n.chunkRows || b.Size >= ChunkBytes || usedUp {
			if err := emit(false); err != nil {
				return nil, err
			}
		}
		return b, nil
	}); err != nil {
		return err
	}
	return emit(true)
}

func (n *keylessReader[K, P, T]) paceOf(r *reading[K, T]) cdc.Pace {
	if r.AsChanges {
		return cdc.Pace{}
	}
	return n.pace
}

// renew ends a ticket, and returns the one for the next batch, or the ended one with an error. The
// query stays open meanwhile, so the read gives up if a sink is down.
func (n *keylessReader[K, P, T]) renew(
	ctx context.Context, r *reading[K, T], old connectors.LoadTicket,
) (connectors.LoadTicket, error) {
	old.Release()
	request := connectors.LoadRequest{Bytes: ChunkBytes, HoldsLog: !r.Polled, Patience: StallMax}
	next, err := n.paceOf(r).Reserve(ctx, request)
	if errors.Is(err, connectors.ErrLoadStalled) {
		return old, ErrOutdated
	}
	if err != nil {
		return old, err
	}
	return next, nil
}

// StallMax is how long an open query waits for a paused connector, a sink or Kafka. Its lock blocks
// ALTER TABLE, behind which all writes to the table wait. Only tests change it.
var StallMax = time.Minute

// closeIfStalled runs f. If that takes longer than limit, it calls hangUp meanwhile, and the read must start again.
func closeIfStalled(hangUp func(), limit time.Duration, f func() error) error {
	closed := make(chan struct{})
	timer := time.AfterFunc(limit, func() {
		defer close(closed)
		hangUp()
	})
	err := f()
	if !timer.Stop() {
		<-closed
		err = cmp.Or(err, ErrOutdated)
	}
	return err
}

// emitRows hands on rows of a table that is read with one query.
func (n *keylessReader[K, P, T]) emitRows(
	ctx context.Context, r *reading[K, T], b *cdc.Batch, ticket connectors.LoadTicket, last bool,
) error {
	do := n.stream.Do
	if r.Polled { // the stream does not stand still
		do = n.stream.between
		if err := n.pace.Wait(ctx, len(b.Records)); err != nil {
			return err
		}
	}
	var err error
	if derr := do(ctx, func() {
		if err = ctx.Err(); err != nil {
			return
		}
		if err = n.log.Flush(ctx, false); err != nil {
			return
		}
		if err = n.grants.settle(ctx); err != nil { // Send must not fail after the progress has moved
			return
		}
		if n.announcer.isOn && (!n.inFlight.isCurrentPass(r.id, r.pass) || n.inFlight.epoch(r.id) != r.epoch ||
			ctx.Err() != nil) {
			err = ErrOutdated
			return
		}
		n.loads.countChunk(len(b.Records))
		n.requests.Told(r.id)
		if r.Polled && n.announcer.isOn && n.announcer.rows != nil { // no change will ask for its numbers
			n.announcer.rows.Numbers.Forget(r.id.String())
		}
		n.loads.noteOrigin(r.id, b, last)
		if last {
			n.loads.advance(r.id, Progress{Done: true})
			n.reloads.endPass(r.id, r.pass, b)
		}
		b.Charge(ticket)
		err = n.log.Send(ctx, b)
	}); derr != nil {
		return derr
	}
	return err
}

// admit lets the changes of a table through again that had no key when the snapshot was planned, and has one now: its chunks tell which rows were touched. It does so behind all
// that was logged of the table without its key.
func (n *keylessReader[K, P, T]) admit(ctx context.Context, c Conn[K, P, T], r *reading[K, T]) error {
	if _, err := n.standAt(ctx, r, func() {}, func() (P, error) { return c.End(ctx) }); err != nil {
		return err
	}
	err := n.stream.Do(ctx, func() { n.holder.resume(); n.loads.admitChanges(r.id) })
	r.holds = err != nil
	return err
}

// standAt has the stream stand still for f and place, and then at the place of the log that this returns, where the table must still be what it was looked up as.
func (n *keylessReader[K, P, T]) standAt(
	ctx context.Context, r *reading[K, T], f func(), place func() (P, error),
) (at P, err error) {
	if err := n.holder.stand(ctx, f); err != nil {
		return at, err
	}
	r.holds = true // from here the stream waits for us, until our caller lets it go on
	if at, err = place(); err != nil {
		return at, err
	}
	reached := make(chan struct{})
	if err := n.stream.Do(ctx, func() { n.holder.resumeUntil(at, reached) }); err != nil {
		return at, err
	}
	select {
	case <-reached:
	case <-ctx.Done():
		return at, ctx.Err()
	}
	if derr := n.stream.Do(ctx, func() {
		if n.inFlight.epoch(r.id) != r.epoch {
			err = ErrOutdated
		}
	}); derr != nil {
		return at, derr
	}
	return at, err
}
