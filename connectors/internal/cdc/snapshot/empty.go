package snapshot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// emptyMax bounds the empty tables in an offset (I8).
const emptyMax = 20

// emptyTables remembers the tables that have had no row yet, for a source without table events. It
// belongs to the stream's goroutine.
type emptyTables[K Name] struct {
	log       tableNames[K]
	at        *Stored
	announcer *announcer[K]

	// empty has the topic of each such table.
	empty map[K]string
}

// noteEmpty remembers a table in which the initial snapshot has found no row, if no sink will hear of it.
func (n *emptyTables[K]) noteEmpty(id K, topic string) {
	if !n.announcer.isOn && n.at.Active && len(n.empty) < emptyMax {
		n.empty[id] = topic
	}
}

// forgetEmpty notes that a table has a row, or is gone.
func (n *emptyTables[K]) forgetEmpty(id K) {
	if len(n.empty) > 0 {
		delete(n.empty, id)
	}
}

// reportEmpty is no finding: an empty table is a problem only if a sink copies it, which the coordinator knows.
func (n *emptyTables[K]) reportEmpty(out map[string]string) {
	if len(n.empty) > 0 && !n.announcer.isOn {
		out["snapshot_empty_topics"] = strings.Join(slices.Sorted(maps.Values(n.empty)), ",")
	}
}

func (n *emptyTables[K]) encodeEmpty() map[string]any {
	if len(n.empty) == 0 || n.announcer.isOn {
		return nil
	}
	out := map[string]any{}
	for id, topic := range n.empty {
		out[id.String()] = topic
	}
	return out
}

// restoreEmpty reads the empty tables of the stored offset.
func (n *emptyTables[K]) restoreEmpty() {
	for name, topic := range n.at.Empty {
		n.empty[n.log.Named(name)] = fmt.Sprint(topic)
	}
}
