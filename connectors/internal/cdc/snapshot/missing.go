package snapshot

import "github.com/millrace/millrace/connectors/internal/cdc"

// A table that is absent after a lost log may be lost, and then only its copies have the rows. So the
// sinks of a pipeline get no drop. The entry keeps the name, but not the handle, which a replaced
// server can give to any table. The next table of that name gets a new ID and a limited reload.

// missingPrefix precedes the former handle of a missing table.
const missingPrefix = "missing "

// Vanished implements Snapshot.Vanished.
func (n *tableDescriber[K, P]) Vanished(handle string) {
	a := n.announcer
	e := a.told.byHandle[handle]
	if !a.inPipeline || e == nil || e.Name == "" {
		n.Drop(handle)
		return
	}
	for a.told.byHandle[e.Handle] != nil {
		e.Handle = missingPrefix + e.Handle
	}
	delete(a.told.byHandle, handle)
	a.told.byHandle[e.Handle] = e
	e.Missing, e.Unread, e.Keyless, e.Cascades = true, true, false, nil
	a.told.changed(e)
	n.stale.clearStale(e.table())
}

// replaceMissing frees the name of a missing table. The entry stays, so that no table gets its ID.
func (n *tableDescriber[K, P]) replaceMissing(e *entry) {
	n.at.Events.terms.limit(e.table())
	n.releaseName(e)
	*e = entry{Handle: e.Handle, Missing: true, page: e.page}
	n.announcer.told.changed(e)
	n.stale.reportStale()
}

// dropMissing announces the drops that orders confirm.
func (n *tableDescriber[K, P]) dropMissing(orders cdc.ReloadRequests) {
	for _, id := range n.stale.missing() {
		if orders.ConfirmsDrop(id.String()) {
			n.dropEntry(n.announcer.told.byName[id.String()], "")
			n.stale.reportStale()
		}
	}
}
