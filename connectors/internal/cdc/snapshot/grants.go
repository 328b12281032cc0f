package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// helperGrants lets helpers write their chunks, and keeps later changes behind these rows. It
// belongs to the stream's goroutine, except for the roster, which has its own lock.
type helperGrants[K Name, P Place[P]] struct {
	log   Log[K, P]
	loads *loadProgress[K]

	// roster is nil without helpers. Share sets it.
	roster *roster
	// granted are the chunks whose outcome is not in the progress yet.
	granted []*chunk[K, P]
	// incomplete are the written chunks whose helpers have left rows out. The next batch has these
	// rows.
	incomplete []*chunk[K, P]
	// sendsChunk is set while a chunk is handed on.
	sendsChunk bool
}

// grant lets a helper write a chunk, and reports whether it could. A grant can only name rows to
// leave out: it carries neither parts of rows nor cascades.
func (n *helperGrants[K, P]) grant(k *chunk[K, P]) bool {
	var skip []byte
	k.remote.crowded = len(k.orphans) > 0
	for key, change := range k.changes.All() {
		d := digestKey([]byte(key))
		_, row := change.Row()
		skip, k.remote.crowded = append(skip, d[:]...), k.remote.crowded || !window.IsWhole(row)
	}
	if k.remote.crowded {
		return false
	}
	if !n.roster.grant(k.remote.ticket, skip) {
		k.remote.crowded = !k.remote.ticket.isClosed()
		return false
	}
	n.granted = append(n.granted, k)
	return true
}

func (t *ticket) isClosed() bool {
	select {
	case <-t.closed:
		return true
	default:
		return false
	}
}

func (n *helperGrants[K, P]) hasGrants(id K) bool {
	return slices.ContainsFunc(n.granted, func(k *chunk[K, P]) bool { return k.id == id })
}

// reap removes the gaps that helpers have written.
func (n *helperGrants[K, P]) reap() {
	n.granted = slices.DeleteFunc(n.granted, func(k *chunk[K, P]) bool {
		t := k.remote.ticket
		if !t.isClosed() {
			return false
		}
		if p := n.loads.of(k.id); t.written &&
			slices.ContainsFunc(p.Gaps, func(g Gap) bool { return g.Ticket == t.ID }) {
			n.loads.countRows(k.remote.rows)
			n.loads.advance(k.id, p.without(t.ID))
			if len(t.leftOut) > 0 {
				n.incomplete = append(n.incomplete, k)
			}
		}
		return true
	})
}

// settle waits for the outcome of all grants.
func (n *helperGrants[K, P]) settle(ctx context.Context) error {
	for _, k := range n.granted {
		select {
		case <-k.remote.ticket.closed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	n.reap()
	return nil
}

// sendChunk hands on the batch of a chunk. Unlike changes, its rows do not wait for grants.
func (n *helperGrants[K, P]) sendChunk(ctx context.Context, b *cdc.Batch) error {
	n.sendsChunk = true
	err := n.log.Send(ctx, b)
	n.sendsChunk = false
	return err
}

// meetHelpers keeps changes and events behind the granted rows, and returns the post for a batch.
func (n *helperGrants[K, P]) meetHelpers(ctx context.Context, b *cdc.Batch) ([]connectors.Offset, error) {
	if n.roster == nil {
		return nil, nil
	}
	if len(b.Records) > 0 && !n.sendsChunk {
		if err := n.settle(ctx); err != nil {
			return nil, err
		}
	}
	// A helper forgets its skipped rows when the post lacks their ticket. So the post is made
	// first, and the batch gets the rows of all tickets that were closed by then.
	p := n.roster.nextPost(n.log.Emitted)
	n.reap()
	n.prependLeftOut(b)
	if p == nil {
		return nil, nil
	}
	note, err := p.note(0)
	return []connectors.Offset{note}, err
}

// prependLeftOut puts the updated rows that helpers have skipped at the front of a batch. They have
// the values of their grants, and no change has been sent since.
func (n *helperGrants[K, P]) prependLeftOut(b *cdc.Batch) {
	var rows []record.Record
	for _, k := range n.incomplete {
		leftOut := digestSet(k.remote.ticket.leftOut)
		src := &record.Source{TimeMS: time.Now().UnixMilli(), Snapshot: true, Reload: k.remote.isReload}
		for key, change := range k.changes.All() {
			if t, row := change.Row(); row != nil && leftOut[digestKey([]byte(key))] {
				rows = append(rows, loadedRecord(b, k.pass.topic, t, row, src))
			}
		}
	}
	n.incomplete = nil
	b.Records = slices.Insert(b.Records, 0, rows...)
	b.Followed += len(rows) // helpers read no table whose rows the references need
}
