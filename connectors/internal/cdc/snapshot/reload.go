package snapshot

import (
	"crypto/rand"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// A reload is a read of all rows of a table, between the events TableReloadBegun and TableReloadEnded. The first event
// precedes the registration of the first chunk. So each row that exists at the end has a record between the two:
// that of its chunk, or the change for which the chunk has left it out.

// reload is a reload that a reader has started. cause is that of the finding which it has withdrawn.
// sinks is the For of its events.
type reload struct{ id, cause, sinks string }

// begun is a reload that the sinks know of, and that no reader has started.
type begun struct {
	id, sinks string
	// void means that rows may have vanished without events since, so that the reader must begin another reload.
	void bool
}

// reloadEvents tracks each reload from its first event to its last one. It belongs to the stream's
// goroutine.
type reloadEvents[K Name, P Place[P]] struct {
	log       tableNames[K]
	at        *Stored
	announcer *announcer[K]
	loads     *loadProgress[K]
	inFlight  *openChunks[K, P]
	stale     *staleTables[K]
	owed      *owedDescriptions[K]

	// begun are the announced reloads that no reader has started. A restart begins them again.
	begun map[string]begun
	// streamed has the tables whose reloads must begin again, and provisional the IDs of such
	// reloads until their first event has passed extend. See keylessreload.go.
	streamed    map[K]bool
	provisional map[string]bool
	// took is the duration of each table's last read.
	took map[string]time.Duration
}

// reloadOf returns the ID of a table's reload in progress, or "", and the For of its events.
func (n *reloadEvents[K, P]) reloadOf(name string) (id, sinks string) {
	if b, ok := n.begun[name]; ok {
		return b.id, b.sinks
	}
	return n.at.Events.reloads[name].id, n.at.Events.reloads[name].sinks
}

// forgetReload gives up a table's reload in progress. The sinks abandon it at the next event.
func (n *reloadEvents[K, P]) forgetReload(id K) {
	if cause := n.at.Events.reloads[id.String()].cause; cause != "" {
		n.stale.Leftovers(id, cause)
	}
	delete(n.at.Events.reloads, id.String())
	delete(n.begun, id.String())
}

func (n *reloadEvents[K, P]) announceReload(id K, d *Description) {
	n.forgetReload(id)
	b := begun{id: rand.Text(), sinks: n.loads.sinksOf(id)}
	n.begun[id.String()] = b
	if n.streamsUntilRead(id) {
		n.provisional[b.id] = true
	}
	n.owed.markSeen(id)
	n.addEvent(id, d, connectors.TableEvent{Kind: connectors.TableReloadBegun, Reload: b.id, For: b.sinks})
}

// voidReload keeps a reader from using the reload that was announced for a table.
func (n *reloadEvents[K, P]) voidReload(name string) {
	if n.begun[name].id != "" {
		n.begun[name] = begun{id: n.begun[name].id, sinks: n.begun[name].sinks, void: true}
	}
}

// isAnnounced reports whether a table has an announced reload that a reader may start.
func (n *reloadEvents[K, P]) isAnnounced(name string) bool {
	return n.begun[name].id != "" && !n.begun[name].void
}

// startReload moves the announced reload of a table into the offset, so a restart continues it.
func (n *reloadEvents[K, P]) startReload(id K) {
	name := id.String()
	next := reload{id: n.begun[name].id, sinks: n.begun[name].sinks}
	if next.sinks == "" { // otherwise some copies stay as they are
		next.cause = n.at.Stale[name].Cause
		if r, waits := n.at.Events.repeats[name]; waits {
			next.cause = graverCause(next.cause, r.cause)
			n.at.Events.terms.askForAll(name)
		}
		delete(n.at.Events.repeats, name)
		n.stale.clearStale(name)
	}
	n.at.Events.reloads[name] = next
	delete(n.begun, name)
	n.loads.advance(id, Progress{}) // earlier chunks, in another order of the key, do not count for this reload
}

// forgetName forgets all reloads under a name that its table has lost.
func (n *reloadEvents[K, P]) forgetName(name string) {
	delete(n.begun, name)
	delete(n.took, name)
	delete(n.at.Events.reloads, name)
	delete(n.at.Events.repeats, name)
}

// endPass adds the end of a reload to the last batch of a pass.
func (n *reloadEvents[K, P]) endPass(id K, p *pass, b *cdc.Batch) {
	if !n.inFlight.isCurrentPass(id, p) {
		return
	}
	n.inFlight.dropPass(id)
	if !n.announcer.isOn {
		return
	}
	name := id.String()
	n.stale.reportStale()
	r, begun := n.at.Events.reloads[name]
	if !begun || p.reloads == nil {
		return
	}
	delete(n.at.Events.reloads, name)
	n.took[name] = time.Since(p.began)
	b.Records = append(b.Records, n.event(p.reloads, n.at.Events.withTerms(name, connectors.TableEvent{
		Kind: connectors.TableReloadEnded, Reload: r.id, Cause: r.cause, For: r.sinks,
	})))
	delete(n.at.Events.terms, name)
}

// abandonReloads gives up the reloads of tables that are no longer read, as after a signal has stopped the snapshot.
// A description without the reload's id tells the sinks.
func (n *reloadEvents[K, P]) abandonReloads() {
	reloads, begun := n.at.Events.reloads, n.begun
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(reloads)), maps.Keys(begun)) {
		id := n.log.Named(name)
		if n.loads.Reading(id) {
			continue
		}
		n.stale.reportStale()
		if cause := reloads[name].cause; cause != "" {
			n.stale.Unread(id, cause+", and its snapshot did not finish")
		}
		delete(reloads, name)
		delete(begun, name)
		n.owed.owe(id, true)
	}
	for name := range n.at.Events.terms {
		if _, waits := n.at.Events.repeats[name]; !waits && !n.loads.Reading(n.log.Named(name)) {
			delete(n.at.Events.terms, name)
		}
	}
}

func (n *reloadEvents[K, P]) isIdle(id K) bool {
	reload, _ := n.reloadOf(id.String())
	return reload == "" && !n.loads.Reading(id)
}

// event completes an event of a described table.
func (n *reloadEvents[K, P]) event(d *Description, e connectors.TableEvent) record.Record {
	e.Table, e.Definition = d.Shape, new(n.announcer.told.byHandle[d.Handle].Definition)
	return cdc.EventRecord(d.Topic, e)
}

func (n *reloadEvents[K, P]) addEvent(id K, d *Description, e connectors.TableEvent) {
	b := n.announcer.Batch()
	b.Records = append(b.Records, n.event(d, n.at.Events.withTerms(id.String(), e)))
}
