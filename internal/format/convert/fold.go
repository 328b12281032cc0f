package convert

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// Folder makes change events of what other systems write: of Debezium's envelope, and, for sinks that want them, of plain rows. It belongs to
// one goroutine.
type Folder struct {
	// Rows: structs and JSON objects that are no envelope count as rows with the record's key, and tombstones as their deletes.
	Rows   bool
	tables map[string]*record.Table
}

// Fold turns a record's value into a *record.ChangeEvent where it is one; anything else stays.
func (f *Folder) Fold(r *record.Record) error {
	if record.IsNull(r.Value) {
		r.Value = nil
	}
	value := objectFrom(r.Value)
	switch {
	case value.ok && value.envelope():
		c, err := f.event(r, value)
		if err != nil {
			return err
		}
		r.Value = c
	case f.Rows && value.ok && value.schemaChange():
		r.Value = &record.ChangeEvent{
			Op:     record.OpDDL,
			SQL:    value.text("ddl"),
			Table:  &record.Table{Database: value.text("databaseName")},
			Source: record.Source{TimeMS: r.TimestampMS},
		}
	case f.Rows && value.ok:
		from, key := origin{table: tableOf(r.Topic)}, objectFrom(r.Key)
		t, row, err := f.row(from, value, key, false)
		if err != nil {
			return err
		}
		only, err := f.keyOnly(from, value, key)
		if err != nil {
			return err
		}
		r.Value = &record.ChangeEvent{Table: t, Op: record.OpUpdate, After: row, KeyOnly: only, Source: record.Source{TimeMS: r.TimestampMS}}
	case f.Rows && r.Value == nil:
		key := objectFrom(r.Key)
		if !key.ok {
			return nil
		}
		t, row, err := f.row(origin{table: tableOf(r.Topic)}, key, key, true)
		if err != nil {
			return err
		}
		// The key's columns need not be the table's key; the sink finds out.
		r.Value = &record.ChangeEvent{Table: t, Op: record.OpDelete, Before: row, Source: record.Source{TimeMS: r.TimestampMS}}
	}
	return nil
}

// tableOf is the last part of a topic's name, which is the table in the names that sources give.
func tableOf(topic string) string { return topic[strings.LastIndexByte(topic, '.')+1:] }

// fields are those of a struct or of a JSON object, in order.
type fields struct {
	ok      bool
	names   []string
	values  []any
	schemas []*record.Schema // nil: none; of a JSON object, those that transforms gave single values, nil for the others
}

func objectFrom(v any) fields {
	switch v := v.(type) {
	case *record.Struct:
		f := fields{ok: v != nil}
		if v != nil {
			f.values = v.Values
			for _, x := range v.Schema.Fields {
				f.names, f.schemas = append(f.names, x.Name), append(f.schemas, x.Schema)
			}
		}
		return f
	case map[string]any:
		f := fields{ok: true}
		for i, k := range slices.Sorted(maps.Keys(v)) {
			x := v[k]
			if t, typed := x.(*record.Typed); typed {
				if f.schemas == nil {
					f.schemas = make([]*record.Schema, len(v))
				}
				x, f.schemas[i] = t.Value, t.Schema
			}
			f.names, f.values = append(f.names, k), append(f.values, x)
		}
		return f
	}
	return fields{}
}

func (f *fields) get(name string) any {
	if i := slices.Index(f.names, name); i >= 0 {
		v := f.values[i]
		if s := f.schema(i); v == nil && s != nil {
			v = s.Default
		}
		return v
	}
	return nil
}

// schema is a field's, nil without one.
func (f *fields) schema(i int) *record.Schema {
	if f.schemas == nil {
		return nil
	}
	return f.schemas[i]
}

func (f *fields) text(name string) string {
	s, _ := f.get(name).(string)
	return s
}

func (f *fields) number(name string) int64 {
	switch v := f.get(name).(type) {
	case int64:
		return v
	case json.Number:
		n, _ := v.Int64()
		return n
	}
	return 0
}

func (f *fields) envelope() bool {
	for _, name := range []string{"before", "after", "source", "op"} {
		if !slices.Contains(f.names, name) {
			return false
		}
	}
	return true
}

// schemaChange reports a statement of a source, as Debezium writes it to a topic of its own, and the plain rows'
// converter. A list of topics by pattern takes that in easily.
func (f *fields) schemaChange() bool {
	return slices.Contains(f.names, "ddl") && slices.Contains(f.names, "databaseName") &&
		(slices.Contains(f.names, "source") || slices.Contains(f.names, "ts_ms"))
}

var dbzOps = map[string]record.Op{"r": record.OpRead, "c": record.OpCreate, "u": record.OpUpdate, "d": record.OpDelete, "t": record.OpTruncate}

func (f *Folder) event(r *record.Record, e fields) (*record.ChangeEvent, error) {
	src := objectFrom(e.get("source"))
	c := &record.ChangeEvent{Op: dbzOps[e.text("op")], Source: record.Source{
		TimeMS: src.number("ts_ms"), TimeUS: src.number("ts_us"), GTID: src.text("gtid"), File: src.text("file"), Pos: uint64(src.number("pos")),
		Row: int32(src.number("row")), ServerID: uint32(src.number("server_id")), Thread: uint32(src.number("thread")), Query: src.text("query"),
	}}
	if c.Op == record.OpUnknown {
		return nil, fmt.Errorf("a change event has the unknown operation %q; valid are r, c, u, d and t", e.text("op"))
	}
	switch src.text("snapshot") {
	case "", "false":
	case "incremental":
		c.Source.Snapshot, c.Source.Incremental = true, true
	default:
		c.Source.Snapshot = true
	}
	from := origin{table: src.text("table"), db: src.text("db"), connector: src.text("connector")}
	if schema := src.text("schema"); schema != "" { // PostgreSQL's, which keeps tables of one name apart
		from.db, from.catalog = schema, from.db
	}
	before, after, key := objectFrom(e.get("before")), objectFrom(e.get("after")), objectFrom(r.Key)
	var err error
	if after.ok {
		if c.Table, c.After, err = f.row(from, after, key, false); err != nil {
			return nil, fmt.Errorf("after: %w", err)
		}
	}
	if before.ok {
		t, row, err := f.row(from, before, key, false)
		if err != nil {
			return nil, fmt.Errorf("before: %w", err)
		}
		if c.Table == nil {
			c.Table = t
		}
		if c.Table == t {
			c.Before = row // else, without schemas, the two look as if of two shapes; the older one is of no use then
		}
	}
	if c.Table == nil {
		c.Table = &record.Table{Database: from.db, Catalog: from.catalog, Name: from.table}
		return c, nil
	}
	if !after.ok {
		after = before
	}
	c.KeyOnly, err = f.keyOnly(from, after, key)
	return c, err
}

// keyOnly returns the fields of a record's key that its row lacks, nil without any.
func (f *Folder) keyOnly(from origin, row, key fields) (*record.KeyRow, error) {
	only := fields{ok: true}
	for i, name := range key.names {
		if slices.Contains(row.names, name) {
			continue
		}
		only.names, only.values = append(only.names, name), append(only.values, key.values[i])
		if key.schemas != nil {
			only.schemas = append(only.schemas, key.schemas[i])
		}
	}
	if len(only.names) == 0 {
		return nil, nil
	}
	t, values, err := f.row(from, only, only, false)
	if err != nil {
		return nil, fmt.Errorf("key: %w", err)
	}
	return &record.KeyRow{Table: t, Row: values}, nil
}

// origin is where a row is from, as far as that is known.
type origin struct{ table, db, catalog, connector string }

// row reads a row, and makes the table that it is of; one instance for each shape. Of a tombstone the key is all there is.
func (f *Folder) row(from origin, row, key fields, tombstone bool) (*record.Table, record.Row, error) {
	columns := make([]record.Column, len(row.names))
	out := make(record.Row, len(row.names))
	shape := fmt.Appendf(nil, "%s\x00%s\x00%s\x00%t", from.catalog, from.db, from.table, tombstone)
	for i, name := range row.names {
		inKey := slices.Contains(key.names, name)
		c := &columns[i]
		switch {
		case row.schema(i) != nil && row.schemas[i].Name == zonedTimestamp:
			*c = from.instant(row.schemas[i])
		case row.schema(i) != nil:
			*c = columnFrom(row.schemas[i])
		default:
			*c = guessed(row.values[i])
		}
		c.Name = name
		if s := row.schema(i); s != nil {
			c.Guessed, c.Least = vague(s, c)
			shape = append(append(shape, 6), paramOf(s, addedParam)...)
		}
		var err error
		if out[i], err = row.datum(i, c); err != nil {
			return nil, nil, fmt.Errorf("column %s: %w", name, err)
		}
		shape = append(append(append(append(shape, 0), name...), 1), c.Type...)
		if inKey {
			shape = append(shape, 2)
		}
		if c.Duration {
			shape = append(shape, 3)
		}
		if c.Untyped {
			shape = append(shape, 4)
		}
		if c.Items != nil {
			shape = append(shape, 5)
		}
		shape = append(shape, c.Least...)
	}
	t := f.tables[string(shape)]
	if t == nil {
		t = &record.Table{Database: from.db, Catalog: from.catalog, Name: from.table, Columns: columns}
		for i := range columns {
			f.setDefault(&columns[i], row.schema(i))
		}
		for _, name := range key.names {
			if i := slices.Index(row.names, name); i >= 0 {
				t.Key = append(t.Key, i)
			}
		}
		if tombstone {
			t.Key, t.MessageKey = nil, t.Key
		}
		if len(f.tables) >= maxTables || f.tables == nil {
			f.tables = map[string]*record.Table{}
		}
		f.tables[string(shape)] = t
	}
	return t, out, nil
}

// setDefault gives a column the default of its schema. As with the JDBC sinks, it is also what rows have that a target
// had before the column.
func (f *Folder) setDefault(c *record.Column, s *record.Schema) {
	if s == nil {
		return
	}
	value := addedValue(s)
	if value == nil {
		return
	}
	one := fields{values: []any{value}, schemas: []*record.Schema{s}}
	d, err := one.datum(0, c)
	if err != nil {
		return // no reason to refuse a row
	}
	setAdded(c, d)
}

// setAdded notes the value that older rows have for a column.
func setAdded(c *record.Column, d record.Datum) {
	text, ok := textOf(c, d)
	if d.Kind == record.KindBytes && c.Family == record.FamilyBlob {
		text, ok = string(d.B), true
	}
	if ok {
		c.Default, c.HasDefault, c.Added = text, true, true
	}
}

// textOf is a value in the text that databases read as a literal; false: it has none.
func textOf(c *record.Column, d record.Datum) (string, bool) {
	switch d.Kind {
	case record.KindText:
		return string(d.B), true
	case record.KindFloat32:
		return strconv.FormatFloat(float64(d.Float32()), 'g', -1, 32), true
	case record.KindFloat64:
		return strconv.FormatFloat(d.Float64(), 'g', -1, 64), true
	case record.KindInt:
		if isInstant(c) {
			return string(appendInstant(nil, d.Int(), 6, time.UTC)), d.Int() != 0
		}
		return strconv.FormatInt(d.Int(), 10), !c.Duration
	case record.KindUint:
		if c.Family == record.FamilyEnum || c.Family == record.FamilySet {
			return string(appendMembers(nil, c, d.Uint())), true
		}
		return strconv.FormatUint(d.Uint(), 10), c.Family != record.FamilyBit
	case record.KindAbsent, record.KindNull, record.KindBytes:
	}
	return "", false
}
