package snapshot

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// The methods in this file pass the calls about table events to the parts of a Snapshot. They are
// called on the stream's goroutine, unless they say otherwise. Only Announces, Altered,
// MarksOmissions and MarkCascades may be called without table events.

// Altered has a table described, because it is new or its definition may have changed. Called on
// the stream's goroutine.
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

// DoubtCascades reloads a table whose copies may have missed a cascade, and the tables that it
// cascades to.
func (n *Snapshot[K, P, T]) DoubtCascades(id K) { n.cascades.DoubtCascades(id) }

// CascadesChanged reloads a table whose foreign keys may have changed, and the tables that it
// cascades to. The reload brings the new foreign keys from the catalog.
func (n *Snapshot[K, P, T]) CascadesChanged(id K) { n.cascades.CascadesChanged(id) }

// UnknownCascades returns the tables that await the reload of CascadesChanged. Until it begins,
// the caller must notice their cascades, and call DoubtCascades.
func (n *Snapshot[K, P, T]) UnknownCascades() []K { return n.cascades.UnknownCascades() }

// ParentChanged reloads the children of a table whose deletes or updates the sinks do not get.
func (n *Snapshot[K, P, T]) ParentChanged(id K, op record.Op) { n.cascades.ParentChanged(id, op) }

// ParentRowChanged reloads the children for which the sinks cannot repeat the cascades of a change.
// after is nil for a delete. literal means that the source has run its cascades, and that the sinks
// get the change as one record. It reports whether the change also needs WriteCascades.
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

// NeedsDescription reports whether the stream must call DescribeNow before it emits a change of the
// given shape.
func (n *Snapshot[K, P, T]) NeedsDescription(id K, handle string, t *record.Table) bool {
	return n.describer.NeedsDescription(id, handle, t)
}

// Omits reports whether the stream must leave out a change, because a snapshot that is still to
// come contains it. That is the case before a table's first description, and while a table without
// a key waits for a snapshot that the log cannot replace.
func (n *Snapshot[K, P, T]) Omits(id K, handle string, t *record.Table) bool {
	return n.describer.Omits(id, handle, t)
}

// DescribeNow adds a description from the log to the stream's batch. The catalog completes it
// later.
func (n *Snapshot[K, P, T]) DescribeNow(id K, d Description) { n.describer.DescribeNow(id, d) }

// Drop announces that the table with a handle no longer exists.
func (n *Snapshot[K, P, T]) Drop(handle string) { n.describer.Drop(handle) }

// DropRows is Drop for a table that the source has dropped under the name id. Targets of events get
// a truncation, as a change of the given transaction.
func (n *Snapshot[K, P, T]) DropRows(id K, handle, transaction string) {
	n.describer.DropRows(id, handle, transaction)
}

// HandleOf returns the handle of the table that the sinks know by a name, or "".
func (n *Snapshot[K, P, T]) HandleOf(id K) string {
	if e := n.announcer.told.byName[id.String()]; e != nil && !e.Missing {
		return e.Handle
	}
	return ""
}

// IsUnused reports whether no target of events has the rows of an earlier table under a name.
func (n *Snapshot[K, P, T]) IsUnused(id K) bool {
	told := n.announcer.told
	vacant := told.byHandle[vacantPrefix+id.String()]
	return told.byName[id.String()] == nil && (vacant == nil || vacant.Truncated)
}

// Described returns the names of the tables whose description has not changed since a Version, by
// their handles.
func (n *Snapshot[K, P, T]) Described(version uint64) map[string]K {
	return n.describer.Described(version)
}

// Knows reports whether the sinks know a table under the given name, and no reader has missed it.
func (n *Snapshot[K, P, T]) Knows(id K, handle string) bool { return n.describer.Knows(id, handle) }

// Columns returns the described columns of a table, which the caller must not modify, and the
// highest ID so far.
func (n *Snapshot[K, P, T]) Columns(handle string) (columns []connectors.ColumnDefinition, last int) {
	return n.describer.Columns(handle)
}

// Rehandle gives a table another handle. Its next description tells the sinks its new name.
func (n *Snapshot[K, P, T]) Rehandle(from, to string) { n.describer.Rehandle(from, to) }

// RenameColumns notes a statement that may have changed a table's columns. rename returns the new
// name of a column, or "" if the statement has dropped it. The table needs a description before its
// next change.
func (n *Snapshot[K, P, T]) RenameColumns(handle string, rename func(string) string) {
	n.describer.RenameColumns(handle, rename)
}

// Vanished notes that a described table is absent when a task starts at the end of the log. It is
// called before Run.
func (n *Snapshot[K, P, T]) Vanished(handle string) { n.describer.Vanished(handle) }

// Announces reports whether table events are on. n may be nil.
func (n *Snapshot[K, P, T]) Announces() bool { return n != nil && n.announcer.isOn }

// Version counts the changes of descriptions. Any goroutine may call it.
func (n *Snapshot[K, P, T]) Version() uint64 { return n.announcer.version() }
