package codec

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors/record"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

// tablesMax is the number of table ids after which the next message starts again with id 1.
const tablesMax = 1000

// Writer writes the records of one stream. It belongs to one goroutine.
type Writer struct {
	// JSON writes keys and values that are neither bytes nor text nor rows. nil: encoding/json.
	JSON func(dst []byte, v any) ([]byte, error)
	// Times keeps Record.TimestampMS as it is, 0 included: records of a topic have one.
	Times bool

	ids map[*record.Table]uint32
	// last and lastID cache the last look-up in ids.
	last   *record.Table
	lastID uint32
}

// Begin starts a message with the field number, which is SinkRecords or SourceBatch. End completes it.
func (w *Writer) Begin(dst []byte, number protowire.Number) (out []byte, at int) {
	// Ids change their meaning only between messages: a reader applies a message's tables before its records.
	if len(w.ids) >= tablesMax {
		w.ids, w.last = nil, nil
	}
	return begin(dst, number)
}

// End completes what Begin returned.
func (w *Writer) End(dst []byte, at int) []byte { return end(dst, at) }

// begin appends the head of a field that has content. The length follows in end.
func begin(dst []byte, number protowire.Number) (out []byte, at int) {
	dst = append(protowire.AppendTag(dst, number, protowire.BytesType), 0)
	return dst, len(dst)
}

// end writes the length of the content from at on. Most are short and have the one byte that begin left for it.
func end(dst []byte, at int) []byte {
	n := len(dst) - at
	if n < 0x80 {
		dst[at-1] = byte(n)
		return dst
	}
	more := protowire.SizeVarint(uint64(n)) - 1
	dst = append(dst, make([]byte, more)...)
	copy(dst[at+more:], dst[at:at+n])
	protowire.AppendVarint(dst[:at-1], uint64(n))
	return dst
}

func appendNumber(dst []byte, number protowire.Number, v uint64) []byte {
	if v == 0 {
		return dst
	}
	return protowire.AppendVarint(protowire.AppendTag(dst, number, protowire.VarintType), v)
}

func appendBool(dst []byte, number protowire.Number, v bool) []byte {
	return appendNumber(dst, number, protowire.EncodeBool(v))
}

func appendBytes(dst []byte, number protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), v)
}

func appendText(dst []byte, number protowire.Number, v string) []byte {
	if v == "" {
		return dst
	}
	return protowire.AppendString(protowire.AppendTag(dst, number, protowire.BytesType), valid(v))
}

// valid returns text that can be sent: the receiver's protobuf refuses what is not UTF-8.
func valid(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return string([]rune(s)) // U+FFFD for what is wrong
}

// Append writes a record as an element of the field records, and before it the tables that the stream does not know
// yet.
func (w *Writer) Append(dst []byte, r *record.Record) ([]byte, error) {
	dst, err := w.declareAll(dst, r)
	if err != nil {
		return dst, err
	}
	row, _ := r.Key.(*record.KeyRow)
	dst, at := begin(dst, 1)
	dst = appendText(dst, 1, r.Topic)
	if r.Partition >= 0 {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 2, protowire.VarintType), uint64(r.Partition))
	}
	dst = appendNumber(dst, 3, uint64(r.Offset))
	if row == nil {
		if dst, err = w.value(dst, 4, 8, r.Key); err != nil {
			return dst, fmt.Errorf("key: %w", err)
		}
	} else {
		dst = w.appendKey(dst, 11, row)
	}
	switch v := r.Value.(type) {
	case *record.ChangeEvent:
		if v != nil {
			dst = w.appendChange(dst, v)
		}
	case *record.Unreadable:
		reason := "it cannot be read"
		if v.Err != nil {
			reason = v.Err.Error()
		}
		dst = appendText(appendBytes(dst, 5, v.Text), 15, reason)
	default:
		if dst, err = w.value(dst, 5, 9, v); err != nil {
			return dst, fmt.Errorf("value: %w", err)
		}
	}
	for i := range r.Headers {
		h := &r.Headers[i]
		var in int
		dst, in = begin(dst, 6)
		dst = appendText(dst, 1, h.Key)
		if h.Value != nil {
			dst = appendBytes(dst, 2, h.Value)
		}
		dst = appendNumber(dst, 3, uint64(headerForm(h)))
		dst = end(w.appendKey(dst, 4, h.Row), in)
	}
	if r.TimestampMS != 0 || w.Times {
		dst = protowire.AppendVarint(protowire.AppendTag(dst, 7, protowire.VarintType), uint64(r.TimestampMS))
	}
	dst = appendNumber(dst, 12, uint64(r.Nth))
	dst = appendText(dst, 13, r.Origin)
	dst = appendBool(dst, 14, r.KeepTime)
	return end(dst, at), nil
}

// value writes a key or value, and what its bytes are.
func (w *Writer) value(dst []byte, number, form protowire.Number, v any) ([]byte, error) {
	if t, ok := v.(*record.Typed); ok && t != nil { // the contract has no schemas
		v = t.Value
	}
	switch x := v.(type) {
	case nil:
		return dst, nil
	case []byte:
		if x == nil {
			return dst, nil
		}
		return appendBytes(dst, number, x), nil
	case string:
		dst = protowire.AppendString(protowire.AppendTag(dst, number, protowire.BytesType), x)
		return appendNumber(dst, form, uint64(connectorv1.Form_FORM_TEXT)), nil
	}
	if record.IsNull(v) {
		return dst, nil
	}
	write := w.JSON
	if write == nil {
		write = appendJSON
	}
	dst, at := begin(dst, number)
	dst, err := write(dst, v)
	if err != nil {
		return dst, err
	}
	return appendNumber(end(dst, at), form, uint64(connectorv1.Form_FORM_JSON)), nil
}

func appendJSON(dst []byte, v any) ([]byte, error) {
	b, err := json.Marshal(v)
	return append(dst, b...), err
}

// declareAll writes the tables of a record that the stream does not know yet.
func (w *Writer) declareAll(dst []byte, r *record.Record) ([]byte, error) {
	var few [4]*record.Table
	tables := few[:0]
	if c, _ := r.Value.(*record.ChangeEvent); c != nil {
		tables = append(tables, c.Table)
		if c.KeyOnly != nil {
			tables = append(tables, c.KeyOnly.Table)
		}
		for i := range c.Changes {
			tables = append(tables, c.Changes[i].Table)
		}
	}
	if k, _ := r.Key.(*record.KeyRow); k != nil {
		tables = append(tables, k.Table)
	}
	for i := range r.Headers {
		if k := r.Headers[i].Row; k != nil {
			tables = append(tables, k.Table)
		}
	}
	for _, t := range tables {
		if t == nil || w.id(t) != 0 {
			continue
		}
		if w.ids == nil {
			w.ids = map[*record.Table]uint32{}
		}
		id := uint32(len(w.ids) + 1)
		w.ids[t], w.last = id, nil
		out, at := begin(dst, 4)
		out, err := proto.MarshalOptions{}.MarshalAppend(out, tableMessage(id, t))
		if err != nil {
			return dst, err
		}
		dst = end(out, at)
	}
	return dst, nil
}

// id returns the id of a table, or 0 if the stream does not know the table.
func (w *Writer) id(t *record.Table) uint64 {
	if t != w.last || t == nil {
		w.last, w.lastID = t, w.ids[t]
	}
	return uint64(w.lastID)
}

func (w *Writer) appendKey(dst []byte, number protowire.Number, k *record.KeyRow) []byte {
	if k == nil {
		return dst
	}
	dst, at := begin(dst, number)
	return end(appendRow(appendNumber(dst, 1, w.id(k.Table)), 2, k.Row), at)
}

func (w *Writer) appendChange(dst []byte, c *record.ChangeEvent) []byte {
	dst, at := begin(dst, 10)
	dst = appendNumber(dst, 1, uint64(c.Op))
	dst = appendNumber(dst, 2, w.id(c.Table))
	dst = appendRow(dst, 3, c.Before)
	dst = appendRow(dst, 4, c.After)
	if c.Source != (record.Source{}) {
		dst = appendSource(dst, &c.Source)
	}
	dst = appendText(dst, 6, c.SQL)
	dst = appendText(dst, 7, c.DDLType)
	dst = w.appendKey(dst, 8, c.KeyOnly)
	for _, x := range c.Changes {
		var in int
		dst, in = begin(dst, 9)
		dst = appendText(appendText(appendText(dst, 1, x.Type), 2, x.Database), 3, x.Name)
		dst = end(appendNumber(dst, 4, w.id(x.Table)), in)
	}
	return end(dst, at)
}

func appendSource(dst []byte, s *record.Source) []byte {
	dst, at := begin(dst, 5)
	dst = appendNumber(dst, 1, uint64(s.TimeMS))
	dst = appendText(dst, 2, s.GTID)
	dst = appendText(dst, 3, s.File)
	dst = appendNumber(dst, 4, s.Pos)
	dst = appendNumber(dst, 5, uint64(s.Row))
	dst = appendNumber(dst, 6, uint64(s.ServerID))
	dst = appendBool(dst, 7, s.Snapshot)
	dst = appendBool(dst, 8, s.Incremental)
	dst = appendNumber(dst, 9, uint64(s.TimeUS))
	dst = appendNumber(dst, 10, uint64(s.Thread))
	dst = appendText(dst, 11, s.Query)
	dst = appendNumber(dst, 12, s.CommitPos)
	dst = appendNumber(dst, 13, uint64(s.XID))
	dst = appendText(dst, 14, s.TxnID)
	dst = appendNumber(dst, 15, uint64(s.TxnOrder))
	dst = appendNumber(dst, 16, uint64(s.TxnTableOrder))
	dst = appendNumber(dst, 17, uint64(s.ProcessedMS))
	return end(dst, at)
}

func appendRow(dst []byte, number protowire.Number, row record.Row) []byte {
	if row == nil {
		return dst
	}
	dst, at := begin(dst, number)
	for i := range row {
		dst = appendCell(dst, &row[i])
	}
	return end(dst, at)
}

// appendCell writes a cell as an element of the field cells.
func appendCell(dst []byte, d *record.Datum) []byte {
	const cells = 1<<3 | 2 // the tag
	switch d.Kind {
	case record.KindNull:
		return append(dst, cells, 0)
	case record.KindInt:
		v := protowire.EncodeZigZag(d.Int())
		return protowire.AppendVarint(append(dst, cells, byte(1+protowire.SizeVarint(v)), 1<<3), v)
	case record.KindUint:
		v := d.Uint()
		return protowire.AppendVarint(append(dst, cells, byte(1+protowire.SizeVarint(v)), 2<<3), v)
	case record.KindFloat32:
		return protowire.AppendFixed32(append(dst, cells, 5, 3<<3|5), uint32(d.Bits()))
	case record.KindFloat64:
		return protowire.AppendFixed64(append(dst, cells, 9, 4<<3|1), d.Bits())
	case record.KindText, record.KindBytes:
		tag, b := byte(5<<3|2), d.B
		if d.Kind == record.KindBytes {
			tag = 6<<3 | 2
		} else if !utf8.Valid(b) {
			b = []byte(valid(string(b)))
		}
		dst = protowire.AppendVarint(append(dst, cells), uint64(1+protowire.SizeBytes(len(b))))
		return protowire.AppendBytes(append(dst, tag), b)
	case record.KindAbsent:
	}
	return append(dst, cells, 2, 7<<3, 1)
}
