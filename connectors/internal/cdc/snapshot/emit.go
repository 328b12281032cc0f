package snapshot

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

// chunkEmitter emits each chunk when the stream has passed its position. Readers call hand; the
// other methods and ready belong to the stream's goroutine.
type chunkEmitter[K Name, P Place[P]] struct {
	log        Log[K, P]
	stream     *streamCalls[K, P]
	holder     *streamHold[K, P]
	loads      *loadProgress[K]
	empties    *emptyTables[K]
	inFlight   *openChunks[K, P]
	reloads    *reloadEvents[K, P]
	references *referenceKeeper[K, P]
	grants     *helperGrants[K, P]

	// ready are the chunks that were read, and wait for the stream.
	ready []*chunk[K, P]
}

// hand gives a chunk to the stream, and waits until it is emitted.
func (n *chunkEmitter[K, P]) hand(ctx context.Context, k *chunk[K, P]) error {
	if err := n.stream.Do(ctx, func() { n.ready = append(n.ready, k) }); err != nil {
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

// Emit implements Snapshot.Emit.
func (n *chunkEmitter[K, P]) Emit(ctx context.Context) error {
	if n.log.InTxn() {
		return nil
	}
	if err := n.stream.emitDue(ctx); err != nil {
		return err
	}
	n.grants.reap()
	for again := true; again; { // one chunk may make way for another that is earlier in the list
		again = false
		for i := 0; i < len(n.ready); i++ {
			c := n.ready[i]
			if n.log.Reached().Compare(c.at) < 0 || !n.inFlight.isCurrentPass(c.id, c.pass) || c.seq != c.pass.next ||
				c.ends() && n.grants.hasGrants(c.id) {
				continue
			}
			n.ready = slices.Delete(n.ready, i, i+1)
			i--
			again = true
			if err := n.emit(ctx, c); err != nil {
				return err
			}
		}
	}
	if n.grants.roster.isDue() {
		if err := n.log.Flush(ctx, false); err != nil { // the post has the position after these records
			return err
		}
		if err := n.log.Send(ctx, cdc.NewBatch()); err != nil {
			return err
		}
	}
	at := n.log.Reached()
	holds := n.holder.holdsAt(at)
	if err := n.holder.HoldFor(ctx, at); err != nil || !holds {
		return err
	}
	return n.Emit(ctx) // what was read meanwhile
}

// Waits implements Snapshot.Waits.
func (n *chunkEmitter[K, P]) Waits() bool {
	if n.stream.hasDue() {
		return true
	}
	at := n.log.Reached()
	return n.holder.holdsAfter(at) ||
		slices.ContainsFunc(n.ready, func(c *chunk[K, P]) bool { return at.Compare(c.at) < 0 })
}

func (n *chunkEmitter[K, P]) emit(ctx context.Context, c *chunk[K, P]) error {
	err := n.log.Flush(ctx, false) // it can request a reload, and complete the chunk's changes
	n.inFlight.closeWindow(c)
	if err != nil {
		c.result <- false
		return err
	}
	c.catchUp()
	was := n.loads.of(c.id)
	if c.epoch != n.inFlight.epoch(c.id) || c.spoiled || c.onDemand && n.loads.request(c.id) == nil ||
		c.ends() && len(was.Gaps) > 0 || c.gap && len(was.Gaps) == 0 || c.remote != nil && !n.grants.grant(c) {
		c.batch.Release()
		c.result <- false
		return nil
	}
	hasRows := len(c.batch.Records) > c.extra || c.changes.Len() > 0 || len(was.After) > 0
	if c.ends() && c.pass.topic != "" && !hasRows {
		n.empties.noteEmpty(c.id, c.pass.topic)
	} else {
		n.empties.forgetEmpty(c.id)
	}
	n.loads.countChunk(len(c.batch.Records) - c.extra)
	n.loads.noteOrigin(c.id, c.batch, c.ends() && c.pass.topic != "")
	n.loads.advance(c.id, c.progress(was))
	if !c.cut {
		c.pass.next++
	}
	if c.ends() {
		n.reloads.endPass(c.id, c.pass, c.batch)
	}
	if c.silent {
		n.references.absorbKeys(c)
	}
	if c.remote == nil { // a helper's rows count when it has written them
		c.batch.Charge(c.ticket)
	}
	if err := n.grants.sendChunk(ctx, c.batch); err != nil {
		return err
	}
	c.result <- true
	return nil
}

// forget drops what an earlier pass over a table has left.
func (n *chunkEmitter[K, P]) forget(id K) {
	n.inFlight.closeWindows(id)
	n.inFlight.dropPass(id)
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
