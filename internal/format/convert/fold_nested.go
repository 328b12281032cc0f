package convert

import (
	"encoding/json"
	"fmt"
	"math"

	"github.com/millrace/millrace/connectors/record"
)

// appendNested writes an array, a map or a struct as JSON. Values whose schema gives them a meaning
// are written as that: decimals as numbers and days as dates, not as the bytes or numbers beneath.
func appendNested(dst []byte, s *record.Schema, v any) (_ []byte, err error) {
	if s == nil {
		return appendMarshaled(dst, v)
	}
	switch x := v.(type) {
	case nil:
		return append(dst, "null"...), nil
	case []any:
		dst = append(dst, '[')
		for i, item := range x {
			if dst, err = appendNested(comma(dst, i), s.Items, item); err != nil {
				return dst, fmt.Errorf("item %d: %w", i, err)
			}
		}
		return append(dst, ']'), nil
	case float64:
		if s.Type == record.TypeFloat {
			return appendNaturalFloat(dst, x, 32), nil
		}
		if math.IsNaN(x) || math.IsInf(x, 0) {
			return appendJSONFloat(dst, x, 64), nil
		}
	case map[string]any, *record.Struct:
		if s.Name != variableDecimal {
			return appendObject(dst, s, objectFrom(v))
		}
	}
	if s.Name == "" {
		return appendMarshaled(dst, v)
	}
	column, one := columnFrom(s), fields{values: []any{v}, schemas: []*record.Schema{s}}
	d, err := one.datum(0, &column)
	if err != nil {
		return dst, err
	}
	if column.Family == record.FamilyTimestamp && d.Kind == record.KindInt {
		return append(appendZoned(append(dst, '"'), d.Int(), column.Scale), '"'), nil
	}
	text, ok := textOf(&column, d)
	decimal := column.Family == record.FamilyDecimal || column.Family == record.FamilyNumeric
	switch {
	case !ok || d.Kind != record.KindText && column.Family != record.FamilyEnum && column.Family != record.FamilySet:
		return appendMarshaled(dst, v)
	case decimal && json.Valid([]byte(text)):
		return append(dst, text...), nil
	}
	return appendJSONString(dst, text), nil
}

// appendObject writes the fields of a struct, or the entries of a map with the schema s.
func appendObject(dst []byte, s *record.Schema, f fields) (_ []byte, err error) {
	if !f.ok {
		return append(dst, "null"...), nil
	}
	dst = append(dst, '{')
	for i, name := range f.names {
		of := f.schema(i)
		if of == nil {
			of = s.Items
		}
		dst = append(appendJSONString(comma(dst, i), name), ':')
		if dst, err = appendNested(dst, of, f.values[i]); err != nil {
			return dst, fmt.Errorf("field %s: %w", name, err)
		}
	}
	return append(dst, '}'), nil
}

func appendMarshaled(dst []byte, v any) ([]byte, error) {
	b, err := json.Marshal(v)
	return append(dst, b...), err
}

// nestsBytes reports whether a schema is an array or a map of plain bytes, at any depth. JSON has
// them as Base64.
func nestsBytes(s *record.Schema) bool {
	if s.Items == nil {
		return false
	}
	return s.Items.Type == record.TypeBytes && columnFrom(s.Items).Family == record.FamilyBlob ||
		nestsBytes(s.Items)
}
