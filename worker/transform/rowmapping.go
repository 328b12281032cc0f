package transform

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	"github.com/millrace/millrace/worker/pipe"
)

// mapRows runs a message through a row mapping.
func (e *expression) mapRows(ctx context.Context, m *kafka.Fetched) pipe.Outcome {
	handle := func(b *transformv1.ChangeBatch) ([]*transformv1.ChangeResult, error) {
		results := e.changes.call.passAll()
		for i, r := range results {
			if r.Action, r.Reason = e.mapRow(ctx, b.Changes[i]); r.Action != transformv1.Action_ACTION_REPLACE {
				r.Changes = nil
			}
		}
		return results, nil
	}
	out, _ := e.changes.apply([]kafka.Fetched{*m}, nil, handle) // only handle can fail a call
	return out[0]
}

// mapRow turns a change into its result.
func (e *expression) mapRow(ctx context.Context, c *transformv1.Change) (_ transformv1.Action, reason string) {
	given := &e.given
	defer e.unused.Reset()
	*given = mapping.Change{
		Op: c.Op, Table: c.Table, Key: given.Key[:0], Row: e.appendColumns(given.Row[:0], c.Row),
		Before: e.appendColumns(given.Before[:0], c.Before), Origin: c.Origin, Transaction: c.Transaction, Changed: c.Changed,
		Context: c.Context,
	}
	for _, f := range c.Row {
		if e.mapping.UsesKey() && slices.Contains(c.Key, f.Name) {
			given.Key = append(given.Key, columnOf(f))
		}
	}
	if c.CommitTimeMs != 0 {
		given.CommitTime = time.UnixMilli(c.CommitTimeMs).UTC()
	}
	if c.Op == change.Insert && e.mapping.UsesChanged() {
		given.Changed = change.Row(c.Row).Names()
	}
	action, row, err := e.mapping.AppendRow(ctx, e.made[:0], given)
	switch {
	case c.Sample && e.mapping.IsFilter(): // a filter changes no columns
	case err != nil:
		return transformv1.Action_ACTION_FAIL, fmt.Sprintf("the mapping fails for a row of table %s: %v", c.Table, err)
	case action == mapping.Replace:
		e.made, c.Row = row, e.changes.codec.NewRow(len(c.Row) + len(row))[:0]
		for i := range row {
			if unused, ok := row[i].Origin.(*change.Row); ok {
				c.Row = append(c.Row, *unused...)
			} else {
				c.Row = append(c.Row, e.fieldOf(&row[i]))
			}
		}
	case action == mapping.Drop && c.Op == change.Update && !e.selectsChanges():
		c.Op = change.Delete // the row may have passed the filter before
	case action == mapping.Drop:
		return transformv1.Action_ACTION_DROP, ""
	}
	return transformv1.Action_ACTION_REPLACE, ""
}

// selectsChanges reports whether a filter of the mapping is about changes, and not about rows.
func (e *expression) selectsChanges() bool {
	return e.changes.options.Deletes || e.mapping.UsesChanged() || e.mapping.UsesContext()
}

// appendColumns converts only the values that the mapping may read. One column stands for each run
// of the others, which is its origin.
func (e *expression) appendColumns(dst []mapping.Column, row change.Row) []mapping.Column {
	var unused *change.Row
	for i, f := range row {
		switch {
		case e.readsAll || slices.Contains(e.used, f.Name):
			dst, unused = append(dst, columnOf(f)), nil
		case unused == nil:
			unused = e.unused.New()
			*unused = row[i : i+1]
			dst = append(dst, mapping.Column{Name: f.Name, Origin: unused})
		default:
			*unused = row[i-len(*unused) : i+1]
		}
	}
	return dst
}

func columnOf(f *change.Field) mapping.Column {
	return mapping.Column{Name: f.Name, Value: change.ValueOf(f), Decimal: f.Type == change.Decimal, Origin: f}
}

func (e *expression) fieldOf(c *mapping.Column) *change.Field {
	origin, _ := c.Origin.(*change.Field)
	if origin != nil && origin.Name == c.Name {
		return origin
	} else if origin != nil {
		return e.changes.codec.Rename(origin, c.Name)
	}
	f := e.changes.codec.NewField()
	f.Name = c.Name
	change.SetValue(f, c.Value)
	return f
}
