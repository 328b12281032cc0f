package guard

import "github.com/millrace/millrace/connectors/record"

// Rows names rows of a copy by their keys, as the deletes of these rows would.
type Rows struct {
	// Topic is that of the table's records.
	Topic string `json:"topic"`
	// Table has only the key's columns.
	Table *record.Table `json:"table"`
	Keys  [][]Value     `json:"keys"`
}

// Value is a record.Datum in a form that JSON keeps.
type Value struct {
	Kind  record.Kind `json:"kind"`
	Bits  uint64      `json:"bits,omitempty"`
	Bytes []byte      `json:"bytes,omitempty"`
}

// Add appends a key.
func (r *Rows) Add(key record.Row) {
	values := make([]Value, len(key))
	for i, d := range key {
		values[i] = Value{Kind: d.Kind, Bits: d.Bits(), Bytes: d.B}
	}
	r.Keys = append(r.Keys, values)
}

// Deletes returns a record with the delete of each row.
func (r *Rows) Deletes() []record.Record {
	records := make([]record.Record, len(r.Keys))
	for i, values := range r.Keys {
		key := make(record.Row, len(values))
		for at, v := range values {
			key[at] = record.Uint(v.Bits)
			key[at].Kind, key[at].B = v.Kind, v.Bytes
		}
		change := &record.ChangeEvent{Table: r.Table, Op: record.OpDelete, Before: key}
		records[i] = record.Record{Topic: r.Topic, Value: change}
	}
	return records
}
