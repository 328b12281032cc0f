package snapshot

import (
	"crypto/rand"

	"github.com/millrace/millrace/connectors"
)

// The read of a table without a key numbers all rows anew, so copies need none of the changes before
// it. Targets of events do. If a reload is only requested, the table's changes therefore continue with
// their old numbers, and the reload begins a second time at the position of the read.
//
// The methods in this file are called on the stream's goroutine.

// streamsUntilRead reports whether the changes of a table without a key continue while it awaits a
// reload. If so, it notes that the reload must begin again.
func (n *reloadEvents[K, P]) streamsUntilRead(id K) bool {
	a, name := n.announcer, id.String()
	hasNumbers := a.rows != nil && a.Options.KeepsNumbers
	if !hasNumbers || !n.loads.isReadOnRequest(id) || !a.told.byName[name].Keyless {
		return false
	}
	n.streamed[id] = true
	return true
}

// restartStreamedReload gives a running reload a new beginning, so that copies remove the rows of the
// changes since the first one. The stream must stand at the position of the read.
func (n *reloadEvents[K, P]) restartStreamedReload(id K, p *pass, d *Description) {
	a, name := n.announcer, id.String()
	if !a.isOn || !n.streamed[id] || !n.inFlight.isCurrentPass(id, p) {
		return
	}
	running, isRunning := n.at.Events.reloads[name]
	if !isRunning {
		return
	}
	delete(n.streamed, id)
	running.id = rand.Text()
	n.at.Events.reloads[name] = running
	n.addEvent(id, d, connectors.TableEvent{
		Kind: connectors.TableReloadBegun, Reload: running.id, For: running.sinks,
	})
}

// followNumbers applies an event to the rows' numbers. A provisional beginning of a reload keeps them.
func (n *reloadEvents[K, P]) followNumbers(e connectors.TableEvent) {
	if e.Kind == connectors.TableReloadBegun && n.provisional[e.Reload] {
		delete(n.provisional, e.Reload)
		e.Kind = connectors.TableDescribed
	}
	n.announcer.rows.Numbers.Follow(&e)
}
