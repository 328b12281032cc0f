package millrace

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// The operations of a RowChange. A row of a snapshot is an insert.
const (
	Insert = "insert"
	Update = "update"
	Delete = "delete"
)

// RowChange is the change of one row, whatever the topic's format.
type RowChange struct {
	// ID is the same in every retry. Use it as the idempotency key of a request.
	ID                string
	Op, Schema, Table string
	// Key names the key's columns.
	Key []string
	// Row is the row after an insert or update, or before a delete. It lacks columns that the source has not logged.
	Row Values
	// Before is the row before an update, as far as the source has logged it. It never reaches the output.
	Before Values
	// Topic, if you set it, routes the change. The topic must be in transform.routes.
	Topic string
	// Sample marks an invented row, whose result tells sinks the table's columns. Cause no side effects for it.
	Sample bool
	// State is nil unless Function.State is set.
	State *State
}

// Values are a row's columns. A value is nil, string, []byte, bool, int64, uint64 (above the range of int64), float64,
// Decimal, Date, Time, DateTime, time.Time or json.RawMessage. You can also store other integers. Any other value is
// written as JSON.
type Values map[string]any

// Replace sets a column, unless it is NULL or missing.
func (v Values) Replace(column string, value any) {
	if v[column] != nil {
		v[column] = value
	}
}

type (
	// Decimal is an exact number, such as 12.50.
	Decimal string
	// Date is a day, such as 2006-01-02.
	Date string
	// Time is a time of day, such as 15:04:05.999999.
	Time string
	// DateTime is a time without a zone, such as 2006-01-02T15:04:05.999999.
	DateTime string
	// SpecialTime is an instant that time.Time cannot hold, such as infinity or MySQL's zero timestamp.
	SpecialTime string
)

func valuesOf(fields []*transformv1.Field) Values {
	if len(fields) == 0 {
		return nil
	}
	out := make(Values, len(fields))
	for _, f := range fields {
		out[f.Name] = valueOf(f)
	}
	return out
}

func valueOf(f *transformv1.Field) any {
	switch text := string(f.Value); f.Type {
	case transformv1.Type_TYPE_UNSPECIFIED:
		return nil
	case transformv1.Type_TYPE_BYTES:
		return f.Value
	case transformv1.Type_TYPE_BOOLEAN:
		return text == "true"
	case transformv1.Type_TYPE_INTEGER:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n
		}
		n, _ := strconv.ParseUint(text, 10, 64)
		return n
	case transformv1.Type_TYPE_FLOAT:
		v, _ := strconv.ParseFloat(text, 64)
		return v
	case transformv1.Type_TYPE_DECIMAL:
		return Decimal(text)
	case transformv1.Type_TYPE_DATE:
		return Date(text)
	case transformv1.Type_TYPE_TIME:
		return Time(text)
	case transformv1.Type_TYPE_DATETIME:
		return DateTime(text)
	case transformv1.Type_TYPE_INSTANT:
		if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
			return t
		}
		return SpecialTime(text)
	case transformv1.Type_TYPE_JSON:
		return json.RawMessage(f.Value)
	default:
		return text
	}
}

// fields returns the input's columns in their order, and then the new ones by name.
func (v Values) fields(input []*transformv1.Field) ([]*transformv1.Field, error) {
	names := make([]string, 0, len(v))
	for _, f := range input {
		if _, ok := v[f.Name]; ok {
			names = append(names, f.Name)
		}
	}
	if len(names) < len(v) {
		known := func(name string) bool { return slices.Contains(names, name) }
		names = append(names, slices.DeleteFunc(slices.Sorted(maps.Keys(v)), known)...)
	}
	out := make([]*transformv1.Field, len(names))
	for i, name := range names {
		out[i] = &transformv1.Field{Name: valid(name)}
		if err := setField(out[i], v[name]); err != nil {
			return nil, fmt.Errorf("column %s: %w", name, err)
		}
	}
	return out, nil
}

func setField(f *transformv1.Field, value any) (err error) {
	switch v := value.(type) {
	case nil:
	case string:
		f.Type, f.Value = transformv1.Type_TYPE_TEXT, []byte(v)
	case []byte:
		f.Type, f.Value = transformv1.Type_TYPE_BYTES, v
	case bool:
		f.Type, f.Value = transformv1.Type_TYPE_BOOLEAN, strconv.AppendBool(nil, v)
	case int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64:
		f.Type, f.Value = transformv1.Type_TYPE_INTEGER, fmt.Append(nil, v)
	case float32, float64:
		f.Type, f.Value = transformv1.Type_TYPE_FLOAT, fmt.Append(nil, v)
	case Decimal:
		f.Type, f.Value = transformv1.Type_TYPE_DECIMAL, []byte(v)
	case Date:
		f.Type, f.Value = transformv1.Type_TYPE_DATE, []byte(v)
	case Time:
		f.Type, f.Value = transformv1.Type_TYPE_TIME, []byte(v)
	case DateTime:
		f.Type, f.Value = transformv1.Type_TYPE_DATETIME, []byte(v)
	case SpecialTime:
		f.Type, f.Value = transformv1.Type_TYPE_INSTANT, []byte(v)
	case time.Time:
		f.Type, f.Value = transformv1.Type_TYPE_INSTANT, v.UTC().AppendFormat(nil, time.RFC3339Nano)
	case json.RawMessage:
		f.Type, f.Value = transformv1.Type_TYPE_JSON, v
	default:
		f.Type = transformv1.Type_TYPE_JSON
		f.Value, err = json.Marshal(v)
	}
	return err
}
