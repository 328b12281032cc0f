package convert

import (
	"encoding/json"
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

// NullAdded returns the JSON of a sample row or envelope with null in the named fields, or nil for other values.
func NullAdded(value []byte, names []string) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) != nil || fields == nil {
		return nil
	}
	if fields["op"] != nil && fields["after"] != nil {
		if fields["after"] = NullAdded(fields["after"], names); fields["after"] == nil {
			return nil
		}
	} else {
		for _, name := range names {
			fields[name] = json.RawMessage("null")
		}
	}
	nulled, _ := json.Marshal(fields) // all fields are valid JSON
	return nulled
}

// LostValues returns the columns that have a value in a sample, and none in the result of its NullAdded form. These
// are the added columns under the names that a sink's transforms have given them.
func LostValues(sample, nulled *record.ChangeEvent) (names []string) {
	for i, d := range sample.After {
		name := sample.Table.Columns[i].Name
		at := slices.IndexFunc(nulled.Table.Columns, func(c record.Column) bool { return c.Name == name })
		if !d.IsNull() && at >= 0 && at < len(nulled.After) && nulled.After[at].IsNull() {
			names = append(names, name)
		}
	}
	return names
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
