package convert

import (
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// JSON without a schema has no place for the value that older rows got for an added column, and transforms can change
// that value. The sample row of a table event then carries it to the sink, like the value of a real row.

// OmitsAdded reports whether the messages of changes lack the values of added columns.
func (e *Encoder) OmitsAdded() bool {
	return e.s.value == JSON || e.s.value == Debezium && !e.s.valueJSON.schemas
}

// FillAdded sets the added columns of a sample row to the values of older rows, and returns their names.
func FillAdded(sample *record.ChangeEvent) (names []string) {
	for i := range sample.Table.Columns {
		c := &sample.Table.Columns[i]
		if d, ok := filledDatum(c, connectorOf(sample.Table) == postgresql); ok {
			sample.After[i], names = d, append(names, c.Name)
		}
	}
	return names
}

// RenameAdded returns the names that the columns of FillAdded have in the value that transforms made of the sample.
func RenameAdded(value any, names []string) (renamed []string) {
	t, ok := value.(*traced)
	if !ok {
		return names
	}
	row := objectFrom(t.value)
	if row.envelope() {
		row = objectFrom(row.get("after"))
	}
	for i, name := range row.names {
		if own := t.column(row.schema(i)); own != nil {
			name = own.col.Name
		}
		if slices.Contains(names, name) {
			renamed = append(renamed, row.names[i])
		}
	}
	return renamed
}

// ReadAdded is the inverse of FillAdded: it gives the sample a table whose named columns have the sample's values for
// older rows. It skips arrays, whose JSON is no literal of their type; the source reloads such a table.
func ReadAdded(sample *record.ChangeEvent, names []string) {
	if len(names) == 0 {
		return
	}
	t := *sample.Table
	sample.Table, t.Columns = &t, slices.Clone(t.Columns)
	for i, d := range sample.After {
		if c := &t.Columns[i]; slices.Contains(names, c.Name) && c.Items == nil {
			c.Added = c.Added && d.Kind != record.KindNull
			setAdded(c, d)
		}
	}
}
