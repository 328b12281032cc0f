package codec

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors/record"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// Reader reads the records of one stream. It belongs to one goroutine. What it returns points into the bytes that it
// got.
type Reader struct {
	// JSON reads keys and values that have this form. nil: they stay bytes.
	JSON func(text []byte) (any, error)

	tables map[uint32]*record.Table
	text   map[string]string // the names that came last, so that each record does not have its own copy
}

// field is one field of a message: number has the value of a varint or a fixed number, bytes all others.
type field struct {
	id     protowire.Number
	kind   protowire.Type
	number uint64
	bytes  []byte
}

// next reads the first field of b and returns the rest.
func next(b []byte) (f field, rest []byte, err error) {
	id, kind, n := protowire.ConsumeTag(b)
	if n < 0 {
		return f, nil, protowire.ParseError(n)
	}
	b = b[n:]
	f.id, f.kind = id, kind
	switch kind {
	case protowire.VarintType:
		f.number, n = protowire.ConsumeVarint(b)
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(b)
		f.bytes = slices.Clip(f.bytes)
	case protowire.Fixed32Type:
		var v uint32
		v, n = protowire.ConsumeFixed32(b)
		f.number = uint64(v)
	case protowire.Fixed64Type:
		f.number, n = protowire.ConsumeFixed64(b)
	default:
		n = protowire.ConsumeFieldValue(id, kind, b)
	}
	if n < 0 {
		return f, nil, protowire.ParseError(n)
	}
	return f, b[n:], nil
}

// Records reads a SinkRecords or SourceBatch: the fields records and tables here, each other one by other.
func (r *Reader) Records(b []byte, other func(id int32, number uint64, bytes []byte) error) ([]record.Record, error) {
	count := 0
	for rest := b; len(rest) > 0; { // tables first, wherever they stand
		f, more, err := next(rest)
		if err != nil {
			return nil, err
		}
		rest = more
		switch f.id {
		case 1:
			count++
		case 4:
			var m connectorv1.Table
			if err := proto.Unmarshal(f.bytes, &m); err != nil {
				return nil, fmt.Errorf("table: %w", err)
			}
			if r.tables == nil {
				r.tables = map[uint32]*record.Table{}
			}
			r.tables[m.Id] = tableOf(&m)
		default:
			if err := other(int32(f.id), f.number, f.bytes); err != nil {
				return nil, err
			}
		}
	}
	page := page{changes: make([]record.ChangeEvent, 0, count)}
	out := make([]record.Record, 0, count)
	for len(b) > 0 {
		f, more, err := next(b)
		if err != nil {
			return nil, err
		}
		b = more
		if f.id != 1 {
			continue
		}
		out = append(out, record.Record{Partition: record.AnyPartition})
		if err := r.record(f.bytes, &out[len(out)-1], &page); err != nil {
			return nil, fmt.Errorf("record %d: %w", len(out)-1, err)
		}
	}
	return out, nil
}

// page is memory for the rows of a message, a few large pieces instead of many small ones.
type page struct {
	changes []record.ChangeEvent
	cells   []record.Datum
}

func (p *page) row(columns int) record.Row {
	if columns == 0 {
		return record.Row{}
	}
	if cap(p.cells)-len(p.cells) < columns {
		p.cells = make([]record.Datum, 0, max(1024, columns))
	}
	at := len(p.cells)
	p.cells = p.cells[:at+columns]
	return p.cells[at : at : at+columns]
}

func (r *Reader) record(b []byte, to *record.Record, p *page) error {
	var key, value, reason []byte
	var keyForm, valueForm uint64
	for len(b) > 0 {
		f, more, err := next(b)
		if err != nil {
			return err
		}
		b = more
		switch f.id {
		case 1:
			to.Topic, err = r.name(f.bytes)
		case 2:
			to.Partition = int32(f.number)
		case 3:
			to.Offset = int64(f.number)
		case 4:
			key = f.bytes
		case 5:
			value = f.bytes
		case 6:
			var h record.Header
			h, err = r.header(f.bytes, p)
			to.Headers = append(to.Headers, h)
		case 7:
			to.TimestampMS = int64(f.number)
		case 8:
			keyForm = f.number
		case 9:
			valueForm = f.number
		case 10:
			p.changes = append(p.changes, record.ChangeEvent{})
			c := &p.changes[len(p.changes)-1]
			to.Value, err = c, r.change(f.bytes, c, p)
		case 11:
			k := &record.KeyRow{}
			to.Key, err = k, r.rowKey(f.bytes, k, p)
		case 12:
			to.Nth = int32(f.number)
		case 13:
			to.Origin, err = r.name(f.bytes)
		case 14:
			to.KeepTime = f.number != 0
		case 15:
			reason = f.bytes
		}
		if err != nil {
			return err
		}
	}
	var err error
	if key != nil {
		if to.Key, err = r.value(key, keyForm); err != nil {
			return fmt.Errorf("key: %w", err)
		}
	}
	if reason != nil {
		to.Value = &record.Unreadable{Text: value, Err: errors.New(string(reason))}
	} else if value != nil {
		if to.Value, err = r.value(value, valueForm); err != nil {
			return fmt.Errorf("value: %w", err)
		}
	}
	return nil
}

func (r *Reader) value(b []byte, form uint64) (any, error) {
	switch connectorv1.Form(form) {
	case connectorv1.Form_FORM_TEXT:
		return string(b), nil
	case connectorv1.Form_FORM_JSON:
		if r.JSON != nil {
			return r.JSON(b)
		}
		if !json.Valid(b) {
			return nil, fmt.Errorf("%.100q is not JSON", b)
		}
	case connectorv1.Form_FORM_UNSPECIFIED:
	}
	return b, nil
}

// name returns a text that often comes again.
func (r *Reader) name(b []byte) (string, error) {
	if s, ok := r.text[string(b)]; ok {
		return s, nil
	}
	if !utf8.Valid(b) {
		return "", fmt.Errorf("%.100q is not valid UTF-8", b)
	}
	if r.text == nil || len(r.text) >= tablesMax {
		r.text = map[string]string{}
	}
	s := string(b)
	if len(s) <= 1000 {
		r.text[s] = s
	}
	return s, nil
}

func (r *Reader) header(b []byte, p *page) (h record.Header, err error) {
	for len(b) > 0 && err == nil {
		var f field
		if f, b, err = next(b); err != nil {
			return h, err
		}
		switch f.id {
		case 1:
			h.Key, err = r.name(f.bytes)
		case 2:
			h.Value = f.bytes
		case 3:
			if connectorv1.Form(f.number) == connectorv1.Form_FORM_TEXT {
				h.Typed = record.TextHeader(h.Key, string(h.Value)).Typed
			}
		case 4:
			h.Row = &record.KeyRow{}
			err = r.rowKey(f.bytes, h.Row, p)
		}
	}
	return h, err
}

func (r *Reader) table(id uint64) (*record.Table, error) {
	if t := r.tables[uint32(id)]; t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("the table %d was never sent", id)
}

func (r *Reader) rowKey(b []byte, k *record.KeyRow, p *page) (err error) {
	var row []byte
	for len(b) > 0 && err == nil {
		var f field
		if f, b, err = next(b); err != nil {
			return err
		}
		switch f.id {
		case 1:
			k.Table, err = r.table(f.number)
		case 2:
			row = f.bytes
		}
	}
	if err == nil && k.Table == nil {
		_, err = r.table(0)
	}
	if err == nil {
		k.Row, err = readRow(row, k.Table, p)
	}
	return err
}

func (r *Reader) change(b []byte, c *record.ChangeEvent, p *page) error {
	var before, after []byte
	for len(b) > 0 {
		f, more, err := next(b)
		if err != nil {
			return err
		}
		b = more
		switch f.id {
		case 1:
			c.Op = record.Op(f.number)
		case 2:
			c.Table, err = r.table(f.number)
		case 3:
			before = f.bytes
		case 4:
			after = f.bytes
		case 5:
			err = r.source(f.bytes, &c.Source)
		case 6:
			c.SQL = string(f.bytes)
		case 7:
			c.DDLType, err = r.name(f.bytes)
		case 8:
			c.KeyOnly = &record.KeyRow{}
			err = r.rowKey(f.bytes, c.KeyOnly, p)
		case 9:
			err = r.tableChange(f.bytes, c)
		}
		if err != nil {
			return err
		}
	}
	var err error
	if c.Table == nil {
		if _, err = r.table(0); err != nil {
			return err
		}
	}
	if before != nil {
		if c.Before, err = readRow(before, c.Table, p); err != nil {
			return err
		}
	}
	if after != nil {
		c.After, err = readRow(after, c.Table, p)
	}
	return err
}

// tableChange adds an element to c.Changes.
func (r *Reader) tableChange(b []byte, c *record.ChangeEvent) error {
	var m connectorv1.TableChange
	err := proto.Unmarshal(b, &m)
	x := record.TableChange{Type: m.Type, Database: m.Database, Name: m.Name}
	if err == nil && m.Table != 0 {
		x.Table, err = r.table(uint64(m.Table))
	}
	c.Changes = append(c.Changes, x)
	return err
}

func (r *Reader) source(b []byte, s *record.Source) error {
	for len(b) > 0 {
		f, more, err := next(b)
		if err != nil {
			return err
		}
		b = more
		switch f.id {
		case 1:
			s.TimeMS = int64(f.number)
		case 2:
			s.GTID, err = r.name(f.bytes)
		case 3:
			s.File, err = r.name(f.bytes)
		case 4:
			s.Pos = f.number
		case 5:
			s.Row = int32(f.number)
		case 6:
			s.ServerID = uint32(f.number)
		case 7:
			s.Snapshot = f.number != 0
		case 8:
			s.Incremental = f.number != 0
		case 9:
			s.TimeUS = int64(f.number)
		case 10:
			s.Thread = uint32(f.number)
		case 11:
			s.Query = string(f.bytes)
		case 12:
			s.CommitPos = f.number
		case 13:
			s.XID = uint32(f.number)
		case 14:
			s.TxnID, err = r.name(f.bytes)
		case 15:
			s.TxnOrder = int64(f.number)
		case 16:
			s.TxnTableOrder = int64(f.number)
		case 17:
			s.ProcessedMS = int64(f.number)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readRow reads a row. Cells that it lacks at its end are absent.
func readRow(b []byte, t *record.Table, p *page) (record.Row, error) {
	row := p.row(len(t.Columns))
	for len(b) > 0 {
		if d, rest, ok := shortCell(b); ok && len(row) < cap(row) {
			row, b = append(row, d), rest
			continue
		}
		f, more, err := next(b)
		if err != nil {
			return nil, err
		}
		b = more
		if f.id != 1 {
			continue
		}
		if len(row) == cap(row) {
			return nil, fmt.Errorf("a row of table %s has more than %d cells", t.Name, len(t.Columns))
		}
		d, err := readCell(f.bytes)
		if err != nil {
			return nil, err
		}
		row = append(row, d)
	}
	for len(row) < cap(row) {
		row = append(row, record.Datum{})
	}
	return row, nil
}

// shortCell reads the first cell of a row in the form that nearly all have: one field, with lengths of one byte. It
// halves the processor time of rows.
func shortCell(b []byte) (d record.Datum, rest []byte, ok bool) {
	if len(b) < 2 || b[0] != 1<<3|2 || b[1] >= 0x80 || int(b[1]) > len(b)-2 {
		return d, nil, false
	}
	end := 2 + int(b[1])
	cell, rest := b[2:end:end], b[end:]
	if len(cell) == 0 {
		return record.Null(), rest, true
	}
	if len(cell) < 2 {
		return d, nil, false
	}
	switch cell[0] {
	case 1 << 3, 2 << 3:
		v, n := protowire.ConsumeVarint(cell[1:])
		if n != len(cell)-1 {
			return d, nil, false
		}
		if cell[0] == 1<<3 {
			return record.Int(protowire.DecodeZigZag(v)), rest, true
		}
		return record.Uint(v), rest, true
	case 5<<3 | 2, 6<<3 | 2:
		if cell[1] >= 0x80 || int(cell[1]) != len(cell)-2 {
			return d, nil, false
		}
		if cell[0] == 5<<3|2 {
			return record.Text(cell[2:]), rest, true
		}
		return record.Bytes(cell[2:]), rest, true
	}
	return d, nil, false
}

func readCell(b []byte) (record.Datum, error) {
	d := record.Null()
	for len(b) > 0 {
		f, more, err := next(b)
		if err != nil {
			return d, err
		}
		b = more
		switch f.id {
		case 1:
			d = record.Int(protowire.DecodeZigZag(f.number))
		case 2:
			d = record.Uint(f.number)
		case 3:
			d = record.Float32(math.Float32frombits(uint32(f.number)))
		case 4:
			d = record.Float64(math.Float64frombits(f.number))
		case 5:
			d = record.Text(f.bytes)
		case 6:
			d = record.Bytes(f.bytes)
		case 7:
			d = record.Datum{}
		}
	}
	return d, nil
}

// JSON reads a value as Millrace's converters do: objects are maps, and numbers keep all their digits in a json.Number.
func JSON(text []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("%.100q is not JSON: %w", text, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%.100q has extra text after the first JSON value", text)
	}
	return v, nil
}
