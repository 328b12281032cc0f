package snapshot

import (
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// The methods in this file are called on the stream's goroutine.

// awaitsFirstLoad reports whether the sinks have never had the rows of a table that gets its first
// description. A source that starts with reload requests takes the place of an earlier one.
func (n *loadProgress[K]) awaitsFirstLoad(id K) bool {
	return n.awaitsLoad(id) && (!n.planned(id) || len(n.announcer.Options.Reloads) == 0)
}

// loadedBefore reports whether the rows that are read of a table are those of a reload.
func (n *loadProgress[K]) loadedBefore(id K) bool {
	if !n.announcer.isOn {
		return !n.planned(id)
	}
	e := n.announcer.told.byName[id.String()]
	return e != nil && !e.Unloaded
}

// noteOrigin marks the rows of a reload in a batch that was read. With last, it ends the table's
// first load.
func (n *loadProgress[K]) noteOrigin(id K, b *cdc.Batch, last bool) {
	if n.loadedBefore(id) {
		markReload(b)
	} else if a := n.announcer; last && a.isOn && a.told.byName[id.String()] != nil {
		e := a.told.byName[id.String()]
		e.Unloaded, a.told.dirty[e.page] = false, true
	}
}

func markReload(b *cdc.Batch) {
	for i := range b.Records {
		if c, ok := b.Records[i].Value.(*record.ChangeEvent); ok {
			c.Source.Reload = true
		}
	}
}
