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
	// Truncate has no row, and stands for the removal of all rows of a table. Only a pipeline's
	// target with truncations: send gets it.
	Truncate = "truncate"
)

// The origins of a RowChange.
const (
	// OriginLog is a change that was just made at the source.
	OriginLog = "log"
	// OriginLoad is a row of the table's first read.
	OriginLoad = "load"
	// OriginReload is a row of a later read.
	OriginReload = "reload"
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
	// It lacks the columns with unknown old values, and is nil if only the key is known.
	Before Values
	// Topic, if you set it, routes the change. The topic must be in transform.routes.
	Topic string
	// Sample marks an invented row, whose result tells sinks the table's columns. Cause no side effects for it.
	Sample bool
	// State is nil unless Function.State is set.
	State *State
	// Origin is OriginLog, OriginLoad or OriginReload. A sample has OriginLoad.
	Origin string
	// Transaction and CommitTime describe the transaction at the source. They are zero if the source
	// does not tell them, and for a snapshot.
	Transaction string
	CommitTime  time.Time
	// Changed tells which columns have changed.
	Changed ChangedColumns
	// Context is the JSON object that the application has attached to the transaction, or nil. Its
	// numbers are json.Number.
	Context map[string]any
	// Traceparent is the W3C trace context of this call. It is empty unless the change is traced.
	Traceparent string

	// ignored marks the result of Ignore.
	ignored bool
}

// Snapshot reports whether the row comes from a load or a reload, or is a sample. Nothing has
// happened to such a row, so it should cause no side effects.
func (c RowChange) Snapshot() bool {
	return c.Sample || c.Origin == OriginLoad || c.Origin == OriginReload
}

// changeOf returns the handler's input, and appends the values of its row to given.
func changeOf(in *transformv1.Change, given []any) (RowChange, []any) {
	c := RowChange{
		ID: in.Id, Op: in.Op, Schema: in.Schema, Table: in.Table, Sample: in.Sample,
		Origin: in.Origin, Transaction: in.Transaction, Context: contextOf(in.Context),
		Traceparent: in.Traceparent,
	}
	c.Before, _ = valuesOf(in.Before, given)
	c.Row, given = valuesOf(in.Row, given)
	if in.CommitTimeMs != 0 {
		c.CommitTime = time.UnixMilli(in.CommitTimeMs).UTC()
	}
	// Key and Changed share one allocation.
	names, keyEnd := append(make([]string, 0, len(in.Key)+len(in.Row)), in.Key...), len(in.Key)
	if in.Op == Insert {
		for _, f := range in.Row {
			names = append(names, f.Name)
		}
	} else {
		unknown := in.Unknown // in the order of Changed
		for _, name := range in.Changed {
			if len(unknown) > 0 && unknown[0] == name {
				unknown = unknown[1:]
			} else {
				names = append(names, name)
			}
		}
	}
	knownEnd := len(names)
	if len(in.Unknown) > 0 {
		names = append(names, in.Unknown...)
		c.Changed = ChangedColumns{Unknown: names[knownEnd:], schema: in.Schema, table: in.Table}
	}
	if keyEnd > 0 {
		c.Key = names[:keyEnd:keyEnd]
	}
	if knownEnd > keyEnd {
		c.Changed.Known = names[keyEnd:knownEnd:knownEnd]
	}
	return c, given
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

// valuesOf converts fields, and also appends their values to list.
func valuesOf(fields []*transformv1.Field, list []any) (Values, []any) {
	if len(fields) == 0 {
		return nil, list
	}
	out := make(Values, len(fields))
	for _, f := range fields {
		value := valueOf(f)
		out[f.Name], list = value, append(list, value)
	}
	return out, list
}

func valueOf(f *transformv1.Field) any {
	switch f.Type {
	case transformv1.Type_TYPE_UNSPECIFIED:
		return nil
	case transformv1.Type_TYPE_BYTES:
		return f.Value
	case transformv1.Type_TYPE_BOOLEAN:
		return string(f.Value) == "true"
	case transformv1.Type_TYPE_INTEGER:
		if n, err := strconv.ParseInt(string(f.Value), 10, 64); err == nil {
			return n
		}
		if n, err := strconv.ParseUint(string(f.Value), 10, 64); err == nil {
			return n
		}
		return Decimal(f.Value) // its digits stay exact
	case transformv1.Type_TYPE_FLOAT:
		if v, err := strconv.ParseFloat(string(f.Value), 64); err == nil {
			return v
		}
		return Decimal(f.Value)
	case transformv1.Type_TYPE_DECIMAL:
		return Decimal(f.Value)
	case transformv1.Type_TYPE_DATE:
		return Date(f.Value)
	case transformv1.Type_TYPE_TIME:
		return Time(f.Value)
	case transformv1.Type_TYPE_DATETIME:
		return DateTime(f.Value)
	case transformv1.Type_TYPE_INSTANT:
		if t, err := time.Parse(time.RFC3339Nano, string(f.Value)); err == nil {
			return t
		}
		return SpecialTime(f.Value)
	case transformv1.Type_TYPE_JSON:
		return json.RawMessage(f.Value)
	default:
		return string(f.Value)
	}
}

// appendFields appends the input's columns in their order, and then the new ones by name. given has the
// input's values. A column that still has its value keeps its field. The first other one uses
// spare, unless that is nil.
func (v Values) appendFields(out, input []*transformv1.Field, given []any, spare *transformv1.Field,
) (_ []*transformv1.Field, err error) {
	out = slices.Grow(out, len(v))
	add := func(name string, value any) {
		f := spare
		if f == nil {
			f = &transformv1.Field{}
		}
		f.Name, f.Type, f.Value, spare = valid(name), transformv1.Type_TYPE_UNSPECIFIED, nil, nil
		if failed := setField(f, value); failed != nil && err == nil {
			err = fmt.Errorf("column %s: %w", name, failed)
		}
		out = append(out, f)
	}
	for i, f := range input {
		// A handler can change bytes in place, and slices are not comparable.
		mutable := f.Type == transformv1.Type_TYPE_BYTES || f.Type == transformv1.Type_TYPE_JSON
		if value, ok := v[f.Name]; ok && !mutable && value == given[i] {
			out = append(out, f)
		} else if ok {
			add(f.Name, value)
		}
	}
	if len(out) < len(v) {
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if !slices.ContainsFunc(input, func(f *transformv1.Field) bool { return f.Name == name }) {
				add(name, v[name])
			}
		}
	}
	return out, err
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
