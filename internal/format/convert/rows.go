package convert

import (
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// Rows are the changed rows of one Canal message. Steps read and write them without a record for each.
type Rows struct {
	Table  *record.Table
	Op     record.Op
	Source *record.Source
	Images []Images
}

// Images are the values of a changed row. Row is the row after the change, or before a delete. Only
// an update has Before.
type Images struct{ Row, Before record.Row }

// rowsOf returns the rows of change events that share a message. It appends their images to memory.
func rowsOf(records []record.Record, memory []Images) Rows {
	for i := range records {
		memory = append(memory, imagesOf(records[i].Value.(*record.ChangeEvent)))
	}
	first := records[0].Value.(*record.ChangeEvent)
	return Rows{Table: first.Table, Op: first.Op, Source: &first.Source, Images: memory}
}

func imagesOf(c *record.ChangeEvent) Images {
	switch c.Op {
	case record.OpDelete:
		return Images{Row: c.Before}
	case record.OpUpdate:
		return Images{c.After, c.Before}
	default:
		return Images{Row: c.After}
	}
}

// ReadRows returns the rows and the key that Decode would find in a Canal message, or in its draft.
// The rows share the message's memory, must not be changed, and last until the decoder's next call.
// It reports false for the first message of a shape, and for any other message that needs Decode.
func (d *Decoder) ReadRows(m *kafka.Fetched) (rows Rows, key any, ok bool) {
	isKeyless := d.lean && (m.Key == nil || flatMembers(m.Key, nil))
	switch {
	case d.s.value != CanalJSON:
	case m.Draft != nil:
		rows, ok = d.draftRows(m.Draft)
	case m.Value != nil && isKeyless:
		rows, ok = d.knownRows(m.Topic, m.Value)
	}
	var err error
	if ok && !isKeyless {
		key, err = d.half(keyPrefix, m.Key)
	}
	if !ok || err != nil {
		return Rows{}, nil, false
	}
	for _, h := range m.Headers {
		if _, err := d.header(h.Key, h.Value); err != nil {
			return Rows{}, nil, false
		}
		rows.Source.Snapshot = rows.Source.Snapshot || h.Key == snapshotHeader
	}
	return rows, key, true
}

// ownValues replaces the images of rows with copies.
func (d *Decoder) ownValues(rows Rows) {
	for i := range rows.Images {
		x := &rows.Images[i]
		x.Row = d.slab.clone(x.Row)
		if rows.Op == record.OpUpdate {
			x.Before = d.slab.clone(x.Before)
		}
	}
}

// appendRecords appends a copy of r for each row.
func (d *Decoder) appendRecords(dst []record.Record, r record.Record, rows Rows) []record.Record {
	for _, x := range rows.Images {
		c := d.slab.event()
		c.Table, c.Op, c.Source = rows.Table, rows.Op, *rows.Source
		if rows.Op == record.OpDelete {
			c.Before = x.Row
		} else {
			c.After, c.Before = x.Row, x.Before
		}
		r.Value = c
		dst = append(dst, r)
	}
	return dst
}
