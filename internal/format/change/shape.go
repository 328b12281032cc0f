package change

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// columnsMax bounds the column names that are remembered for a table.
const columnsMax = 5000

// output derives the shape of the results of one input table.
type output struct {
	// columns has the input's columns, and the new or wider ones that results have needed.
	columns map[string]*record.Column
	// dropped has the input's columns that the last result with them has left out.
	dropped map[string]bool
	// table is the shape of the last insert or update, made of used. Encoders cache by its address.
	table *record.Table
	used  []*record.Column
}

func (c *Codec) outputOf(input *record.Table) *output {
	if o := c.outputs[input]; o != nil && len(o.columns) < columnsMax {
		return o
	}
	o := &output{columns: map[string]*record.Column{}, dropped: map[string]bool{}}
	for i := range input.Columns {
		o.columns[input.Columns[i].Name] = &input.Columns[i]
	}
	if len(c.outputs) >= tablesMax {
		clear(c.outputs)
	}
	c.outputs[input] = o
	return o
}

// convert returns a result's table and values. The columns that the source has not logged come last, as absent.
func (o *output) convert(from *Change, r *Result) (*record.Table, record.Row, error) {
	columns, row := make([]*record.Column, len(r.Row)), make(record.Row, len(r.Row))
	for i, f := range r.Row {
		var err error
		if columns[i], row[i], err = o.fit(f, from.Row); err != nil {
			return nil, nil, err
		}
	}
	same := o.table != nil && o.table.Name == r.Table && len(o.table.Key) == len(r.Key) &&
		!slices.ContainsFunc(o.table.Key, func(at int) bool { return !slices.Contains(r.Key, o.table.Columns[at].Name) })
	if r.Op == Delete {
		if whole, ok := o.spread(columns, row); ok && same {
			return o.table, whole, nil
		}
		return newTable(from.Table, r, columns), row, nil
	}
	if len(from.Row) < len(from.Table.Columns) {
		for i := range from.Table.Columns {
			name := from.Table.Columns[i].Name
			if !o.dropped[name] && from.Row.Get(name) == nil && r.Row.Get(name) == nil {
				columns, row = append(columns, o.columns[name]), append(row, record.Datum{})
			}
		}
	}
	if !same || !slices.Equal(columns, o.used) {
		o.table, o.used = newTable(from.Table, r, columns), columns
		for _, f := range from.Row {
			o.dropped[f.Name] = r.Row.Get(f.Name) == nil
		}
	}
	return o.table, row, nil
}

// spread returns a delete's values as a row of the last shape, if that has their columns.
func (o *output) spread(columns []*record.Column, values record.Row) (record.Row, bool) {
	row := make(record.Row, len(o.used))
	for i, c := range columns {
		at := slices.Index(o.used, c)
		if at < 0 {
			return nil, false
		}
		row[at] = values[i]
	}
	return row, true
}

// fit returns a field's column and value. It replaces a column that cannot hold the value.
func (o *output) fit(f *Field, input Row) (*record.Column, record.Datum, error) {
	if c := o.columns[f.Name]; c != nil {
		d, ok := datumOf(c, f)
		if ok && c.Added && !bytes.Equal(f.Value, input.Get(f.Name).GetValue()) {
			c = new(*c) // a sink must not fill older rows with a default that the function would change
			c.Added, c.HasDefault, o.columns[f.Name] = false, false, c
		}
		if ok && (f.Type == Null || !hasSyntax(c) || bytes.Equal(f.Value, input.Get(f.Name).GetValue())) {
			return c, d, nil
		}
	}
	for _, declaration := range widestTypes[f.Type] {
		c := Column(f.Name, declaration)
		c.Untyped = f.Type == Null
		if d, ok := datumOf(&c, f); ok {
			o.columns[f.Name] = &c
			return &c, d, nil
		}
	}
	return nil, record.Datum{}, fmt.Errorf("the value of column %s is not a valid %v", f.Name, f.Type)
}

func newTable(input *record.Table, r *Result, columns []*record.Column) *record.Table {
	t := &record.Table{Database: input.Database, Catalog: input.Catalog, Name: r.Table, Envelope: input.Envelope}
	for _, c := range columns {
		t.Columns = append(t.Columns, *c)
	}
	// Tombstones do not tell the order of key columns, and must get the same key as rows.
	for _, name := range slices.Sorted(slices.Values(r.Key)) {
		t.Key = append(t.Key, slices.IndexFunc(columns, func(c *record.Column) bool { return c.Name == name }))
	}
	return t
}
