package sink

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
)

// The limits of one table's parked changes (I8). Beyond them, the whole table waits.
const (
	parkedChangesMax = 100_000
	changesPerKeyMax = 1_000
)

// parkedKey is a key with at least one parked change.
type parkedKey struct {
	parked.Key
	table *table
	// awaitsUser is true if only a request causes a retry. Otherwise the retry is due at retryAt.
	awaitsUser bool
	retryAt    time.Time
	retries    int
	// discardsBefore is the offset before which a user has asked to skip the changes that still fail.
	discardsBefore int64
}

type parkedTable struct {
	keys    map[string]*parkedKey
	changes int
}

// parkedKeys has the parked keys of a sink of events. The zero value is empty.
type parkedKeys struct {
	tables  map[*table]*parkedTable
	unsaved map[string]*parkedKey
}

func hashKey(key []byte) string {
	sum := sha256.Sum256(key)
	return hex.EncodeToString(sum[:16])
}

func (p *parkedKeys) isEmpty() bool { return len(p.tables) == 0 }

func (p *parkedKeys) of(t *table) map[string]*parkedKey {
	if entry := p.tables[t]; entry != nil {
		return entry.keys
	}
	return nil
}

func (p *parkedKeys) all() iter.Seq[*parkedKey] {
	return func(yield func(*parkedKey) bool) {
		for _, entry := range p.tables {
			for _, k := range entry.keys {
				if !yield(k) {
					return
				}
			}
		}
	}
}

// find returns nil unless a message key is parked.
func (p *parkedKeys) find(t *table, key []byte) *parkedKey {
	if p.tables[t] == nil || key == nil {
		return nil
	}
	return p.tables[t].keys[hashKey(key)]
}

// hasBefore reports whether a table has a parked change before an offset.
func (p *parkedKeys) hasBefore(t *table, offset int64) bool {
	for _, k := range p.of(t) {
		if k.Changes[0].Offset < offset {
			return true
		}
	}
	return false
}

// isFull reports whether a change at an offset exceeds a limit. k is nil for a new key. Only earlier
// changes can leave and make room, so a single message always fits.
func (p *parkedKeys) isFull(t *table, k *parkedKey, offset int64) bool {
	entry := p.tables[t]
	switch {
	case entry == nil:
		return false
	case k != nil && len(k.Changes) >= changesPerKeyMax:
		return k.Changes[0].Offset < offset
	case k == nil && len(entry.keys) >= parked.RowsMax, entry.changes >= parkedChangesMax:
		return p.hasBefore(t, offset)
	}
	return false
}

// add parks a change that is not parked yet.
func (p *parkedKeys) add(t *table, key []byte, at parked.Place) *parkedKey {
	k := p.find(t, key)
	if k == nil {
		k = &parkedKey{Topic: t.tp.Topic, Table: t.Name, Hash: hashKey(key), table: t}
		p.adopt(k)
	}
	index, _ := k.Find(at)
	p.replace(k, index, index, parked.Change{Place: at})
	return k
}

func (p *parkedKeys) adopt(k *parkedKey) {
	if p.tables == nil {
		p.tables, p.unsaved = map[*table]*parkedTable{}, map[string]*parkedKey{}
	}
	if p.tables[k.table] == nil {
		p.tables[k.table] = &parkedTable{keys: map[string]*parkedKey{}}
	}
	p.tables[k.table].keys[k.Hash] = k
	p.tables[k.table].changes += len(k.Changes)
}

// replace replaces a key's changes from first to end. A key without changes is no longer parked.
func (p *parkedKeys) replace(k *parkedKey, first, end int, with ...parked.Change) {
	entry := p.tables[k.table]
	entry.changes += len(with) - (end - first)
	k.Changes = slices.Replace(k.Changes, first, end, with...)
	p.touch(k)
	if len(k.Changes) == 0 {
		delete(entry.keys, k.Hash)
	}
	if len(entry.keys) == 0 {
		delete(p.tables, k.table)
	}
}

// remove takes a change out of its key.
func (p *parkedKeys) remove(k *parkedKey, at parked.Place) {
	index, found := k.Find(at)
	if !found {
		return
	}
	if index == 0 {
		k.Cause, k.awaitsUser, k.retryAt, k.retries = "", false, time.Time{}, 0
	}
	p.replace(k, index, index+1)
}

func (p *parkedKeys) touch(k *parkedKey) { p.unsaved[k.Note()] = k }

// unsavedNotes returns the notes of the changed keys.
func (p *parkedKeys) unsavedNotes() (notes []connectors.Note) {
	for name, k := range p.unsaved {
		note := connectors.Note{Name: name}
		if len(k.Changes) > 0 {
			note.Value, _ = json.Marshal(k.Key) // it has only text and numbers
		}
		notes = append(notes, note)
	}
	return notes
}

// oldest returns the key with a table's first parked change, or nil. It prefers keys with a failure.
func (p *parkedKeys) oldest(t *table) (oldest *parkedKey) {
	for _, k := range p.of(t) {
		switch {
		case oldest == nil, oldest.Cause == "" && k.Cause != "":
			oldest = k
		case (k.Cause == "") == (oldest.Cause == "") && k.Changes[0].Compare(oldest.Changes[0].Place) < 0:
			oldest = k
		}
	}
	return oldest
}

// describe sums up a table's parked keys. k is the oldest.
func (p *parkedKeys) describe(k *parkedKey) parked.SuspendedRows {
	return parked.SuspendedRows{
		Table: k.Table, Count: len(p.of(k.table)), Row: k.Row, InInput: true,
		Cause: cmp.Or(k.Cause, "Suspended rows of table "+k.Table+" are catching up"),
	}
}

// findings returns one finding for each table.
func (p *parkedKeys) findings(pipeline string) (found []connectors.Finding) {
	for t := range p.tables {
		f := p.describe(p.oldest(t)).Finding(pipeline)
		f.Source = t.Source
		found = append(found, f)
	}
	return found
}

// restoreParked adopts the stored keys, and returns the notes that are obsolete. Each key gets a retry,
// because an edit of the pipeline may have removed the cause.
func (c *catalog) restoreParked(notes map[string]json.RawMessage) (obsolete []connectors.Note, _ error) {
	for name, value := range notes {
		rest, ours := strings.CutPrefix(name, parked.KeyNote)
		topic, _, _ := strings.Cut(rest, "/")
		tp, k := kafka.TopicPartition{Topic: topic}, &parkedKey{}
		switch _, mine := c.start[tp]; {
		case !ours, !mine:
		case c.fresh[tp]:
			obsolete = append(obsolete, connectors.Note{Name: name})
		case json.Unmarshal(value, &k.Key) != nil || len(k.Changes) == 0:
			return nil, c.damagedNote(name)
		default:
			k.table = c.named(tp, k.Table)
			c.parked.adopt(k)
		}
	}
	return obsolete, nil
}
