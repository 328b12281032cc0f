package convert

import (
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/arena"
	"github.com/millrace/millrace/internal/kafka"
)

// A draft is a Canal message that is not encoded yet. A Decoder gives the same records for a draft
// as for its bytes, because retries, replays and comparisons read the bytes.

// draftBytesMax bounds a draft. A larger message needs its exact size, because a topic may refuse it.
const draftBytesMax = 48 << 10

// draftMemory is never reused, because an encoder does not know how long its drafts live.
type draftMemory struct {
	messages arena.Arena[canalRows]
	images   arena.Arena[images]
}

// Draft returns the message that Values would write, or nil if the records need to be encoded. The
// draft shares the memory of their rows.
func (e *Encoder) Draft(records []record.Record) kafka.Draft {
	if m := e.draft(records); m != nil {
		return m
	}
	return nil
}

func (e *Encoder) draft(records []record.Record) *canalRows {
	first, _ := records[0].Value.(*record.ChangeEvent)
	if first == nil || !rowOp(first.Op) || e.s.value != CanalJSON || e.s.canal.exact {
		return nil
	}
	rows := e.drafts.images.Take(len(records))
	for i := range records {
		c, _ := records[i].Value.(*record.ChangeEvent)
		rows[i] = imagesOf(c)
	}
	made, err := e.canalRowsOf(first, rows)
	if err != nil {
		return nil
	}
	if made.size = made.estimateSize(); made.size > draftBytesMax {
		return nil
	}
	e.id++
	m := e.drafts.messages.New()
	*m = made
	m.id = e.id
	return m
}

func (m *canalRows) estimateSize() int {
	const numberBytes = 8
	size := m.rendered.frameBytes + len(m.rows)*m.rendered.rowBytes
	for _, x := range m.rows {
		for i := range x.row {
			if size += len(x.row[i].B); x.row[i].B == nil {
				size += numberBytes
			}
			if i < len(x.before) && !x.before[i].Equal(x.row[i]) {
				size += len(m.rendered.names[i]) + len(x.before[i].B) + numberBytes
			}
		}
	}
	return size
}

// Size implements kafka.Draft.
func (m *canalRows) Size() int { return m.size }

// Rows implements kafka.Draft.
func (m *canalRows) Rows() int { return len(m.rows) }

// DraftView shows the rows of a draft without decoding them. They must not be changed.
type DraftView struct{ m *canalRows }

// ViewOf reports false unless a draft, which may be nil, has rows.
func ViewOf(draft kafka.Draft) (DraftView, bool) {
	m, ok := draft.(*canalRows)
	return DraftView{m}, ok
}

// Columns returns the columns of all rows.
func (v DraftView) Columns() []record.Column { return v.m.table.Columns }

// Len returns the number of rows.
func (v DraftView) Len() int { return len(v.m.rows) }

// Images returns a row and its old values, which are nil except in an update.
func (v DraftView) Images(i int) [2]record.Row {
	return [2]record.Row{v.m.rows[i].row, v.m.rows[i].before}
}

// draft appends the records of a message's draft, as canalKnown would for its bytes. It reports false
// for an unknown shape or an odd value, which only the bytes can settle.
func (d *Decoder) draft(dst []record.Record, r record.Record, message *kafka.Fetched) ([]record.Record, bool) {
	m, ok := message.Draft.(*canalRows)
	if !ok || d.s.value != CanalJSON || !utf8.ValidString(m.gtid) {
		return dst, false
	}
	t := d.tables[m.rendered.shape]
	if t == nil || len(t.Columns) != len(m.table.Columns) {
		return dst, false
	}
	if !d.lean || !flatMembers(message.Key, nil) {
		key, err := d.half(keyPrefix, message.Key)
		if err != nil {
			return dst, false
		}
		r.Key = key
	}
	source := record.Source{TimeMS: m.timeMS, GTID: m.gtid, ProcessedMS: m.processedMS}
	for _, h := range r.Headers {
		source.Snapshot = source.Snapshot || h.Key == "snapshot"
	}
	out := dst
	for _, x := range m.rows {
		c, row := d.slab.event(), d.slab.row(len(t.Columns))
		if c.Table, c.Op, c.Source = t, m.op, source; !d.draftRow(m, t, x.row, nil, row) {
			return dst, false
		}
		switch m.op {
		case record.OpDelete:
			c.Before = row
		case record.OpUpdate:
			c.After, c.Before = row, append(d.slab.row(len(row))[:0], row...)
			if !d.draftRow(m, t, x.before, x.row, c.Before) {
				return dst, false
			}
		default:
			c.Op, c.After = record.OpCreate, row
		}
		r.Value = c
		out = append(out, r)
	}
	return out, true
}

// draftRow converts values to the columns of t. With others, it takes only the values that differ
// from those.
func (d *Decoder) draftRow(m *canalRows, t *record.Table, values, others, row record.Row) (ok bool) {
	for i := range values {
		v, from, to := &values[i], &m.table.Columns[i], &t.Columns[i]
		switch {
		case v.Kind == record.KindAbsent || others != nil && v.Equal(others[i]):
		case d.staysEqual(v, from, to, m.options):
			row[i] = *v
		default:
			d.scratch = appendCanalValue(d.scratch[:0], from, *v, m.options)
			s := scanner{b: append(d.slab.texts.Take(len(d.scratch))[:0], d.scratch...)}
			if row[i], ok = d.nextDatum(to, &s); !ok {
				return false
			}
		}
	}
	return true
}

// year10000 is the first instant whose text has a longer year, in microseconds.
const year10000 = 253402300800e6

// staysEqual reports whether encoding a value of one column, and decoding it for another, certainly
// gives the same value.
func (d *Decoder) staysEqual(v *record.Datum, from, to *record.Column, o *canalOptions) bool {
	switch to.Family {
	case record.FamilyTinyInt, record.FamilySmallInt, record.FamilyMediumInt, record.FamilyInt, record.FamilyBigInt:
		if from.Family == to.Family && (v.Kind == record.KindInt || v.Kind == record.KindUint) {
			return to.Unsigned == (v.Kind == record.KindUint)
		}
	case record.FamilyUnknown, record.FamilyChar, record.FamilyVarchar, record.FamilyText, record.FamilyJSON,
		record.FamilyDate, record.FamilyTime, record.FamilyDateTime, record.FamilyUUID:
		if v.Kind == record.KindText {
			return utf8.Valid(v.B)
		}
	case record.FamilyVarbinary, record.FamilyBlob:
		if v.Kind == record.KindBytes {
			return true
		}
	case record.FamilyTimestamp:
		if v.Kind == record.KindInt && (from.Family == record.FamilyTimestamp || from.Family == record.FamilyInstant) {
			isWhole := from.Scale >= 6 || v.Int()%1e6 == 0
			return isWhole && v.Int() > 0 && v.Int() < year10000 && o.zone == time.UTC && d.s.canal.zone == time.UTC
		}
	default:
	}
	return v.Kind == record.KindNull
}
