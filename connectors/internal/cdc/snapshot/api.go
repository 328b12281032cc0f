package snapshot

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// Do runs f on the stream's goroutine and waits for it. Once f has begun it is waited for even when ctx ends, since f writes what the
// caller reads; so what f waits for must end with ctx.
func (n *Snapshot[K, P, T]) Do(ctx context.Context, f func()) error { return n.stream.Do(ctx, f) }

// HoldFor stands still where a table without a key is to be read before anything from place on is handled. The stream calls it between transactions.
func (n *Snapshot[K, P, T]) HoldFor(ctx context.Context, place P) error {
	if n == nil {
		return nil
	}
	return n.holder.HoldFor(ctx, place)
}

// Plan says what the initial snapshot reads. It is called before Run and Emit.
func (n *Snapshot[K, P, T]) Plan(tables map[K]Listed) { n.loads.Plan(tables) }

// Dropping reports whether a table's changes are in rows that are still to be read.
func (n *Snapshot[K, P, T]) Dropping(id K) bool { return n != nil && n.loads.Dropping(id) }

// Reading reports whether rows of a table may not have been emitted yet, or are being read again.
func (n *Snapshot[K, P, T]) Reading(id K) bool { return n != nil && n.loads.Reading(id) }

// Withholds reports whether a stored request will read the whole table, and nothing of it was delivered yet. The stream
// may then leave out changes of a table without a key: the read contains them. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Withholds(id K) bool { return n != nil && n.loads.Withholds(id) }

// Touch notes that the stream emits a change of a row: a chunk that is under way must not emit an older state after it (I4).
func (n *Snapshot[K, P, T]) Touch(id K, t *record.Table, row record.Row) {
	if n != nil {
		n.inFlight.Touch(id, t, row)
	}
}

// TouchPart is Touch for what a row is now, as far as the log tells. Where columns are absent, nobody else may have them: the chunk's row is emitted, with the newer values in it.
func (n *Snapshot[K, P, T]) TouchPart(id K, t *record.Table, row record.Row) {
	if n != nil {
		n.inFlight.TouchPart(id, t, row)
	}
}

// Leftovers reports that the copies of a table may keep rows that the table no longer has. cause completes the sentence
// "table t …". Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Leftovers(id K, cause string) { n.stale.Leftovers(id, cause) }

// Unread reports that the copies of a table may lack rows or values, and that the connector does not read the table
// again. cause completes the sentence "table t …". Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Unread(id K, cause string) { n.stale.Unread(id, cause) }
