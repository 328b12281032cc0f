package snapshot

import (
	"maps"
	"slices"
)

// owedDescriptions lists the tables whose descriptions the sinks still need. It belongs to the
// stream's goroutine; announceLoop waits for added.
type owedDescriptions[K Name] struct {
	log       tableNames[K]
	at        *Stored
	announcer *announcer[K]

	// added has room for one signal that another table is owed.
	added chan struct{}
	// unseen are the tables that a new sink may not know, until their first event.
	unseen map[K]bool
}

// Altered implements Snapshot.Altered.
func (n *owedDescriptions[K]) Altered(id K) {
	n.owe(id, false)
}

func (n *owedDescriptions[K]) owe(id K, force bool) {
	if n.announcer.isOn {
		old := n.at.Events.owed[id.String()]
		n.at.Events.owed[id.String()] = &owed{force: force || old != nil && old.force}
		notify(n.added)
	}
}

// oweUnseen has a table described again, before its next change, because a sink may not know it.
func (n *owedDescriptions[K]) oweUnseen(id K) {
	n.unseen[id] = true
	n.owe(id, true)
}

func (n *owedDescriptions[K]) isUnseen(id K) bool { return n.unseen[id] }

func (n *owedDescriptions[K]) markSeen(id K) { delete(n.unseen, id) }

func (n *owedDescriptions[K]) owedTables() (ids []K) {
	e := n.at.Events
	if !e.listed {
		for id := range n.log.Captured() {
			n.Altered(id)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(e.owed)) {
		if id := n.log.Named(name); n.announcer.Omits != nil && n.announcer.Omits(id) {
			delete(e.owed, name)
		} else {
			ids = append(ids, id)
		}
	}
	return ids
}
