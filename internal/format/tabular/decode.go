package tabular

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The columns for a message without fields, for a compacted topic's key, and for the number of a
// record without a key.
const (
	valueColumn = "value"
	keyColumn   = "_key"
	rowColumn   = contract.RowColumn
)

// change is the change of one row, decoded from one record.
type change struct {
	schema, name string
	// op is OpUnknown for a plain record, and for a tombstone.
	op        record.Op
	tombstone bool
	// hasHeader is true if a header or schema names the fields, so that null values are there too.
	hasHeader bool
	// fields has the new row, or the deleted one. before is nil if the old row is unknown.
	fields, before []value
	// key is that of a change event.
	key    []string
	source record.Source
}

func (c *change) table() string { return c.schema + "." + c.name }
func (c *change) isPlain() bool { return c.op == record.OpUnknown }

// decoder turns records into changes. It belongs to one goroutine at a time.
type decoder struct {
	*options
	messages        *convert.Decoder
	envelopes, rows convert.Folder
	// framed is true if messages begin with the ID of a registered schema.
	framed bool
}

func newDecoder(o *options) (d *decoder, err error) {
	d = &decoder{options: o, rows: convert.Folder{Rows: true}}
	c := convert.Config{Key: convert.JSON, Value: convert.CanalJSON, ValueOptions: o.converter}
	if d.framed = slices.Contains([]string{convert.Avro, convert.Protobuf, convert.JSONSchema}, o.format); d.framed {
		c.Key, c.Value, c.KeyOptions = o.format, o.format, o.converter
	}
	if d.messages, err = convert.NewDecoder(c); err != nil {
		return nil, fmt.Errorf("the settings record.converter.* are invalid: %w", err)
	}
	return d, nil
}

// decode returns the changes of a record. A statement, or an event of another pipeline, has none.
func (d *decoder) decode(r *record.Record) (changes []change, err error) {
	text, isBytes := r.Value.([]byte)
	switch {
	case record.IsNull(r.Value) && header(r, tableevent.Header) != nil:
	case record.IsNull(r.Value):
		changes = d.tombstone(r)
	case isBytes:
		changes, err = d.decodeBytes(r, text)
	default:
		changes, err = d.decodeValue(r, *r)
	}
	for i := range changes {
		c := &changes[i]
		c.fields = d.addPlaced(r, c.fields)
		if c.before != nil {
			c.before = d.addPlaced(r, c.before)
		}
	}
	return changes, err
}

func (d *decoder) plain(r *record.Record, fields []value) []change {
	return []change{{schema: connectors.RecordsSchema, name: d.plainName(r.Topic), fields: fields}}
}

func (d *decoder) tombstone(r *record.Record) []change {
	changes := d.plain(r, d.keyFields(r))
	changes[0].tombstone = true
	return changes
}

var textColumn, bytesColumn = columnOf(valueColumn, typeText), columnOf(valueColumn, typeBytes)

func (d *decoder) decodeBytes(r *record.Record, text []byte) ([]change, error) {
	switch {
	case d.format == convert.Bytes:
		return d.plain(r, []value{{name: valueColumn, datum: record.Bytes(text), column: &bytesColumn}}), nil
	case d.format == convert.String && !utf8.Valid(text):
		return nil, configdef.Errorf("it is not text in UTF-8; to keep it, set %s=bytes",
			configdef.Ref(connectors.RecordFormatKey))
	case d.format == convert.String:
		return d.plain(r, []value{{name: valueColumn, datum: record.Text(text), column: &textColumn}}), nil
	case len(text) == 0:
		return d.plain(r, nil), nil
	}
	m := kafka.Fetched{Topic: r.Topic, Key: d.readableKey(r), Value: text}
	if !d.framed {
		fields, err := jsonFields(text)
		if err != nil {
			return nil, configdef.Errorf("%w; for other messages, set %s", err, configdef.Ref(connectors.RecordFormatKey))
		}
		if d.format != formatChanges || !isEnvelope(fields) {
			return d.plain(r, fields), nil
		}
	}
	records, err := d.messages.Decode(nil, m)
	var changes []change
	for i := 0; i < len(records) && err == nil; i++ {
		var more []change
		if err = d.envelopes.Fold(&records[i]); err == nil {
			more, err = d.decodeValue(r, records[i])
		}
		changes = append(changes, more...)
	}
	return changes, err
}

// isEnvelope reports whether JSON is a message of Canal or Debezium, or has Kafka Connect's schema.
func isEnvelope(fields []value) bool {
	has := func(names ...string) bool {
		return !slices.ContainsFunc(names, func(name string) bool { return find(fields, name) == nil })
	}
	return has("data", "database", "table", "type", "isDdl") || has("before", "after", "source", "op") ||
		len(fields) == 2 && has("schema", "payload")
}

// decodeValue reads a value that is no longer bytes. r is the source's record.
func (d *decoder) decodeValue(r *record.Record, decoded record.Record) ([]change, error) {
	if event, ok := decoded.Value.(*record.ChangeEvent); ok {
		return changesOf(event), nil
	}
	if record.IsNull(decoded.Value) { // a tombstone inside Kafka Connect's schema
		return d.tombstone(r), nil
	}
	fields, err := d.fieldsOf(decoded.Value)
	if marks := header(r, contract.NumbersHeader); len(marks) == len(fields) {
		for i, mark := range marks {
			fields[i].numericCell = mark == 1
		}
	}
	changes := d.plain(r, fields)
	_, changes[0].hasHeader = decoded.Value.(*record.Struct)
	return changes, err
}

func (d *decoder) fieldsOf(v any) ([]value, error) {
	s, isStruct := v.(*record.Struct)
	if !isStruct {
		text, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		return jsonFields(text)
	}
	isTyped := func(f record.Field) bool { return f.Schema.Type != record.TypeString || f.Schema.Name != "" }
	if slices.ContainsFunc(s.Schema.Fields, isTyped) {
		r := record.Record{Value: s}
		if err := d.rows.Fold(&r); err != nil {
			return nil, err
		}
		event := r.Value.(*record.ChangeEvent)
		return typedFields(event.Table, event.After), nil
	}
	fields := make([]value, len(s.Values)) // a row of CSV, or of a sheet
	for i, f := range s.Schema.Fields {
		fields[i] = value{name: f.Name, datum: record.Null()}
		if text, ok := s.Values[i].(string); ok {
			fields[i].datum = record.Text([]byte(text))
		}
	}
	return fields, nil
}

func typedFields(t *record.Table, row record.Row) (fields []value) {
	for i, datum := range row {
		fields = append(fields, value{name: t.Columns[i].Name, datum: datum, column: &t.Columns[i]})
	}
	return fields
}

// changesOf returns the change of an event, or none for a statement.
func changesOf(e *record.ChangeEvent) []change {
	c := change{
		schema: cmp.Or(e.Table.Database, connectors.RecordsSchema), name: e.Table.Name, op: e.Op,
		fields: typedFields(e.Table, e.After),
		source: record.Source{
			TimeMS: e.Source.TimeMS, TimeUS: e.Source.TimeUS, GTID: e.Source.GTID, Snapshot: e.Source.Snapshot,
			TxnID: e.Source.TxnID,
		},
	}
	for _, at := range e.Table.RecordKey() {
		c.key = append(c.key, e.Table.Columns[at].Name)
	}
	switch e.Op {
	case record.OpRead:
		c.op, c.source.Snapshot = record.OpCreate, true
	case record.OpDelete:
		c.fields = typedFields(e.Table, e.Before)
	case record.OpUpdate:
		if !slices.EqualFunc(e.Before, e.After, record.Datum.Equal) { // Canal writes unknown old values as unchanged
			c.before = typedFields(e.Table, e.Before)
		}
	case record.OpCreate, record.OpTruncate:
	default:
		return nil
	}
	return []change{c}
}

func keyBytes(r *record.Record) []byte {
	if text, ok := r.Key.(string); ok {
		return []byte(text)
	}
	key, _ := r.Key.([]byte)
	return key
}

// readableKey returns the record's key if the converter can read it. Many topics have plain text
// there.
func (d *decoder) readableKey(r *record.Record) []byte {
	if key := keyBytes(r); d.framed && len(key) > 5 && key[0] == 0 || !d.framed && json.Valid(key) {
		return key
	}
	return nil
}

// keyFields returns the fields of a key that is an object.
func (d *decoder) keyFields(r *record.Record) []value {
	records, err := d.messages.Decode(nil, kafka.Fetched{Key: d.readableKey(r)})
	if err != nil {
		return nil // the tombstone then lacks its key, which is an error
	}
	switch key := records[0].Key.(type) {
	case *record.Struct, map[string]any:
		fields, _ := d.fieldsOf(key)
		return fields
	}
	return nil
}

// keyValue returns the whole key as text. A binary key is hexadecimal, and so fits no number.
func keyValue(name string, r *record.Record) value {
	key := keyBytes(r)
	switch {
	case key == nil:
		return value{name: name, datum: record.Null()}
	case !utf8.Valid(key) || bytes.ContainsFunc(key, unicode.IsControl):
		key = fmt.Appendf(nil, `\x%x`, key)
	case bytes.HasPrefix(key, []byte(`"`)) && bytes.HasSuffix(key, []byte(`"`)) && json.Valid(key):
		key = jsonValue(name, key).datum.B
	}
	return textValue(name, key)
}

// header returns the value of a record's last header with a name, or nil.
func header(r *record.Record, name string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if strings.EqualFold(h.Key, name) {
			return h.Value
		}
	}
	return nil
}

// addPlaced adds the declared columns that have a place. They hide fields with the same names.
func (d *decoder) addPlaced(r *record.Record, fields []value) []value {
	own := fields
	for _, c := range d.columns {
		v := value{datum: record.Null()}
		switch name, isHeader := strings.CutPrefix(c.from, fromHeader); {
		case c.from == "":
			continue
		case c.from == fromKey:
			v = keyValue(c.name, r)
		case c.from == fromTime:
			at := time.UnixMilli(cmp.Or(r.TimestampMS, time.Now().UnixMilli()))
			v.datum = record.Text(at.UTC().AppendFormat(nil, time.RFC3339Nano))
		case !isHeader:
			v = point(own, c.from)
		case header(r, name) != nil:
			v.datum = record.Text(header(r, name))
		}
		v.name = c.name
		fields = append(fields, v)
	}
	return fields
}
