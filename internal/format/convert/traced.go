package convert

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// traced is a key or value that a source's transforms have made of a row change. Transforms work on
// Debezium's forms, such as bytes for a decimal, which only a schema explains. A converter without
// schemas uses the trace to write the columns' own values instead.
type traced struct {
	value any // *record.Struct or *record.Typed
	key   any // of a value: the record's key after the transforms
	// event is the change before the transforms. Of a key, it has only Table and After.
	event    *record.ChangeEvent
	unfolder *Unfolder
	from     *unfolded
}

// Trace implements smt.Unfolder. The record stays valid until the batch is released.
func (u *Unfolder) Trace(r *record.Record, key, value any) {
	trace := func(v any, c *record.ChangeEvent) any {
		switch v.(type) {
		case *record.Struct, *record.Typed:
			if from := u.rows[c.Table]; from != nil && !record.IsNull(v) {
				return &traced{value: v, key: r.Key, event: c, unfolder: u, from: from}
			}
		}
		return v
	}
	if c, ok := value.(*record.ChangeEvent); ok && c != nil && c.Op != record.OpDDL {
		r.Value = trace(r.Value, c)
	}
	if k, ok := key.(*record.KeyRow); ok && k != nil {
		r.Key = trace(r.Key, &record.ChangeEvent{Table: k.Table, After: k.Row})
	}
}

// column returns the source's column of a field whose type no transform has changed, or nil.
func (t *traced) column(s *record.Schema) *dbzColumn {
	if at, ok := t.from.places[s]; ok {
		return &t.from.columns[at]
	}
	return nil
}

// datum returns a field's value for the column c. A value that no transform has changed is the source's own,
// because Debezium's forms lose zero dates, the months of intervals and more.
func (t *traced) datum(c *record.Column, s *record.Schema, v any, before bool) (record.Datum, error) {
	row := t.event.After
	if before || row == nil {
		row, before = t.event.Before, true
	}
	if at, ok := t.from.places[s]; ok && at < len(row) {
		postgres := connectorOf(t.event.Table) == postgresql
		was, err := t.unfolder.value(s, &t.from.columns[at], row[at], before && postgres)
		if err == nil && reflect.DeepEqual(was, v) {
			return row[at], nil
		}
	}
	one := fields{values: []any{v}, schemas: []*record.Schema{s}}
	return one.datum(0, c)
}

// writesNatural reports whether a converter writes values that are readable without a schema.
func writesNatural(converter string, o *connectOptions) bool {
	return (converter == JSON || converter == CanalJSON) && !o.schemas
}

// appendJSON writes the key or value as plain JSON; it has the results of Encoder.Value.
func (t *traced) appendJSON(dst []byte, o *connectOptions) ([]byte, bool, error) {
	s, v := typedOf(t.value)
	out, err := t.appendField(dst, s, v, o, false)
	if err != nil {
		return dst, false, err
	}
	return out, true, nil
}

func (t *traced) appendField(dst []byte, s *record.Schema, v any, o *connectOptions, before bool) ([]byte, error) {
	if v == nil && o.replaceNull {
		v = s.Default
	}
	own := t.column(s)
	if st, ok := v.(*record.Struct); ok && st != nil && logicalTypes[s.Name] == "" {
		return t.appendStruct(dst, st, o, before)
	}
	if s.Type == record.TypeArray && s.Items.Name != "" && !isAbsent(v) {
		return appendNested(dst, s, v)
	}
	if !needsSchema(s, own, o) {
		return appendTyped(dst, s, v, o), nil
	}
	var c *record.Column
	if own != nil {
		c = own.col
	} else {
		c = new(columnFrom(s))
	}
	d, err := t.datum(c, s, v, before)
	// An instant keeps its ISO 8601 text, unless it is MySQL's zero timestamp.
	instant := s.Name == zonedTimestamp && (c.Family != record.FamilyTimestamp || !d.Equal(record.Int(0)))
	if err != nil || d.Kind == record.KindAbsent || instant {
		return appendTyped(dst, s, v, o), err
	}
	return appendNatural(dst, c, d), nil
}

func (t *traced) appendStruct(dst []byte, st *record.Struct, o *connectOptions, before bool) (_ []byte, err error) {
	dst = append(dst, '{')
	for i, f := range st.Schema.Fields {
		dst = append(appendJSONString(comma(dst, i), f.Name), ':')
		old := before || f.Name == "before" && f.Schema.Type == record.TypeStruct
		if dst, err = t.appendField(dst, f.Schema, st.Values[i], o, old); err != nil {
			return dst, fmt.Errorf("field %s: %w", f.Name, err)
		}
	}
	return append(dst, '}'), nil
}

// needsSchema reports whether Debezium's form of a field misleads a reader that lacks its schema. own is the field's
// column, or nil. Kafka Connect's times that a transform has created stay numbers, as its settings say.
func needsSchema(s *record.Schema, own *dbzColumn, o *connectOptions) bool {
	switch {
	case s.Name == record.LogicalDecimal:
		return !o.numeric
	case s.Name == variableDecimal:
		return true
	case s.Name == zonedTimestamp:
		return own != nil
	case s.Type == record.TypeString, s.Type == record.TypeStruct, s.Type == record.TypeArray:
		return false
	case own != nil:
		return s.Name != "" || own.form == formWrapped
	}
	return strings.HasPrefix(s.Name, "io.debezium.")
}
