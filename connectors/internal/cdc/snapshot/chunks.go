package snapshot

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/window"
	"github.com/millrace/millrace/connectors/record"
)

// openChunks tracks the chunks between their registration and their emission, so that none emits a
// row that the log has overtaken (I4). It belongs to the stream's goroutine.
type openChunks[K Name, P Place[P]] struct {
	log     Log[K, P]
	loads   *loadProgress[K]
	empties *emptyTables[K]

	// windows are the chunks that are being read, or wait for the stream.
	windows map[K][]*chunk[K, P]
	passes  map[K]*pass
	// epochs grow when a description or a reload discards the chunks of a table.
	epochs map[K]uint64
	// changed has the shapes of the changes in the stream's batch whose tables are being read.
	// hasParts means that some of these changes lacked values.
	changed  map[*record.Table]K
	hasParts bool
}

// openWindow starts noting changes for a chunk. It must precede the chunk's read.
func (n *openChunks[K, P]) openWindow(c *chunk[K, P]) {
	n.windows[c.id] = append(n.windows[c.id], c)
	if c.pass != nil {
		c.pass.hasBegun, c.pass.order = true, c.order
	}
}

// windowsOf returns the chunks of a table that note its changes.
func (n *openChunks[K, P]) windowsOf(id K) []*chunk[K, P] { return n.windows[id] }

// closeWindow stops noting changes for a chunk.
func (n *openChunks[K, P]) closeWindow(c *chunk[K, P]) {
	n.windows[c.id] = slices.DeleteFunc(n.windows[c.id], func(w *chunk[K, P]) bool { return w == c })
	if len(n.windows[c.id]) == 0 {
		delete(n.windows, c.id)
	}
}

func (n *openChunks[K, P]) closeWindows(id K) { delete(n.windows, id) }

// beginPass makes p the only pass over a table whose chunks may be emitted.
func (n *openChunks[K, P]) beginPass(id K, p *pass) { n.passes[id] = p }

func (n *openChunks[K, P]) isCurrentPass(id K, p *pass) bool { return n.passes[id] == p }

// begunPass returns the current pass over a table if it has registered a chunk, or else nil.
func (n *openChunks[K, P]) begunPass(id K) *pass {
	if p := n.passes[id]; p != nil && p.hasBegun {
		return p
	}
	return nil
}

func (n *openChunks[K, P]) dropPass(id K) { delete(n.passes, id) }

// epoch grows whenever the chunks of a table must be discarded.
func (n *openChunks[K, P]) epoch(id K) uint64 {
	return n.log.Epoch(id) + n.epochs[id]
}

// raiseEpoch discards the chunks and lookups of a table.
func (n *openChunks[K, P]) raiseEpoch(id K) { n.epochs[id]++ }

// Touch implements Snapshot.Touch.
func (n *openChunks[K, P]) Touch(id K, op record.Op, t *record.Table, row record.Row) {
	n.empties.forgetEmpty(id)
	hasWindows := len(n.windows) > 0 && len(n.windows[id]) > 0
	if !hasWindows && !n.loads.Reading(id) {
		return
	}
	n.changed[t] = id
	if hasWindows {
		n.hasParts = n.hasParts || op != record.OpDelete && !window.IsWhole(row)
		n.addChange(id, window.ChangeOf(op, t, row))
	}
}

func (n *openChunks[K, P]) addChange(id K, change window.Change) {
	for _, c := range n.windows[id] {
		c.addChange(change)
	}
}

// endBatch passes the values that the source has looked up for a batch to the chunks, and returns
// openChunks.changed. A generated column in a chunk may be older than the columns that it depends
// on.
func (n *openChunks[K, P]) endBatch(b *cdc.Batch) map[*record.Table]K {
	changed := n.changed
	if len(changed) == 0 {
		return nil
	}
	for i := 0; n.hasParts && i < len(b.Records); i++ {
		event, _ := b.Records[i].Value.(*record.ChangeEvent)
		if event == nil || event.Op != record.OpUpdate && event.Op != record.OpCreate {
			continue
		}
		if id, isRead := changed[event.Table]; isRead {
			n.addChange(id, window.ChangeOf(event.Op, event.Table, event.After))
		}
	}
	n.changed, n.hasParts = map[*record.Table]K{}, false
	return changed
}

// pass is one attempt at reading a table; next is the number of the chunk that is to be emitted
// next.
type pass struct {
	next    int
	topic   string       // empty: the table was not found
	reloads *Description // nil: the pass ends no reload
	began   time.Time
	// hasBegun is set with the first chunk, and order is that chunk's.
	hasBegun bool
	order    string
	// moved has keys of the rows that movedRows has added.
	moved map[string]bool
}

// chunk is a part of a table that was read, from its registration until it is emitted.
type chunk[K Name, P any] struct {
	id    K
	pass  *pass
	seq   int
	epoch uint64
	batch *cdc.Batch
	// changes are those of the table since the chunk's registration.
	changes  window.Window
	read     atomic.Bool // the batch has all rows, and the reader leaves it alone
	spoiled  bool        // it must be read again
	orphans  map[*Cascade]map[string]bool
	at       P // the log's end after it was read
	after    []string
	order    string
	cut      bool // it has grown too big: what is behind after follows under the same number
	last     bool
	onDemand bool
	silent   bool    // its rows go only into the state
	extra    int     // records that are no rows
	gap      bool    // it begins the table's first gap
	remote   *remote // nil: its rows are in batch
	// ticket is nil if the chunk has no rows.
	ticket connectors.LoadTicket
	// result receives true when the chunk is emitted, and false if it must be read again, because
	// the shape of its table or too many rows have changed.
	result chan bool
}

// touchedMost and touchedBytesMost limit the changes of other rows that a chunk remembers (I8).
const (
	touchedMost      = 100_000
	touchedBytesMost = 4 * ChunkBytes
)

// addChange notes a change of the chunk's table. Beyond the limits, the chunk remembers only the
// changes of its own rows. If it does not know these yet, it is spoiled.
func (c *chunk[K, P]) addChange(change window.Change) {
	if c.spoiled {
		return
	}
	c.changes.Add(change)
	switch {
	case !c.changes.Exceeds(touchedMost, touchedBytesMost):
	case c.read.Load():
		c.changes.Narrow(c.batch.Records)
	default:
		c.changes, c.spoiled = window.Window{}, true
	}
}

// catchUp brings the chunk's rows up to date with the stream, or spoils the chunk.
func (c *chunk[K, P]) catchUp() {
	if c.spoiled {
		return
	}
	records, ok := c.changes.Apply(c.batch.Records)
	c.batch.Records = records
	// An update may have given a row to the parent whose cascade has followed, so this check comes
	// last.
	c.spoiled = !ok || c.hasOrphans()
}

// ends reports whether the chunk completes its table.
func (c *chunk[K, P]) ends() bool { return c.last && !c.cut }

// progress returns the table's progress after the chunk.
func (c *chunk[K, P]) progress(p Progress) Progress {
	switch {
	case c.gap && c.cut:
		p.Gaps = slices.Clone(p.Gaps)
		p.Gaps[0].Lo = c.after
	case c.gap:
		p.Gaps = p.Gaps[1:]
	case c.remote != nil:
		t := c.remote.ticket
		p.Gaps = append(slices.Clip(p.Gaps), Gap{Lo: c.remote.lo, Hi: c.after, Task: t.Task, Ticket: t.ID})
		p.After = c.after
	case c.after != nil:
		p.After = c.after
	}
	p.Order, p.Done = c.order, c.ends()
	return p
}
