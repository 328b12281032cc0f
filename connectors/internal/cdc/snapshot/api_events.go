package snapshot

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
)

// Altered has a table described, because it is new or its definition may have changed. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) Altered(id K) {
	if n != nil {
		n.owed.Altered(id)
	}
}

// MarksOmissions reports whether the stream must call MarkOmission. n may be nil.
func (n *Snapshot[K, P, T]) MarksOmissions() bool { return n != nil && n.omissions.MarksOmissions() }

// MarkOmission notes in the stream's batch that a transaction may lack changes of a table, which
// only a load or reload covers.
func (n *Snapshot[K, P, T]) MarkOmission(id K, transaction string) {
	n.omissions.MarkOmission(id, transaction)
}

// Children returns the tables that changes of a table cascade to directly.
func (n *Snapshot[K, P, T]) Children(id K) (out []K) { return n.cascades.Children(id) }

// ReferredColumns returns the columns of a table that the cascades of its children refer to.
func (n *Snapshot[K, P, T]) ReferredColumns(id K) (names []string) {
	return n.cascades.ReferredColumns(id)
}

// HasCascades reports whether other tables cascade to a table.
func (n *Snapshot[K, P, T]) HasCascades(id K) bool { return n.cascades.HasCascades(id) }

// DoubtCascades reloads a table whose copies may have missed a cascade, and the tables that it cascades to.
func (n *Snapshot[K, P, T]) DoubtCascades(id K) { n.cascades.DoubtCascades(id) }

// ParentChanged reloads the children of a table whose deletes or updates the sinks do not get.
func (n *Snapshot[K, P, T]) ParentChanged(id K, op record.Op) { n.cascades.ParentChanged(id, op) }

// ParentRowChanged reloads the children for which the sinks cannot repeat the cascades of a change. after is nil for
// a delete. literal means that the source has run its cascades, and that the sinks get the change as one record.
// It reports whether the change also needs WriteCascades.
func (n *Snapshot[K, P, T]) ParentRowChanged(
	id K, t *record.Table, before, after record.Row, literal bool,
) (written bool) {
	return n.cascades.ParentRowChanged(id, t, before, after, literal)
}

// WriteCascades emits the changes that written cascades make of a change, or reloads the children
// for which it cannot. after is nil for a delete. Called on the stream's goroutine, and only with
// table events.
func (n *Snapshot[K, P, T]) WriteCascades(
	ctx context.Context, w CascadeWriter[K], id K, t *record.Table, before, after record.Row,
) error {
	return n.cascades.WriteCascades(ctx, w, id, t, before, after)
}

// MarkCascades turns the marks on, or returns nil if no target needs them. transaction returns the
// id of the stream's transaction. It is called once, after Announce.
func (n *Snapshot[K, P, T]) MarkCascades(transaction func() string) *CascadeMarks[K] {
	if n == nil {
		return nil
	}
	return n.cascades.MarkCascades(transaction)
}
