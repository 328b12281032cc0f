package smt

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// split takes a key or value apart: its schema, nil where it has none, and what it holds.
func split(v any) (*record.Schema, any) {
	switch v := v.(type) {
	case *record.Struct:
		return v.Schema, v
	case *record.Typed:
		return v.Schema, v.Value
	}
	return nil, v
}

// join is the inverse.
func join(s *record.Schema, v any) any {
	if st, ok := v.(*record.Struct); ok || s == nil {
		if ok && st == nil {
			return nil
		}
		return v
	}
	return &record.Typed{Schema: s, Value: v}
}

// object is a struct or a map, seen by its fields.
type object struct {
	st *record.Struct
	m  map[string]any
}

// objectOf reads v as an object; purpose is what the transform wants it for.
func objectOf(v any, purpose string) (object, error) {
	switch v := v.(type) {
	case *record.Struct:
		return object{st: v}, nil
	case map[string]any:
		return object{m: v}, nil
	case nil:
		return object{}, fmt.Errorf("Only Struct or Map objects supported for [%s], found: null", purpose)
	case *record.Typed:
		return object{}, fmt.Errorf("Only Struct objects supported for [%s], found: %s", purpose, v.Schema.Type)
	}
	return object{}, fmt.Errorf("Only Map objects supported in absence of schema for [%s], found: %s", purpose, typeName(v))
}

// get returns a field with its schema. In a map only values that a transform has given one have a schema.
func (o object) get(name string) (*record.Schema, any, bool) {
	if o.st == nil {
		v, ok := o.m[name]
		s, v := split(v)
		return s, v, ok
	}
	i := o.st.Schema.Index(name)
	if i < 0 {
		return nil, nil, false
	}
	return o.st.Schema.Fields[i].Schema, o.st.Values[i], true
}

// unavailable stands for a value that the source's log lacks, as internal/format/convert has it.
const unavailable = "__debezium_unavailable_value"

// lacks reports whether a transform must leave a value alone for there is none. To sinks it comes in fields of any type, and their column stays as it is; what
// sources make of it is what Kafka Connect makes.
func (o *Options) lacks(v any) bool { return !o.Source && v == unavailable }

// dateless reports whether a value is a date that no number stands for: zero dates, infinity, years BC. To sinks these come as text, also in fields of numbers.
func (o *Options) dateless(s *record.Schema, v any) bool {
	text, ok := v.(string)
	switch {
	case !ok || o.Source || s == nil:
		return false
	case s.Name == "io.debezium.time.ZonedTimestamp": // which is text
		return text == "0000-00-00 00:00:00" || strings.HasSuffix(text, "infinity")
	}
	return s.Type == record.TypeInt32 || s.Type == record.TypeInt64
}

// numberless is what becomes of a dateless value where a number is wanted: zero dates are null, as in Debezium's events.
func numberless(v any) (any, error) {
	if text, _ := v.(string); !strings.Contains(text, "-00") {
		return nil, fmt.Errorf("the date %s cannot be a number: make the field text", text)
	}
	return nil, nil
}

// orDefault is v, or its schema's default where v is null and nulls are replaced.
func orDefault(s *record.Schema, v any, replace bool) any {
	if v == nil && replace && s != nil {
		return s.Default
	}
	return v
}

// withFields returns a struct's schema with other fields.
func withFields(s *record.Schema, fields []record.Field) *record.Schema {
	out := *s
	out.Fields = fields
	return &out
}

// schemas remembers what a transform made of a schema. It starts anew when it has seen too many (I8).
type schemas map[*record.Schema]*record.Schema

const schemasMax = 1000

func (c schemas) of(s *record.Schema, build func() *record.Schema) *record.Schema {
	out, ok := c[s]
	if !ok {
		if len(c) >= schemasMax {
			clear(c)
		}
		out = build()
		c[s] = out
	}
	return out
}

func cloneMap(m map[string]any) map[string]any {
	if out := maps.Clone(m); out != nil {
		return out
	}
	return map[string]any{}
}

// typeName is what a schemaless value is, for messages.
func typeName(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "boolean"
	case json.Number, int64, uint64, float64:
		return "number"
	case string:
		return "string"
	case []byte:
		return "bytes"
	case []any:
		return "array"
	case map[string]any:
		return "map"
	}
	return fmt.Sprintf("%T", v)
}

// number reads a value that is a number.
func number(v any) (i int64, f float64, integral, ok bool) {
	switch v := v.(type) {
	case int64:
		return v, float64(v), true, true
	case uint64:
		return int64(v), float64(v), true, true
	case float64:
		return int64(v), v, false, true
	case json.Number:
		if i, err := v.Int64(); err == nil {
			return i, float64(i), true, true
		}
		f, err := v.Float64()
		return int64(f), f, false, err == nil
	}
	return 0, 0, false, false
}

// text is a value as Kafka Connect's Values.convertToString writes it: what headers and casts to string have. false: null.
func text(s *record.Schema, v any) (string, bool) {
	if s != nil && v != nil {
		switch s.Name {
		case record.LogicalDecimal:
			if b, ok := v.([]byte); ok {
				return string(record.AppendDecimal(nil, b, s.Scale())), true
			}
		case record.LogicalDate:
			if n, ok := v.(int64); ok {
				return time.Unix(n*86400, 0).UTC().Format("2006-01-02"), true
			}
		case record.LogicalTime:
			if n, ok := v.(int64); ok {
				return time.UnixMilli(n).UTC().Format("15:04:05.000Z"), true
			}
		case record.LogicalTimestamp:
			if n, ok := v.(int64); ok {
				return time.UnixMilli(n).UTC().Format("2006-01-02T15:04:05.000Z"), true
			}
		}
	}
	switch v := v.(type) {
	case nil:
		return "", false
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case json.Number:
		return v.String(), true
	case int64:
		return strconv.FormatInt(v, 10), true
	case uint64:
		return strconv.FormatUint(v, 10), true
	case float64:
		bits := 64
		if s != nil && s.Type == record.TypeFloat {
			bits = 32
		}
		return string(record.AppendFloat(nil, v, bits)), true
	case []byte:
		return base64.StdEncoding.EncodeToString(v), true
	}
	b, err := json.Marshal(plain(s, v))
	if err != nil {
		return fmt.Sprint(v), true
	}
	return string(b), true
}

// plain is a value without schemas.
func plain(s *record.Schema, v any) any {
	switch v := v.(type) {
	case *record.Struct:
		out := make(map[string]any, len(v.Values))
		for i, f := range v.Schema.Fields {
			out[f.Name] = plain(f.Schema, v.Values[i])
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = plain(nil, v[i])
		}
		return out
	case []byte:
		if s != nil && s.Name == record.LogicalDecimal {
			return string(record.AppendDecimal(nil, v, s.Scale()))
		}
	}
	return v
}
