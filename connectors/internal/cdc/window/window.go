// Package window brings the rows of a chunk up to date with the changes that a source has emitted
// since the chunk was read. It is pure.
//
// A loaded row must not follow a newer change with older values (I4). Leaving such a row out would
// keep that order too, but a step may drop the update, and the row would then reach no target. So
// an updated row stays in its chunk, with the newest values. Only a row that was inserted or
// deleted meanwhile leaves it: that change says all about the row, and the load did not begin with
// it.
package window

import (
	"bytes"
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// Change is the logged state of one key. It is immutable, so several windows can share it.
type Change struct {
	key   string
	table *record.Table
	// row has the newest values, and absent ones where the log has none. It is nil if the chunk's
	// row is superseded.
	row record.Row
	// isMixed means that parts of the row have come with different columns, and cannot be combined.
	isMixed bool
}

// ChangeOf describes an insert, update or delete. row is the new row, or the old one of a delete.
// It is copied.
func ChangeOf(op record.Op, t *record.Table, row record.Row) Change {
	c := Change{key: string(AppendKey(nil, t, row)), table: t}
	// An insert can lack the defaults of its columns, which only the chunk has.
	if op == record.OpDelete || op == record.OpCreate && IsWhole(row) {
		return c
	}
	c.row = slices.Clone(row)
	for i := range c.row {
		c.row[i].B = bytes.Clone(c.row[i].B)
	}
	return c
}

// Row returns the newest values of an updated row, and their table. The row is nil if it was
// inserted or deleted. The caller must not change it.
func (c Change) Row() (*record.Table, record.Row) { return c.table, c.row }

// then returns the effect of c and a later change of the same key.
func (c Change) then(later Change) Change {
	switch {
	case c.row == nil:
		return c
	case later.row == nil || IsWhole(later.row):
		return later
	case c.isMixed || !haveSameColumns(c.table, later.table):
		later.isMixed = true
		return later
	}
	row := slices.Clone(c.row)
	Overlay(row, later.row)
	later.row = row
	return later
}

func (c Change) size() int {
	size := len(c.key) + len(c.row)*cdc.DatumBytes
	for i := range c.row {
		size += len(c.row[i].B)
	}
	return size
}

// Window collects the changes of a table, from before the read of a chunk until the chunk is
// emitted. The zero value is an empty window.
type Window struct {
	changes map[string]Change
	bytes   int
	// own has the keys of the chunk after Narrow, and is nil before.
	own map[string]bool
}

// Add notes the next change.
func (w *Window) Add(c Change) {
	if w.own != nil && !w.own[c.key] {
		return
	}
	if w.changes == nil {
		w.changes = map[string]Change{}
	}
	if earlier, ok := w.changes[c.key]; ok {
		w.bytes -= earlier.size()
		c = earlier.then(c)
	}
	w.changes[c.key] = c
	w.bytes += c.size()
}

// Len returns the number of changed keys.
func (w *Window) Len() int { return len(w.changes) }

// Exceeds reports whether the window has reached a limit, and Narrow would shrink it.
func (w *Window) Exceeds(keys, bytes int) bool {
	return w.own == nil && (len(w.changes) >= keys || w.bytes >= bytes)
}

// Narrow makes the window forget and ignore the keys that a chunk lacks. From then on, it is no
// larger than the chunk's rows (I8).
func (w *Window) Narrow(chunk []record.Record) {
	w.own = make(map[string]bool, len(chunk))
	for i := range chunk {
		if t, row := rowOf(&chunk[i]); row != nil {
			w.own[string(AppendKey(nil, t, row))] = true
		}
	}
	maps.DeleteFunc(w.changes, func(key string, _ Change) bool { return !w.own[key] })
}

// All returns the changes by their keys, as AppendKey encodes them.
func (w *Window) All() iter.Seq2[string, Change] { return maps.All(w.changes) }

// Apply returns the records of a chunk as they must follow the window's changes. It changes them in
// place. ok is false if the chunk must be read again, because the log has only a part of a row,
// with other columns than the chunk's.
func (w *Window) Apply(chunk []record.Record) (_ []record.Record, ok bool) {
	if len(w.changes) == 0 {
		return chunk, true
	}
	ok = true
	var key []byte
	chunk = slices.DeleteFunc(chunk, func(r record.Record) bool {
		t, row := rowOf(&r)
		if row == nil {
			return false
		}
		key = AppendKey(key[:0], t, row)
		c, isChanged := w.changes[string(key)]
		event := r.Value.(*record.ChangeEvent)
		switch {
		case !isChanged:
		case c.row == nil || event.Op == record.OpDelete: // the delete of a repair is out of date too
			return true
		case !c.isMixed && haveSameColumns(t, c.table):
			Overlay(row, c.row)
		case IsWhole(c.row):
			event.Table, event.After = c.table, slices.Clone(c.row)
			if k, hasKey := r.Key.(*record.KeyRow); hasKey {
				k.Table, k.Row = event.Table, event.After
			}
		default:
			ok = false
		}
		return false
	})
	return chunk, ok
}

// rowOf returns the row of a loaded record, or of a repair's delete. It returns nil for other
// records.
func rowOf(r *record.Record) (*record.Table, record.Row) {
	switch event, _ := r.Value.(*record.ChangeEvent); {
	case event != nil && event.Op == record.OpRead:
		return event.Table, event.After
	case event != nil && event.Op == record.OpDelete:
		return event.Table, event.Before
	}
	return nil, nil
}

func haveSameColumns(a, b *record.Table) bool {
	return a == b || slices.EqualFunc(a.Columns, b.Columns, func(x, y record.Column) bool {
		return x.Name == y.Name && x.Family == y.Family
	})
}

// IsWhole reports whether a row has a value or NULL in each column.
func IsWhole(row record.Row) bool {
	return !slices.ContainsFunc(row, func(d record.Datum) bool { return d.Kind == record.KindAbsent })
}

// Overlay copies the values that are present in newer into row. It does nothing if their lengths
// differ.
func Overlay(row, newer record.Row) {
	if len(row) != len(newer) {
		return
	}
	for i, d := range newer {
		if d.Kind != record.KindAbsent {
			row[i] = d
		}
	}
}

// AppendKey appends the key of a row, in a form that is equal exactly for equal values.
func AppendKey(out []byte, t *record.Table, row record.Row) []byte {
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
