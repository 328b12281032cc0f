package change

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors/record"
)

// ValueOf returns a field as a value of CEL. It returns the text if CEL has no such type or value.
func ValueOf(f *Field) any {
	switch f.Type {
	case Null:
		return nil
	case Bytes:
		return f.Value
	case Boolean:
		return string(f.Value) == "true"
	case JSON:
		return json.RawMessage(f.Value)
	case Integer, Decimal:
		if json.Valid(f.Value) {
			return json.Number(f.Value)
		}
	case Float:
		if v, err := strconv.ParseFloat(string(f.Value), 64); err == nil {
			return v
		}
	case Instant:
		if t, err := time.Parse(time.RFC3339Nano, string(f.Value)); err == nil {
			return t
		}
	default:
	}
	return string(f.Value)
}

// SetValue gives a NULL field the value that a mapping has computed.
func SetValue(f *Field, value any) {
	switch v := value.(type) {
	case string:
		f.Type, f.Value = Text, []byte(v)
	case []byte:
		f.Type, f.Value = Bytes, v
	case bool:
		f.Type, f.Value = Boolean, strconv.AppendBool(nil, v)
	case int64, uint64:
		f.Type, f.Value = Integer, fmt.Append(nil, v)
	case float64:
		f.Type, f.Value = Float, record.AppendFloat(nil, v, 64)
	case json.Number:
		f.Type, f.Value = Decimal, []byte(v)
	case json.RawMessage:
		f.Type, f.Value = JSON, v
	case time.Time:
		f.Type, f.Value = Instant, v.UTC().AppendFormat(nil, time.RFC3339Nano)
	}
}
