package convert

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors/record"
)

// Unfolder turns change events into the structs that Debezium's envelope consists of, for transforms and for converters
// with schemas. TestUnfoldedAsWritten compares them with the JSON that an Encoder writes. It belongs to one goroutine.
type Unfolder struct {
	enc  *Encoder
	rows map[*record.Table]*unfolded
	buf  []byte
	ddl  map[string]*record.Schema // by connector
	// pinned is set by Encoder.Pin.
	pinned clock
	// forConverter: the structs go to a converter, which can't write text where the schema has a number.
	forConverter bool
	refolded     map[refoldKey]*refolded
}

// unfolded are the schemas of a table's events.
type unfolded struct {
	topic         string
	envelope, key *record.Schema
	columns       []dbzColumn
	places        map[*record.Schema]int // the index in columns of each field of a row or key
	// days are the date columns of Canal messages. The envelope cannot represent all their values.
	days []int
}

// NewUnfolder makes one.
func NewUnfolder() *Unfolder {
	e := &Encoder{}
	e.s.key, e.s.value = Debezium, Debezium
	return &Unfolder{enc: e, rows: map[*record.Table]*unfolded{}, ddl: map[string]*record.Schema{}}
}

// NewExactUnfolder returns an Unfolder whose schemas have the parameters of describeForStream.
func NewExactUnfolder() *Unfolder {
	u := NewUnfolder()
	u.enc.s.exactNames = true
	return u
}

// Unfolder returns a new Unfolder with the schemas that e writes for change events.
func (e *Encoder) Unfolder() *Unfolder {
	if v, ok := e.s.registry[valuePrefix]; e.s.exactNames || ok && v.Bool(ExactSchemas) {
		return NewExactUnfolder()
	}
	return NewUnfolder()
}

func (u *Unfolder) schemas(t *record.Table, topic string) (*unfolded, error) {
	s := u.rows[t]
	if s != nil && s.topic == topic {
		return s, nil
	}
	d := u.enc.dbzTable(t, topic)
	s = &unfolded{topic: topic, envelope: envelopeSchema(topic, connectorOf(t), d.columns), key: rowSchema(topic+".Key", d.key)}
	if err := settle(s.envelope); err != nil {
		return nil, err
	}
	if err := settle(s.key); err != nil {
		return nil, err
	}
	s.columns, s.places = d.columns, map[*record.Schema]int{}
	for i, at := range t.RecordKey() {
		s.places[d.key[i].schema] = at
	}
	for i := range t.Columns {
		s.places[d.columns[i].schema] = i
		switch t.Columns[i].Family {
		case record.FamilyDate, record.FamilyDateTime, record.FamilyTimestamp:
			if t.Envelope == nil {
				s.days = append(s.days, i)
			}
		default:
		}
	}
	if len(u.rows) >= cacheMax {
		clear(u.rows)
	}
	u.rows[t] = s
	return s, nil
}

// settle reads the defaults that the schema of a table holds in writing.
func settle(s *record.Schema) error {
	if raw, ok := s.Default.(rawJSON); ok {
		var v any
		err := unmarshalNumbers(raw, &v)
		if err == nil {
			s.Default, err = readValue(s, v, false)
		}
		if err != nil {
			return fmt.Errorf("default %s: %w", raw, err)
		}
	}
	for _, f := range s.Fields {
		if err := settle(f.Schema); err != nil {
			return fmt.Errorf("field %s: %w", f.Name, err)
		}
	}
	return nil
}

func connectorOf(t *record.Table) string {
	if t.Envelope != nil {
		return t.Envelope.Connector
	}
	return noEnvelope.Connector
}

// Value returns the struct of a change event, nil for a null one.
func (u *Unfolder) Value(topic string, c *record.ChangeEvent) (any, error) {
	if c == nil {
		return nil, nil
	}
	if c.Op == record.OpDDL {
		name := connectorOf(c.Table)
		if u.ddl[name] == nil {
			u.ddl[name] = schemaChangeSchema(name)
		}
		return readRaw(u.ddl[name], u.enc.appendSchemaChange(nil, c))
	}
	s, err := u.schemas(c.Table, topic)
	if err != nil {
		return nil, err
	}
	if u.forConverter {
		if err := s.endless(c); err != nil {
			return nil, err
		}
	}
	t := u.enc.dbzTable(c.Table, topic)
	op, err := t.check(c)
	if err != nil {
		return nil, err
	}
	out := &record.Struct{Schema: s.envelope, Values: make([]any, len(s.envelope.Fields))}
	for i, row := range []record.Row{c.Before, c.After} { // the envelope's first two fields
		if row == nil {
			continue
		}
		st, err := u.row(s.envelope.Fields[i].Schema, t.columns, row, t.postgres && i == 0)
		if err != nil {
			return nil, err
		}
		if out.Values[i] = st; u.forConverter {
			continue
		}
		for _, at := range s.days {
			keepDay(st, at, &c.Table.Columns[at], row[at])
		}
	}
	now := cmp.Or(u.pinned, clock(c.Source.ProcessedMS)).now().UnixNano()
	out.Values[2] = sourceStruct(s.envelope.Fields[2].Schema, c.Table, &c.Source)
	if x := &c.Source; x.TxnOrder != 0 {
		out.Values[3] = &record.Struct{Schema: blockSchema, Values: []any{x.TxnID, x.TxnOrder, x.TxnTableOrder}}
	}
	copy(out.Values[4:], []any{op, now / 1e6, now / 1e3, now})
	return out, nil
}

// row returns the struct of a row. before says that it is a row as it was, of which PostgreSQL's log can lack columns.
func (u *Unfolder) row(s *record.Schema, columns []dbzColumn, row record.Row, before bool) (*record.Struct, error) {
	out := &record.Struct{Schema: s, Values: make([]any, len(row))}
	for i, d := range row {
		var err error
		if out.Values[i], err = u.value(s.Fields[i].Schema, &columns[i], d, before); err != nil {
			return nil, fmt.Errorf("field %s: %w", s.Fields[i].Name, err)
		}
	}
	return out, nil
}

// value returns what a struct has for a column's value. It converts the common types directly, and reads all others
// from the text that the envelope has for them.
func (u *Unfolder) value(s *record.Schema, c *dbzColumn, d record.Datum, before bool) (any, error) {
	switch {
	case d.Kind == record.KindNull:
		return readValue(s, nil, false)
	case d.Kind == record.KindAbsent && before:
		return readRaw(s, c.zero)
	case d.Kind == record.KindAbsent:
	case c.form == formInt && d.Kind == record.KindInt && fits(s.Type, d.Int()):
		return d.Int(), nil
	case c.form == formText && s.Type == record.TypeString && utf8.Valid(d.B):
		return string(d.B), nil
	case c.form == formDouble:
		return d.Float64(), nil
	case c.form == formFloat:
		return float64(d.Float32()), nil
	case c.form == formBool:
		return d.Uint() != 0, nil
	case c.form == formBytes && s.Type == record.TypeBytes:
		return append([]byte{}, d.B...), nil // the batch reuses its memory
	}
	u.buf = appendDbzValue(u.buf[:0], c, d, false)
	return readRaw(s, u.buf)
}

// fits reports whether an integer type has a number.
func fits(t record.Type, n int64) bool {
	switch t {
	case record.TypeInt16:
		return int64(int16(n)) == n
	case record.TypeInt32:
		return int64(int32(n)) == n
	default:
		return t == record.TypeInt64
	}
}

// sourceStruct returns the envelope's field source, as appendSource and appendPostgresSource write it.
func sourceStruct(schema *record.Schema, t *record.Table, s *record.Source) *record.Struct {
	env := t.Envelope
	if env == nil {
		env = noEnvelope
	}
	us := s.TimeUS
	if us == 0 {
		us = s.TimeMS * 1000
	}
	var snapshot any
	if s.Incremental {
		snapshot = "incremental"
	} else if s.Snapshot {
		snapshot = "true"
	}
	out := &record.Struct{Schema: schema, Values: []any{env.Version, env.Connector, env.Name, us / 1000, snapshot}}
	if env.Connector == postgresql {
		sequence := fmt.Sprintf(`[null,"%d"]`, s.Pos)
		if s.CommitPos != 0 {
			sequence = fmt.Sprintf(`["%d","%d"]`, s.CommitPos, s.Pos)
		}
		out.Values = append(
			out.Values, t.Catalog, sequence, us, us*1000, t.Database, t.Name, unless(s.XID == 0, int64(s.XID)), int64(s.Pos),
			nil,
		)
		return out
	}
	server, thread, gtid := s.ServerID, s.Thread, s.GTID
	if s.Snapshot {
		server, thread, gtid = 0, 0, ""
	}
	out.Values = append(
		out.Values, t.Database, nil, us, us*1000, t.Name, int64(server), unless(gtid == "", gtid), s.File, int64(s.Pos),
		int64(s.Row), unless(thread == 0, int64(thread)), unless(s.Query == "", strings.ToValidUTF8(s.Query, "\ufffd")),
	)
	return out
}

// unless returns v, or nil if the condition holds.
func unless[T any](missing bool, v T) any {
	if missing {
		return nil
	}
	return v
}

// zeroTimestamp is MySQL's. The epoch, which Debezium has in its place, would be a real time to transforms.
const zeroTimestamp = "0000-00-00 00:00:00"

// keepDay puts the text of a date into a struct whose schema has no value for it: zero dates, infinity, years BC. It would be null, or another day (I5); Folder
// reads the text.
func keepDay(st *record.Struct, at int, c *record.Column, d record.Datum) {
	switch d.Kind {
	case record.KindText:
		if _, ok := parseDate(d.B); !ok || bytes.HasSuffix(d.B, []byte("BC")) {
			st.Values[at] = string(d.B)
		}
	case record.KindInt:
		if d.Int() == 0 && !strings.HasSuffix(c.Type, "with time zone") {
			st.Values[at] = zeroTimestamp
		}
	default:
	}
}

// endless refuses infinity, which the numbers that dates are there have not: it would be null (I5).
func (s *unfolded) endless(c *record.ChangeEvent) error {
	for _, row := range []record.Row{c.Before, c.After} {
		for _, i := range s.days {
			if i < len(row) && row[i].Kind == record.KindText && strings.HasSuffix(string(row[i].B), "infinity") {
				return fmt.Errorf("column %s: the converter's schema does not support the date %s", c.Table.Columns[i].Name, row[i].B)
			}
		}
	}
	return nil
}

// Key returns the struct of a change event's key, nil for a null one.
func (u *Unfolder) Key(topic string, k *record.KeyRow) (any, error) {
	if k == nil || len(k.Table.RecordKey()) == 0 {
		return nil, nil
	}
	s, err := u.schemas(k.Table, topic)
	if err != nil {
		return nil, err
	}
	row := make(record.Row, 0, len(s.key.Fields))
	for _, at := range k.Table.RecordKey() {
		row = append(row, k.Row[at])
	}
	st, err := u.row(s.key, u.enc.dbzTable(k.Table, topic).key, row, false)
	if err != nil {
		return nil, err
	}
	for i, at := range k.Table.RecordKey() {
		if !u.forConverter && slices.Contains(s.days, at) {
			keepDay(st, i, &k.Table.Columns[at], row[i])
		}
	}
	return st, nil
}

// readRaw is readValue of a value as it is written.
func readRaw(schema *record.Schema, raw []byte) (any, error) {
	if string(raw) == "null" {
		return readValue(schema, nil, false)
	}
	if len(raw) > 0 && raw[0] == '"' {
		text, err := unquoted(raw)
		if err != nil {
			return nil, err
		}
		return readValue(schema, string(text), false)
	}
	if len(raw) > 0 && (raw[0] == '-' || raw[0] >= '0' && raw[0] <= '9') {
		return readNumber(schema, json.Number(raw))
	}
	var v any
	if err := unmarshalNumbers(raw, &v); err != nil {
		return nil, err
	}
	return readValue(schema, v, false)
}

// unquoted reads a JSON string.
func unquoted(raw []byte) ([]byte, error) {
	if text, plain := plainString(raw); plain && utf8.Valid(text) {
		return text, nil
	}
	var text string
	err := json.Unmarshal(raw, &text)
	return []byte(text), err
}
