package tabular

import (
	"encoding/binary"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
)

// The prefixes of the ledger's IDs. A hash of the key or the row's number follows rowPrefix, and a
// hash of the record follows refusedPrefix.
const (
	rowPrefix     = "r"
	refusedPrefix = "x"
)

// ledger remembers each row of a table, so that a pass over a delivery writes only the differences.
// Its changes commit with the rows, and so an interrupted pass can start again without duplicates.
type ledger struct {
	store connectors.State
	// pass numbers the passes of this task from 1.
	pass uint64
	// changes are for the next batch.
	changes []connectors.StateEntry
}

// entry is the ledger's memory of one row.
type entry struct {
	// sum is the hash of the record that the copies have.
	sum xxh3.Uint128
	// versions is the number of records with the row's key in a delivery. Only the last one counts.
	versions uint64
	// withheld means that a delivery has lacked the row, and that each sink decides about its removal.
	withheld bool
	// deleted means that the withheld row has had its delete. Only format version 5 sets it.
	deleted bool
	// key is from encodeKey. It is empty if the row is never deleted.
	key string
	sighting
}

// sighting is the part of an entry that only the worker's copy has.
type sighting struct {
	// pass is the last one with the row, and seen counts the row's records in it.
	pass, seen uint64
	// skipped means that the last of these records differs from sum.
	skipped bool
}

func (e entry) encode() []byte {
	var flags uint64
	for i, flag := range []bool{e.withheld, e.skipped, e.deleted} {
		if flag {
			flags |= 1 << i
		}
	}
	b := make([]byte, 0, 32+len(e.key))
	for _, n := range []uint64{flags, e.sum.Hi, e.sum.Lo, e.versions, e.pass, e.seen} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, e.key...)
}

// decodeEntry returns the zero entry for nil.
func decodeEntry(b []byte) (e entry) {
	var flags uint64
	b = readNumbers(b, &flags, &e.sum.Hi, &e.sum.Lo, &e.versions, &e.pass, &e.seen)
	e.withheld, e.skipped, e.key = flags&1 != 0, flags&2 != 0, string(b)
	e.deleted = flags&4 != 0
	return e
}

func readNumbers(b []byte, numbers ...*uint64) (rest []byte) {
	for _, n := range numbers {
		value, size := binary.Uvarint(b)
		*n, b = value, b[max(size, 0):]
	}
	return b
}

// get returns an entry with its sighting in this pass.
func (l *ledger) get(id string) entry {
	e := decodeEntry(l.store.Get(id))
	if e.pass != l.pass {
		e.sighting = sighting{pass: l.pass}
	}
	return e
}

// put stores an entry. It reaches Kafka only if more than the sighting differs from the old one.
func (l *ledger) put(id string, old, e entry) {
	l.store.Put(connectors.StateEntry{Key: id, Value: e.encode()})
	old.sighting, e.sighting = sighting{}, sighting{}
	if e != old {
		l.changes = append(l.changes, connectors.StateEntry{Key: id, Value: e.encode()})
	}
}

func (l *ledger) forget(id string) {
	l.store.Put(connectors.StateEntry{Key: id})
	l.changes = append(l.changes, connectors.StateEntry{Key: id})
}

// verdict describes a record of a pass.
type verdict struct {
	// changed means that the copies need the record, first that no earlier record of the pass had its
	// key, returned that its row was withheld, and isNew that the ledger has lacked it.
	changed, first, returned, isNew bool
}

// observe notes a record of the row with an ID.
func (l *ledger) observe(id string, sum xxh3.Uint128, key string) verdict {
	old := l.get(id)
	e := old
	e.seen++
	isLast := e.seen >= e.versions || e.withheld
	if isLast {
		e.sum, e.versions = sum, e.seen
	}
	e.key, e.withheld, e.deleted, e.skipped = key, false, false, e.sum != sum
	l.put(id, old, e)
	return verdict{
		changed: e.sum != old.sum || old.withheld, first: e.seen == 1, returned: old.withheld, isNew: old.versions == 0,
	}
}

// identify gives a record without a key a number that depends only on its content, so that reloads and
// new connectors find its row again. Equal records get different numbers and sums.
func (l *ledger) identify(sum xxh3.Uint128) (id string, number int64, own xxh3.Uint128) {
	id, number, first := l.findNumber(sum)
	if first.seen == 0 {
		return id, number, sum
	}
	first.seen++
	l.put(id, first, first)
	bytes := sum.Bytes()
	own = xxh3.Hash128Seed(bytes[:], first.seen)
	id, number, _ = l.findNumber(own)
	return id, number, own
}

// findNumber returns the first number from a sum on that no other record has.
func (l *ledger) findNumber(sum xxh3.Uint128) (id string, number int64, e entry) {
	for n := sum.Lo >> 12; ; n++ { // 52 bits are exact in JSON
		id = string(binary.BigEndian.AppendUint64([]byte(rowPrefix), n))
		if e = l.get(id); e.versions == 0 || e.sum == sum {
			return id, int64(n), e
		}
	}
}

// sumOf hashes the values of a record, whatever their order and the table's types.
func sumOf(o *options, fields []value) (sum xxh3.Uint128) {
	sum.Hi = 1 // a record of nulls differs from a missing entry
	for i := range fields {
		v := &fields[i]
		d := o.declared(v.name)
		if isPlaced := d != nil && d.from != "" && find(fields, v.name) == v; v.isSet() && !isPlaced {
			seed := xxh3.HashString(v.name)
			if v.numericCell { // the same text can mean another number
				seed++
			}
			h := xxh3.HashString128Seed(v.text(), seed)
			sum.Hi, sum.Lo = sum.Hi+h.Hi, sum.Lo+h.Lo
		}
	}
	return sum
}

// idOf returns the ID of a row with a key. Keys that are equal in a copy, such as 1.0 and 1.00, must
// have the same ID, or the removal of one would delete the other.
func idOf(t *record.Table, row record.Row) string {
	var b []byte
	for _, at := range t.Key {
		c := &t.Columns[at]
		text := convert.DatumText(c, row[at])
		isDecimal := c.Family == record.FamilyNumeric || c.Family == record.FamilyDecimal
		if isDecimal && strings.Contains(text, ".") && !strings.ContainsAny(text, "eE") {
			text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
		}
		b = append(binary.AppendUvarint(b, uint64(len(text))), text...)
	}
	sum := xxh3.Hash128(b).Bytes()
	return rowPrefix + string(sum[:])
}

func keyLayout(t *record.Table) (sum uint64) {
	for _, at := range t.Key {
		sum = xxh3.HashStringSeed(t.Columns[at].Type, xxh3.HashStringSeed(t.Columns[at].Name, sum))
	}
	return sum >> 32
}

func encodeKey(t *record.Table, row record.Row) string {
	b := binary.AppendUvarint(nil, keyLayout(t))
	for _, at := range t.Key {
		for _, n := range []uint64{uint64(row[at].Kind), row[at].Bits(), uint64(len(row[at].B))} {
			b = binary.AppendUvarint(b, n)
		}
		b = append(b, row[at].B...)
	}
	return string(b)
}

// decodeKey returns a row with only its key, or nil if the key's columns or types have changed.
func decodeKey(t *record.Table, key string) record.Row {
	var layout, kind, bits, size uint64
	b, row := readNumbers([]byte(key), &layout), make(record.Row, len(t.Columns))
	for _, at := range t.Key {
		b = readNumbers(b, &kind, &bits, &size)
		if layout != keyLayout(t) || size > uint64(len(b)) {
			return nil
		}
		row[at] = record.Uint(bits)
		row[at].Kind, row[at].B, b = record.Kind(kind), b[:size:size], b[size:]
	}
	return row
}
