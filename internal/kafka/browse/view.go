package browse

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/dlq"
)

// Bounds of what is shown of a record (I8).
const (
	cellMax    = 4 << 10
	rawMax     = 32 << 10
	rowsMax    = 100
	fieldsMax  = 500
	headersMax = 50
)

// Viewer shows records. It belongs to one goroutine.
type Viewer struct {
	// own decodes by the converters of a connector, any by what a message looks like.
	own, any *convert.Decoder
	fold     convert.Folder
	plain    *convert.Encoder
	// fails counts failures of the connector's converters in a row, and broken is set when there were too many: a registry
	// may not answer.
	fails  int
	broken error
}

// failsMost is after how many failures in a row the connector's converters are not asked any more: each may wait for a
// registry.
const failsMost = 3

// NewViewer makes a viewer of messages that converters like these have written.
func NewViewer(c convert.Config) (*Viewer, error) {
	v := &Viewer{}
	var err error
	if v.own, err = convert.NewDecoder(c); err != nil {
		return nil, err
	}
	if v.any, err = convert.NewDecoder(convert.Config{Key: convert.JSON, Value: convert.CanalJSON}); err != nil {
		return nil, err
	}
	v.plain, err = convert.NewEncoder(convert.Config{Key: convert.JSON, Value: convert.JSON})
	return v, err
}

// View shows a record.
func (v *Viewer) View(m *kafka.Fetched) api.TopicRecord {
	out := api.TopicRecord{
		Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS, Size: len(m.Value),
		Key: v.key(m.Key), Raw: cellOf(m.Value, rawMax), Rows: []api.RowChange{}, Headers: []api.RecordHeader{},
	}
	for _, h := range m.Headers {
		if strings.HasPrefix(h.Key, dlq.Prefix) || len(out.Headers) == headersMax {
			continue
		}
		if h.Key == tableevent.StreamHeader || h.Key == tableevent.FormerStreamHeader {
			h.Value = bytes.ReplaceAll(h.Value, []byte{0}, []byte(" "))
		}
		out.Headers = append(out.Headers, api.RecordHeader{Name: h.Key, Value: cellOf(h.Value, cellMax)})
	}
	if l := dlq.Of(*m); l.Told {
		out.Failure = &api.Failure{
			Cause: l.Cause(), Connector: l.Connector, Task: l.Task, Stage: l.Stage, Reason: l.Reason,
			Origin: api.Place{Topic: l.Origin, Partition: l.OriginPartition, Offset: l.OriginOffset},
		}
	}
	if tableevent.Is(m) { // it would look like a tombstone
		event := api.FieldValue{Name: "event", After: new(textCell(tableevent.Summary(m), cellMax))}
		out.Format, out.Rows = "text", []api.RowChange{{Fields: []api.FieldValue{event}}}
		return out
	}
	records, format, err := v.decode(m)
	out.Format = format
	if err != nil {
		out.Error = err.Error()
		return out
	}
	for i := range records {
		if len(out.Rows) == rowsMax {
			out.Error = fmt.Sprintf("The record has %d rows; the first %d are shown", len(records), rowsMax)
			break
		}
		if c, ok := records[i].Value.(*record.ChangeEvent); ok {
			out.Rows = append(out.Rows, change(c))
		} else {
			out.Rows = append(out.Rows, api.RowChange{Fields: v.fields(m.Value, records[i].Value)})
		}
	}
	return out
}

// decode reads a message, and says as what.
func (v *Viewer) decode(m *kafka.Fetched) (records []record.Record, format string, err error) {
	bare := kafka.Fetched{
		Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, TimestampMS: m.TimestampMS,
		Value: m.Value,
	}
	if m.Value == nil {
		return nil, "null", nil
	}
	registered := len(m.Value) > 0 && m.Value[0] == 0 // the form of messages whose schema is in a registry
	switch name := v.own.Binary(); {
	case name != "" && (registered || name != convert.Avro && name != convert.Protobuf && name != convert.JSONSchema):
		format = name
		if !registered {
			format = "number"
		}
		if records, err = v.decodeOwn(bare); err != nil {
			return nil, format, err
		}
	case looksLikeJSON(m.Value):
		format = "json"
		if records, err = v.any.Decode(nil, bare); err != nil {
			return nil, format, err
		}
	case utf8.Valid(m.Value) && !registered:
		return []record.Record{{Value: string(m.Value)}}, "text", nil
	default:
		return []record.Record{{Value: m.Value}}, "bytes", nil
	}
	for i := range records {
		if _, ok := records[i].Value.(*record.ChangeEvent); ok {
			format = convert.CanalJSON
			continue
		}
		whole := records[i].Value
		if err := v.fold.Fold(&records[i]); err != nil {
			records[i].Value = whole // it looks like an envelope, and is none
		} else if _, ok := records[i].Value.(*record.ChangeEvent); ok && format == "json" {
			format = "debezium"
		}
	}
	return records, format, nil
}

// decodeOwn decodes by the connector's converters, until they have failed too often.
func (v *Viewer) decodeOwn(m kafka.Fetched) ([]record.Record, error) {
	if v.broken != nil {
		return nil, v.broken
	}
	records, err := v.own.Decode(nil, m)
	if err == nil {
		v.fails = 0
		return records, nil
	}
	if v.fails++; v.fails == failsMost {
		v.broken = err
	}
	return nil, err
}

// looksLikeJSON reports whether a value is a JSON document.
func looksLikeJSON(b []byte) bool {
	t := bytes.TrimLeft(b, " \t\r\n")
	return len(t) > 0 && (t[0] == '{' || t[0] == '[') && json.Valid(b)
}

// change shows a change event.
func change(c *record.ChangeEvent) api.RowChange {
	out := api.RowChange{Op: c.Op.String(), SQL: c.SQL, ChangedUnixMS: c.Source.TimeMS, Fields: []api.FieldValue{}}
	if c.Table == nil {
		return out
	}
	out.Table = c.Table.Name
	if c.Table.Database != "" {
		out.Table = c.Table.Database + "." + c.Table.Name
	}
	for i := range c.Table.Columns {
		col := &c.Table.Columns[i]
		f := api.FieldValue{Name: col.Name, Type: col.Type, Before: datum(col, c.Before, i), After: datum(col, c.After, i)}
		if f.Before == nil && f.After == nil || len(out.Fields) == fieldsMax {
			continue
		}
		f.Changed = f.Before != nil && f.After != nil && !c.Before[i].Equal(c.After[i])
		for _, at := range c.Table.RecordKey() {
			f.Key = f.Key || at == i
		}
		out.Fields = append(out.Fields, f)
	}
	return out
}

// datum shows a column of a row; nil: the row lacks it.
func datum(c *record.Column, row record.Row, i int) *api.Cell {
	if i >= len(row) || row[i].Kind == record.KindAbsent {
		return nil
	}
	text, there := convert.Shown(c, row[i])
	if !there {
		return &api.Cell{Null: true}
	}
	return new(textCell(text, cellMax))
}

// fields shows a value that is no change. raw is used where it is JSON: it has the numbers and the order of its writer.
func (v *Viewer) fields(raw []byte, value any) []api.FieldValue {
	switch x := value.(type) {
	case string:
		return []api.FieldValue{{Name: "value", After: new(textCell(x, cellMax))}}
	case []byte:
		return []api.FieldValue{{Name: "value", After: new(cellOf(x, cellMax))}}
	}
	if !looksLikeJSON(raw) {
		b, there, err := v.plain.Value(nil, "", value)
		if err != nil || !there {
			return []api.FieldValue{{Name: "value", After: &api.Cell{Null: err == nil, Text: fmt.Sprint(value)}}}
		}
		raw = b
	}
	return Flatten(raw)
}

// key shows a key.
func (v *Viewer) key(b []byte) api.Cell {
	if b != nil && v.own.BinaryKey() != "" && v.broken == nil {
		if key, err := v.own.Key(b); err == nil {
			if text, ok := v.text(key); ok {
				return textCell(text, cellMax)
			}
		}
	}
	return cellOf(b, cellMax)
}

// text writes a decoded key as JSON, or as its text where it is a single value.
func (v *Viewer) text(key any) (string, bool) {
	b, there, err := v.plain.Value(nil, "", key)
	if err != nil || !there {
		return "", false
	}
	var s string
	if json.Unmarshal(b, &s) == nil {
		return s, true
	}
	return string(b), true
}

// CellOf shows bytes as they are shown in records.
func CellOf(b []byte) api.Cell { return cellOf(b, cellMax) }

// cellOf shows bytes.
func cellOf(b []byte, most int) api.Cell {
	if b == nil {
		return api.Cell{Null: true}
	}
	if utf8.Valid(b) {
		return textCell(string(b), most)
	}
	c := api.Cell{Text: "0x" + hex.EncodeToString(b[:min(len(b), most/2)])}
	if len(b) > most/2 {
		c.Bytes = len(b)
	}
	return c
}

func textCell(s string, most int) api.Cell {
	if len(s) <= most {
		return api.Cell{Text: strings.ToValidUTF8(s, "\uFFFD")}
	}
	return api.Cell{Text: strings.ToValidUTF8(s[:most], ""), Bytes: len(s)}
}
