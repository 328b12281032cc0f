package snapshot

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// openChunks tracks the chunks between their registration and their emission, so that none emits a
// row that the log has overtaken (I4). It belongs to the stream's goroutine.
type openChunks[K Name, P Place[P]] struct {
	log     Log[K, P]
	empties *emptyTables[K]

	// windows are the chunks that are being read, or wait for the stream.
	windows map[K][]*chunk[K, P]
	passes  map[K]*pass
	// epochs grow when a description or a reload discards the chunks of a table.
	epochs map[K]uint64
}

// openWindow starts noting changes for a chunk. It must precede the chunk's read.
func (n *openChunks[K, P]) openWindow(c *chunk[K, P]) { n.windows[c.id] = append(n.windows[c.id], c) }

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

func (n *openChunks[K, P]) dropPass(id K) { delete(n.passes, id) }

// epoch grows whenever the chunks of a table must be discarded.
func (n *openChunks[K, P]) epoch(id K) uint64 {
	return n.log.Epoch(id) + n.epochs[id]
}

// raiseEpoch discards the chunks and lookups of a table.
func (n *openChunks[K, P]) raiseEpoch(id K) { n.epochs[id]++ }

// Touch implements Snapshot.Touch.
func (n *openChunks[K, P]) Touch(id K, t *record.Table, row record.Row) {
	n.empties.forgetEmpty(id)
	if len(n.windows) == 0 {
		return
	}
	if ws := n.windows[id]; len(ws) > 0 {
		key := string(appendKey(nil, t, row))
		for _, w := range ws {
			w.touch(key, nil)
		}
	}
}

// TouchPart implements Snapshot.TouchPart.
func (n *openChunks[K, P]) TouchPart(id K, t *record.Table, row record.Row) {
	n.empties.forgetEmpty(id)
	if len(n.windows[id]) == 0 {
		return
	}
	if !slices.ContainsFunc(row, func(d record.Datum) bool { return d.Kind == record.KindAbsent }) {
		n.Touch(id, t, row)
		return
	}
	key, kept := string(appendKey(nil, t, row)), slices.Clone(row)
	for i := range kept {
		kept[i].B = bytes.Clone(kept[i].B) // the batch goes its way
	}
	for _, w := range n.windows[id] {
		w.touch(key, kept)
	}
}

// pass is one attempt at reading a table; next is the number of the chunk that is to be emitted
// next.
type pass struct {
	next    int
	topic   string       // empty: the table was not found
	reloads *Description // nil: the pass ends no reload
	began   time.Time
}

// chunk is a part of a table that was read, from its registration until it is emitted.
type chunk[K Name, P any] struct {
	id    K
	pass  *pass
	seq   int
	epoch uint64
	batch *cdc.Batch
	// touched has the keys of all rows that have changed since, each with what is known of it where
	// the log did not tell the whole row. When they get too many (touchedMost, toldMost), left
	// takes their place, with the chunk's own rows that are still to be emitted; where the chunk is
	// not read yet, it is spoiled instead.
	touched, left map[string]record.Row
	told          int         // bytes of the rows in touched
	read          atomic.Bool // the batch has all rows, and the reader leaves it alone
	spoiled       bool
	orphans       map[*Cascade]map[string]bool
	at            P // the log's end after it was read
	after         []string
	order         string
	cut           bool // it has grown too big: what is behind after follows under the same number
	last          bool
	onDemand      bool
	silent        bool    // its rows go only into the state
	extra         int     // records that are no rows
	gap           bool    // it begins the table's first gap
	remote        *remote // nil: its rows are in batch
	// ticket is nil if the chunk has no rows.
	ticket connectors.LoadTicket
	// result receives true when the chunk is emitted, and false if it must be read again, because
	// the shape of its table or too many rows have changed.
	result chan bool
}

// touchedMost is how many changed rows a chunk remembers, and toldMost how many bytes of them (I8).
const (
	touchedMost = 100_000
	toldMost    = 4 * ChunkBytes
)

// touch notes a change of a row. told is what the row is now, where columns are absent; nil: the
// chunk's row is not wanted any more.
func (c *chunk[K, P]) touch(key string, told record.Row) {
	switch {
	case c.spoiled:
	case c.left != nil:
		if row, ok := c.left[key]; ok && !renew(row, told) {
			delete(c.left, key)
		}
	default:
		if old, ok := c.touched[key]; !ok {
			c.touched[key] = slices.Clone(told)
		} else if !renew(old, told) {
			c.touched[key] = nil
		}
		c.told += len(told) * cdc.DatumBytes
		for i := range told {
			c.told += len(told[i].B)
		}
		if len(c.touched) < touchedMost && c.told < toldMost {
			return
		}
		c.spoiled = !c.read.Load()
		if !c.spoiled {
			c.dropTouched()
			c.left = map[string]record.Row{}
			for _, r := range c.batch.Records {
				if ev := r.Value.(*record.ChangeEvent); ev.Op == record.OpRead {
					c.left[string(appendKey(nil, ev.Table, ev.After))] = ev.After
				}
			}
		}
		c.touched = nil
	}
}

// renew puts the values that are told into a row. It reports false where there are none, or where
// they are another shape's.
func renew(row, told record.Row) bool {
	if told == nil || len(row) != len(told) {
		return false
	}
	for i, d := range told {
		if d.Kind != record.KindAbsent {
			row[i] = d
		}
	}
	return true
}

// dropTouched takes the rows out of the chunk that have changed since it was read, or makes them as
// new: what the stream has emitted of them is newer.
func (c *chunk[K, P]) dropTouched() {
	if len(c.touched) == 0 && c.left == nil {
		return
	}
	var key []byte
	c.batch.Records = slices.DeleteFunc(c.batch.Records, func(r record.Record) bool {
		ev := r.Value.(*record.ChangeEvent)
		if ev.Op != record.OpRead {
			return false
		}
		key = appendKey(key[:0], ev.Table, ev.After)
		if c.left != nil {
			_, ok := c.left[string(key)]
			return !ok
		}
		told, hit := c.touched[string(key)]
		return hit && !renew(ev.After, told)
	})
}

func appendKey(out []byte, t *record.Table, row record.Row) []byte {
	for _, k := range t.Key {
		d := row[k]
		out = append(out, byte(d.Kind))
		switch d.Kind {
		case record.KindText, record.KindBytes:
			out = binary.AppendUvarint(out, uint64(len(d.B)))
			out = append(out, d.B...)
		default:
			out = binary.BigEndian.AppendUint64(out, d.Uint())
		}
	}
	return out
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
