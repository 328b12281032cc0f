package convert

import (
	"bytes"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/arena"
	"github.com/millrace/millrace/internal/format/jsonscan"
	"github.com/millrace/millrace/internal/kafka"
)

// A draft is a Canal message that is not encoded yet. A Decoder gives the same values for a draft
// as for its bytes, because retries, replays and comparisons read the bytes.

// draftBytesMax bounds a draft. A larger message needs its exact size, because a topic may refuse it.
const draftBytesMax = 48 << 10

// draftMemory is never reused, because an encoder does not know how long its drafts live.
type draftMemory struct {
	messages arena.Arena[canalRows]
	images   arena.Arena[Images]
}

// Draft returns the message that Values would write, or nil if the records need to be encoded. The
// draft shares the memory of their rows.
func (e *Encoder) Draft(records []record.Record) kafka.Draft {
	if first, _ := records[0].Value.(*record.ChangeEvent); first == nil || !rowOp(first.Op) {
		return nil
	}
	rows := rowsOf(records, e.images[:0])
	e.images = rows.Images
	return e.DraftRows(rows)
}

// DraftRows is Draft for AppendRows. The caller can reuse the list of images, but not their values.
func (e *Encoder) DraftRows(rows Rows) kafka.Draft {
	if e.s.value != CanalJSON || e.s.canal.exact {
		return nil
	}
	made, err := e.canalRowsOf(rows)
	if err != nil {
		return nil
	}
	made.size = made.estimateSize()
	if made.size > draftBytesMax {
		return nil
	}
	e.id++
	made.id, made.rows = e.id, append(e.drafts.images.Take(len(rows.Images))[:0], rows.Images...)
	m := e.drafts.messages.New()
	*m = made
	return m
}

func (m *canalRows) estimateSize() int {
	const numberBytes = 8
	size := m.rendered.frameBytes + len(m.rows)*m.rendered.rowBytes
	for _, x := range m.rows {
		for i := range x.Row {
			if size += len(x.Row[i].B); x.Row[i].B == nil {
				size += numberBytes
			}
			if i < len(x.Before) && !x.Before[i].Equal(x.Row[i]) {
				size += len(m.rendered.names[i]) + len(x.Before[i].B) + numberBytes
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
	return [2]record.Row{v.m.rows[i].Row, v.m.rows[i].Before}
}

// draftRows returns the rows that knownRows would find in the bytes of a draft. They share the draft's
// memory. It reports false for an unknown shape or an odd value, which only the bytes can settle.
func (d *Decoder) draftRows(draft kafka.Draft) (_ Rows, ok bool) {
	m, ok := draft.(*canalRows)
	if !ok || !utf8.ValidString(m.gtid) {
		return Rows{}, false
	}
	t := d.tables[m.rendered.shape]
	if t == nil || len(t.Columns) != len(m.table.Columns) {
		return Rows{}, false
	}
	d.source, d.images = record.Source{TimeMS: m.timeMS, GTID: m.gtid, ProcessedMS: m.processedMS}, d.images[:0]
	for _, x := range m.rows {
		var read Images
		read.Row, ok = d.draftRow(m, t, x.Row, nil, x.Row)
		if ok && m.op == record.OpUpdate {
			read.Before, ok = d.draftRow(m, t, x.Before, x.Row, read.Row)
		}
		if !ok {
			return Rows{}, false
		}
		d.images = append(d.images, read)
	}
	rows := Rows{Table: t, Op: m.op, Source: &d.source, Images: d.images}
	if rows.Op == record.OpRead {
		rows.Op = record.OpCreate
	}
	return rows, true
}

// draftRow returns base with values, converted to the columns of t. With others, it takes only the
// values that differ from those. It copies base only if a value changes it.
func (d *Decoder) draftRow(m *canalRows, t *record.Table, values, others, base record.Row) (_ record.Row, ok bool) {
	row, isCopy := base, false
	for i := range values {
		v, from, to := values[i], &m.table.Columns[i], &t.Columns[i]
		switch {
		case v.Kind == record.KindAbsent || others != nil && v.Equal(others[i]):
			continue
		case !d.staysEqual(&v, from, to, m.options):
			d.scratch = appendCanalValue(d.scratch[:0], from, v, m.options)
			s := jsonscan.Scanner{JSON: append(d.slab.texts.Take(len(d.scratch))[:0], d.scratch...)}
			if v, ok = d.nextDatum(to, &s); !ok {
				return nil, false
			}
		case others == nil: // base has the value already
			continue
		}
		if !isCopy {
			row, isCopy = d.slab.clone(base), true
		}
		row[i] = v
	}
	return row, true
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
	case record.FamilyDecimal:
		if v.Kind == record.KindText {
			point := bytes.IndexByte(v.B, '.')
			return point >= 0 && len(v.B)-point-1 >= to.Scale && isDecimalText(v.B)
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

// isDecimalText reports whether a text has only digits, points and minus signs.
func isDecimalText(text []byte) bool {
	for _, c := range text {
		if (c < '0' || c > '9') && c != '.' && c != '-' {
			return false
		}
	}
	return true
}
