package transform

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
)

// rowTestCostMax bounds the steps of one mapping in a row test, which therefore needs no deadline.
const rowTestCostMax = 10_000_000

// NewRowTest returns a function that reports whether a new row passes a chain of mappings. A row does
// not pass a mapping that fails, or that works on whole records.
//
// Deprecated: Millrace no longer uses it, because targets count the rows that a delivery deletes.
func NewRowTest(texts []string) func(*record.Table, record.Row) bool {
	var chain []*mapping.Mapping
	for _, text := range texts {
		m, err := mapping.Compile(text, rowTestCostMax)
		if err != nil || !m.OnRows() {
			return func(*record.Table, record.Row) bool { return false }
		}
		chain = append(chain, m)
	}
	return func(t *record.Table, values record.Row) bool {
		c := insertOf(t, values)
		for _, m := range chain {
			switch action, row, err := m.ApplyRow(context.Background(), c); {
			case err != nil || action == mapping.Drop:
				return false
			case action == mapping.Replace:
				c.Row = withValues(row)
			}
		}
		return true
	}
}

func insertOf(t *record.Table, values record.Row) *mapping.Change {
	c, row := &mapping.Change{Op: change.Insert, Table: t.Name}, change.RowOf(t, values)
	for _, f := range row {
		c.Row = append(c.Row, columnOf(f))
	}
	for _, name := range change.KeyOf(t) {
		if f := row.Get(name); f != nil {
			c.Key = append(c.Key, columnOf(f))
		}
	}
	return c
}

// withValues turns a mapping's result into the input of the next one.
func withValues(row []mapping.Column) []mapping.Column {
	for i, c := range row {
		if f, isUnchanged := c.Origin.(*change.Field); isUnchanged {
			row[i] = columnOf(f)
			row[i].Name = c.Name
		}
	}
	return row
}
