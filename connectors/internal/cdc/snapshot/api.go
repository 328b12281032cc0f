package snapshot

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// The methods in this file pass the calls of a source to the parts of its Snapshot.

// Do runs f on the stream's goroutine and waits for it. Once f has begun it is waited for even when
// ctx ends, since f writes what the caller reads; so what f waits for must end with ctx.
func (n *Snapshot[K, P, T]) Do(ctx context.Context, f func()) error { return n.stream.Do(ctx, f) }

// HoldFor stands still where a table without a key is to be read before anything from place on is
// handled. The stream calls it between transactions.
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

// Withholds reports whether a stored request will read the whole table, and nothing of it was
// delivered yet. The stream may then leave out changes of a table without a key: the read contains
// them. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Withholds(id K) bool { return n != nil && n.loads.Withholds(id) }

// Touch notes that the stream emits an insert, update or delete. row is the new row as far as the
// log has it, or the old row of a delete. An update of the key is also a delete of the old key. A
// chunk that is under way must not emit an older state after the change (I4); see package window.
func (n *Snapshot[K, P, T]) Touch(id K, op record.Op, t *record.Table, row record.Row) {
	if n != nil {
		n.inFlight.Touch(id, op, t, row)
	}
}

// Leftovers reports that the copies of a table may keep rows that the table no longer has. cause
// completes the sentence "table t …". Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Leftovers(id K, cause string) { n.stale.Leftovers(id, cause) }

// Unread reports that the copies of a table may lack rows or values, and that the connector does
// not read the table again. cause completes the sentence "table t …". Called on the stream's
// goroutine, or before Run.
func (n *Snapshot[K, P, T]) Unread(id K, cause string) { n.stale.Unread(id, cause) }

// Ask adds a table to those that are read on demand. One that the initial snapshot has not finished
// is read anyway. Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Ask(id K, where string) { n.requests.Ask(id, where) }

// Join is Ask for a table of which nothing was delivered yet. Called on the stream's goroutine, or
// before Run.
func (n *Snapshot[K, P, T]) Join(id K) { n.requests.Join(id) }

// Told notes that the stream delivers changes of a table. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Told(id K) {
	if n != nil {
		n.requests.Told(id)
	}
}

// Postpone has a table that has joined read from now on, and reports whether its changes up to now
// can be left out: nothing of it was delivered yet. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Postpone(id K) bool { return n != nil && n.requests.Postpone(id) }

// Anew asks for all rows of a table whose shape has just changed, also those that the initial
// snapshot has behind it. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Anew(id K) { n.requests.Anew(id) }

// Expect notes a table that Ask will be called for later, so that no restart forgets it. Called on
// the stream's goroutine.
func (n *Snapshot[K, P, T]) Expect(id K) { n.requests.Expect(id) }

// Expected are the tables that Ask has not been called for yet. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Expected() []K { return n.requests.Expected() }

// Moved has what was not read of a table yet read by its new name. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) Moved(from, to K) { n.requests.Moved(from, to) }

// Reread reads a table again, because the log lacks changes of its rows. cause completes the
// sentence "table t …". Without table events, a table whose records have no key becomes a finding
// instead: copies would have each row twice. The caller must also raise the table's epoch. Called
// on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Reread(id K, cause string) { n.requests.Reread(id, cause) }

// Reload reads a table again, or reports a finding if the config forbids that. cause completes the
// sentence "table t …". Called on the stream's goroutine, and only with table events.
func (n *Snapshot[K, P, T]) Reload(id K, cause string) { n.requests.Reload(id, cause) }

// Replace is Leftovers. If the source announces tables, it also reloads the table, which removes
// the extra rows from the copies. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Replace(id K, cause string) { n.requests.Replace(id, cause) }

// Emptied announces a truncation as a reload without rows, and reports whether it could. That needs
// no read, and keeps the truncation in its transaction. Called on the stream's goroutine, and only
// with table events.
func (n *Snapshot[K, P, T]) Emptied(id K, d Description, transaction string) bool {
	return n.requests.Emptied(id, d, transaction)
}

// Limit keeps a table's reload from removing many rows of a pipeline's copies. If the limit is new,
// a running read must begin again, because sinks prepare for it at the first event. Called on the
// stream's goroutine, and only with table events.
func (n *Snapshot[K, P, T]) Limit(id K) (isNew bool) { return n.requests.Limit(id) }

// Repeat reloads a table after a pause, for changes that the log lacks and that may come all the
// time. Unlike Reload, it lets a running read finish. Called on the stream's goroutine, and only
// with table events.
func (n *Snapshot[K, P, T]) Repeat(id K, cause string) { n.requests.Repeat(id, cause) }

// Emit emits the chunks that the stream has caught up with. The stream calls it whenever it has
// moved; it acts between transactions only.
func (n *Snapshot[K, P, T]) Emit(ctx context.Context) error {
	if n == nil {
		return nil
	}
	return n.emitter.Emit(ctx)
}

// Waits reports whether something waits for the stream to get further.
func (n *Snapshot[K, P, T]) Waits() bool { return n != nil && n.emitter.Waits() }

// Signal takes Debezium's signals, as connectors.Signaler has it: execute-snapshot, stop-snapshot,
// pause-snapshot, resume-snapshot, log.
func (n *Snapshot[K, P, T]) Signal(ctx context.Context, kind, data string) error {
	return n.signals.Signal(ctx, kind, data)
}

// SignalRow takes a row that was inserted into a signal table: id, type, data. Called on the
// stream's goroutine.
func (n *Snapshot[K, P, T]) SignalRow(table K, row record.Row) { n.signals.SignalRow(table, row) }

// ServeRequests requests the reloads of cdc.Options.Reloads that the offset does not know yet, and
// those after a lost log. It is called last before Run, also without table events. The next offset
// has both the reloads and the ID of the last request. The first call of a connector also makes its
// first list of tables.
func (n *Snapshot[K, P, T]) ServeRequests() {
	a := n.announcer
	if a.isOn && a.Options.Shape.Stream {
		n.describeForContracts()
	}
	a.listFirstNames(slices.AppendSeq(slices.Clone(n.loads.tables), n.log.Captured()), n.at)
	n.signals.ServeRequests()
}

// describeForContracts describes the known tables again after an upgrade. Steps learn their contracts
// from descriptions, and an idle table would never get another one. The config gets the contracts of
// joins and sums only after the upgraded source has started, so that counts too.
func (n *Snapshot[K, P, T]) describeForContracts() {
	a := n.announcer
	hasNewContracts := a.Options.Shape.HasContracts && !n.at.Events.hasContracts
	if a.first.names != nil && !hasNewContracts {
		return
	}
	n.at.Events.hasContracts = a.Options.Shape.HasContracts
	for id := range n.log.Captured() {
		if a.told.byName[id.String()] != nil {
			n.owed.owe(id, true)
		}
	}
}

// Truncated notes a truncation in the log. A skipped one leaves old rows in the copies; a delivered
// one makes them equal to the table. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Truncated(id K, skipped bool) {
	switch {
	case n == nil:
	case skipped:
		n.requests.Replace(id, causeTruncated)
	default:
		n.Dropped(id)
	}
}

// Dropped withdraws the finding of a table that is no longer captured. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) Dropped(id K) {
	n.empties.forgetEmpty(id)
	n.stale.clearStale(id.String())
}
