package convert

import (
	"bytes"

	"github.com/millrace/millrace/connectors/record"
)

// Groups reports whether several records may make one message.
func (e *Encoder) Groups() bool { return e.s.canal.byEvent }

// Together says how many of the records, from the first on, make one message: with
// canal.rows=event the rows of one row event.
func (e *Encoder) Together(records []record.Record) int {
	first, ok := records[0].Value.(*record.ChangeEvent)
	if first != nil && first.Source.Snapshot && rowOp(first.Op) && e.s.canal.batches {
		return snapshotBatch(first, records)
	}
	if !ok || first == nil || !e.s.canal.byEvent || first.Source.Snapshot || !rowOp(first.Op) {
		return 1
	}
	last := first
	for i := 1; i < len(records); i++ {
		c, ok := records[i].Value.(*record.ChangeEvent)
		if !ok || c == nil || c.Table != first.Table || c.Op != first.Op ||
			records[i].Topic != records[0].Topic || len(records[i].Headers) > 0 ||
			c.Source.Pos != first.Source.Pos || c.Source.File != first.Source.File || c.Source.Row <= last.Source.Row {
			return i
		}
		last = c
	}
	return len(records)
}

// Bounds of a message with rows of a snapshot. More rows would save little.
const (
	batchRowsMax  = 64
	batchBytesMax = 32 << 10
)

// snapshotBatch returns the number of rows that share a message with the first record, including it.
func snapshotBatch(first *record.ChangeEvent, records []record.Record) int {
	size := 0
	for i := range records {
		c, _ := records[i].Value.(*record.ChangeEvent)
		if c == nil || c.Table != first.Table || c.Op != first.Op || !c.Source.Snapshot ||
			records[i].Topic != records[0].Topic || len(records[i].Headers) > 0 {
			return max(i, 1)
		}
		for at := range c.After {
			size += len(c.After[at].B)
		}
		if i == batchRowsMax || size > batchBytesMax {
			return max(i, 1)
		}
	}
	return len(records)
}

// Values appends the records, which Together has found, as one message.
func (e *Encoder) Values(dst []byte, records []record.Record) ([]byte, error) {
	rows := rowsOf(records, e.images[:0])
	e.images = rows.Images
	return e.AppendRows(dst, rows)
}

// quirk is a value as Canal reads it from the log.
func quirk(c *record.Column, d record.Datum) record.Datum {
	switch {
	case c.Family == record.FamilyBinary && d.Kind == record.KindBytes:
		// The server cuts zeros off when it logs BINARY, and Canal does not put them back.
		d.B = bytes.TrimRight(d.B, "\x00")
	case c.Family == record.FamilyDecimal && d.Kind == record.KindText && c.Scale%9 > 0:
		// Digits are logged in groups of nine. Canal leaves out the fraction's incomplete last group
		// if it is zero.
		rest := len(d.B) - c.Scale%9
		if rest <= 0 || len(bytes.TrimRight(d.B[rest:], "0")) > 0 {
			break
		}
		if c.Scale < 9 {
			rest++ // one zero stays behind the point
		}
		d.B = d.B[:rest]
	}
	return d
}

// rowOp reports whether an event is a row's.
func rowOp(op record.Op) bool {
	switch op {
	case record.OpRead, record.OpCreate, record.OpUpdate, record.OpDelete:
		return true
	default:
		return false
	}
}

func canalType(op record.Op) string {
	switch op {
	case record.OpUpdate:
		return "UPDATE"
	case record.OpDelete:
		return "DELETE"
	default:
		return "INSERT"
	}
}

// comma separates the elements of a list, whose i-th comes next.
func comma(dst []byte, i int) []byte {
	if i > 0 {
		return append(dst, ',')
	}
	return dst
}
