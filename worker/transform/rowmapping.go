package transform

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// mapRows runs a message through a row mapping.
func (e *expression) mapRows(ctx context.Context, m *kafka.Fetched) pipe.Outcome {
	handle := func(b *transformv1.ChangeBatch) (results []*transformv1.ChangeResult, _ error) {
		for _, c := range b.Changes {
			results = append(results, e.mapRow(ctx, c))
		}
		return results, nil
	}
	out, _ := e.changes.apply([]kafka.Fetched{*m}, nil, handle) // only handle can fail a call
	return out[0]
}

func (e *expression) mapRow(ctx context.Context, c *transformv1.Change) *transformv1.ChangeResult {
	action, row, err := e.mapping.ApplyRow(ctx, &mapping.Change{
		Op: c.Op, Table: c.Table, Key: columnsOf(change.Row(c.Row).Only(c.Key)), Row: columnsOf(c.Row),
		Before: columnsOf(c.Before),
	})
	switch {
	case c.Sample && e.mapping.IsFilter(): // a filter changes no columns
	case err != nil:
		reason := fmt.Sprintf("the mapping fails for a row of table %s: %v", c.Table, err)
		return &transformv1.ChangeResult{Action: transformv1.Action_ACTION_FAIL, Reason: reason}
	case action == mapping.Replace:
		c.Row = make(change.Row, len(row))
		for i, column := range row {
			c.Row[i] = fieldOf(column)
		}
	case action == mapping.Drop && c.Op == change.Update && !e.changes.options.Deletes:
		c.Op = change.Delete // the row may have passed the filter before
	case action == mapping.Drop:
		return &transformv1.ChangeResult{Action: transformv1.Action_ACTION_DROP}
	}
	return &transformv1.ChangeResult{Action: transformv1.Action_ACTION_REPLACE, Changes: []*transformv1.Change{c}}
}

func columnsOf(row change.Row) []mapping.Column {
	out := make([]mapping.Column, len(row))
	for i, f := range row {
		out[i] = mapping.Column{Name: f.Name, Value: valueOf(f), Decimal: f.Type == change.Decimal, Origin: f}
	}
	return out
}

// valueOf returns a field as a value of CEL. It returns the text if CEL has no such type or value.
func valueOf(f *change.Field) any {
	switch f.Type {
	case change.Null:
		return nil
	case change.Bytes:
		return f.Value
	case change.Boolean:
		return string(f.Value) == "true"
	case change.JSON:
		return json.RawMessage(f.Value)
	case change.Integer, change.Decimal:
		if json.Valid(f.Value) {
			return json.Number(f.Value)
		}
	case change.Float:
		if v, err := strconv.ParseFloat(string(f.Value), 64); err == nil {
			return v
		}
	case change.Instant:
		if t, err := time.Parse(time.RFC3339Nano, string(f.Value)); err == nil {
			return t
		}
	default:
	}
	return string(f.Value)
}

func fieldOf(c mapping.Column) *change.Field {
	f := &change.Field{Name: c.Name}
	if origin, ok := c.Origin.(*change.Field); ok {
		f.Type, f.Value = origin.Type, origin.Value
	}
	switch v := c.Value.(type) {
	case string:
		f.Type, f.Value = change.Text, []byte(v)
	case []byte:
		f.Type, f.Value = change.Bytes, v
	case bool:
		f.Type, f.Value = change.Boolean, strconv.AppendBool(nil, v)
	case int64, uint64:
		f.Type, f.Value = change.Integer, fmt.Append(nil, v)
	case float64:
		f.Type, f.Value = change.Float, record.AppendFloat(nil, v, 64)
	case json.Number:
		f.Type, f.Value = change.Decimal, []byte(v)
	case json.RawMessage:
		f.Type, f.Value = change.JSON, v
	case time.Time:
		f.Type, f.Value = change.Instant, v.UTC().AppendFormat(nil, time.RFC3339Nano)
	}
	return f
}
