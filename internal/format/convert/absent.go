package convert

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
)

// unavailable stands for a value that the row image lacks, as in Debezium's own events.
const unavailable = "__debezium_unavailable_value"

// What it is in values that can't be that text.
const (
	unavailableUUID = "b68a35a7-17ad-35b3-af2a-ae46edb4545a" // of the type 3, made of the text
	unavailableMap  = `{"` + unavailable + `":"` + unavailable + `"}`
)

var unavailableBytes = base64.StdEncoding.EncodeToString([]byte(unavailable))

var errAbsent = errors.New("the log lacks this unchanged value, and Debezium's envelope cannot mark a value of this type as missing. Make the server log whole rows (binlog_row_image=FULL, REPLICA IDENTITY FULL), or leave the column out. You can also use canal-json without transforms that read the value")

// absentOf is what is written for a value that the log lacks; nil: nothing of the type can tell it from a value. It is Debezium's own where that has one: in
// texts, bytes, and arrays of texts, int, bigint, date, uuid and bytea. Debezium writes null into other arrays, which would be a value too (I5).
func (e *dbzColumn) absentOf() []byte {
	switch s := e.schema; {
	case e.col.Type == "hstore":
		return appendJSONString(nil, unavailableMap)
	case s.Type == record.TypeString:
		return appendJSONString(nil, unavailable)
	case s.Type == record.TypeBytes && s.Name == "": // a Decimal would be a number like others
		return appendJSONString(nil, unavailableBytes)
	case s.Type == record.TypeArray:
		return absentItems(s.Items)
	}
	return nil
}

func absentItems(s *record.Schema) []byte {
	one := func(text string) []byte { return append(appendJSONString([]byte{'['}, text), ']') }
	switch s.Type {
	case record.TypeString:
		if s.Name == "io.debezium.data.Uuid" {
			return one(unavailableUUID)
		}
		return one(unavailable)
	case record.TypeBytes:
		return one(unavailableBytes)
	case record.TypeStruct:
		if s.Name == variableDecimal {
			return []byte(`[{"scale":0,"value":"` + unavailableBytes + `"}]`)
		}
		return nil
	case record.TypeBoolean, record.TypeArray, record.TypeMap:
		return nil
	default: // numbers: the text's bytes
		dst := []byte{'['}
		for i := range len(unavailable) {
			if i > 0 {
				dst = append(dst, ',')
			}
			if s.Type == record.TypeFloat || s.Type == record.TypeDouble {
				dst = record.AppendFloat(dst, float64(unavailable[i]), 64)
			} else {
				dst = strconv.AppendInt(dst, int64(unavailable[i]), 10)
			}
		}
		return append(dst, ']')
	}
}

// isAbsent reports whether a value stands for one that the log lacks.
func isAbsent(v any) bool {
	switch x := v.(type) {
	case string:
		return x == unavailable || x == unavailableBytes || x == unavailableMap
	case []byte:
		return string(x) == unavailable
	case map[string]any: // hstore.handling.mode=map
		return len(x) == 1 && x[unavailable] == unavailable
	case []any:
		if len(x) == 1 {
			item := x[0]
			if o := objectFrom(item); o.ok { // a decimal with its scale
				item = o.get("value")
			}
			return item == unavailableUUID || isAbsent(item)
		}
		if len(x) != len(unavailable) {
			return false
		}
		for i := range x {
			if !isNumber(x[i], unavailable[i]) {
				return false
			}
		}
		return true
	}
	return false
}

func isNumber(v any, n byte) bool {
	switch x := v.(type) {
	case int64:
		return x == int64(n)
	case float64:
		return x == float64(n)
	case json.Number:
		f, err := x.Float64()
		return err == nil && f == float64(n)
	}
	return false
}
