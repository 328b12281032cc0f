// Package condition evaluates a target's when on a change, for its sink and for the count of a replay.
package condition

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
)

// Selects reports whether a change meets a condition. A nil condition selects all.
func Selects(ctx context.Context, when *mapping.When, c *change.Change) (bool, error) {
	if when == nil {
		return true, nil
	}
	changed, _ := c.Changed()
	row, before := conditionRows(c, when.Columns)
	transaction, _ := c.Transaction()
	return when.Selects(ctx, &mapping.WhenInput{
		Op: c.Op, Origin: c.Origin(), Schema: c.Table.Database, Table: c.Table.Name, Changed: changed,
		Row: row.AppendJSON(nil), Before: before.AppendJSON(nil), Transaction: transaction, Context: c.Context(),
	})
}

// unknownOld is an unknown old value in a condition. It equals neither NULL nor any number or text.
var unknownOld = []byte(`{"millrace.unknown":true}`)

// conditionRows returns the variables row and before. named are the condition's columns.
func conditionRows(c *change.Change, named []string) (row, before change.Row) {
	known := c.Old().Row
	add := func(name string) {
		now, old := c.Row.Get(name), known.Get(name)
		if c.Op == change.Delete || now == nil {
			now = old
		}
		if now == nil {
			now = &change.Field{Name: name}
		}
		switch {
		case old != nil:
		case c.Op == change.Insert:
			old = &change.Field{Name: name}
		case slices.Contains(c.Key, name), c.Op == change.Update && c.Row.Get(name) == nil: // unchanged
			old = now
		default:
			old = &change.Field{Name: name, Type: change.JSON, Value: unknownOld}
		}
		row, before = append(row, now), append(before, old)
	}
	for i := range c.Table.Columns {
		add(c.Table.Columns[i].Name)
	}
	for _, name := range named { // a step can reduce a delete to its key
		if c.Op == change.Delete && row.Get(name) == nil {
			add(name)
		}
	}
	return row, before
}
