package change

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/padding"
	"github.com/millrace/millrace/internal/format/value"
)

// columnsMax bounds the column names that are remembered for a table.
const columnsMax = 5000

// output derives the shape of the results of one input table.
type output struct {
	// columns has the input's columns, and the new or wider ones that results have needed.
	columns map[string]*record.Column
	// padded has the columns of char(n) that wider ones have replaced. It may be nil.
	padded map[string]*record.Column
	// dropped has the input's columns that the last result with them has left out.
	dropped map[string]bool
	// formerNames has the input's name of each column that a result has renamed.
	formerNames map[string]string
	// declared has the last type that a mapping has declared for each column. It may be nil.
	declared map[string]*value.Type
	// table is the shape of the last insert or update, made of used. Encoders cache by its address.
	table *record.Table
	used  []*record.Column
	// widened is set when columns has more than the input's own.
	widened bool
	// scratch is the memory of the current result's columns.
	scratch []*record.Column
}

func (c *Codec) outputOf(input *record.Table) *output {
	if o := c.outputs[input]; o != nil && len(o.columns) < columnsMax {
		return o
	}
	o := &output{columns: map[string]*record.Column{}, dropped: map[string]bool{}, formerNames: map[string]string{}}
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
// row has room for the result's fields. notes says which of them are renamed or declared.
func (o *output) convert(from *Change, r *Result, row record.Row, notes *memory) (*record.Table, record.Row, error) {
	o.scratch = slices.Grow(o.scratch[:0], len(r.Row))
	columns, next := o.scratch[:len(r.Row)], 0
	for i, f := range r.Row {
		if at := o.unchanged(from, next, f); at >= 0 && !r.Sample { // the invented values of a sample need conversion
			columns[i], row[i], next = &from.Table.Columns[at], from.values[at], at+1
			continue
		}
		given := notes.renamed[f]
		if given != nil {
			o.rename(from.Table, given.Name, f.Name)
		} else {
			given = from.Row.Get(f.Name)
		}
		var err error
		columns[i], row[i], err = o.fit(f, given, notes.declared[f])
		if err != nil {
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
		o.table, o.used = newTable(from.Table, r, columns), slices.Clone(columns)
		for _, f := range from.Row {
			o.dropped[f.Name] = r.Row.Get(f.Name) == nil
		}
	}
	return o.table, row, nil
}

// unchanged returns the index of the input's field, from start on, that has a result's value and
// column. Otherwise it returns -1.
func (o *output) unchanged(from *Change, start int, f *Field) int {
	if len(from.values) != len(from.Row) || from.format != canal {
		return -1
	}
	for at := start; at < len(from.Row); at++ {
		if given := from.Row[at]; given.Name == f.Name {
			c := &from.Table.Columns[at]
			if !sameValue(given, f) || c.Untyped || o.widened && o.columns[f.Name] != c {
				return -1
			}
			return at
		}
	}
	return -1
}

// rename gives a column of the results the type of one of the input's columns.
func (o *output) rename(input *record.Table, from, to string) {
	if o.formerNames[to] == from {
		return
	}
	if at := slices.IndexFunc(input.Columns, func(c record.Column) bool { return c.Name == from }); at >= 0 {
		c := input.Columns[at]
		c.Name, c.Nullable = to, true
		o.columns[to], o.formerNames[to], o.widened = &c, from, true
	}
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

// amountText matches the numbers that PostgreSQL's money holds.
var amountText = regexp.MustCompile(`^-?\d{1,16}(\.\d{1,2})?$`)

// fit returns a field's column and value. It replaces a column that cannot hold the value. given is
// the column's field in the input, and declared the type of all its values. Both may be nil.
func (o *output) fit(f, given *Field, declared *value.Type) (*record.Column, record.Datum, error) {
	if declared != nil && o.declared[f.Name] != declared {
		o.declare(f.Name, declared)
	}
	// Sinks trim by the type, so a padded value must have the same type before and after a longer one.
	if c := o.padded[f.Name]; c != nil && bytes.HasSuffix(f.Value, []byte(" ")) {
		if d, ok := datumOf(c, f); ok {
			return c, d, nil
		}
	}
	if c := o.columns[f.Name]; c != nil {
		d, ok := datumOf(c, f)
		if ok && c.Added && !bytes.Equal(f.Value, given.GetValue()) {
			c = new(*c) // a sink must not fill older rows with a default that the function would change
			c.Added, c.HasDefault, o.columns[f.Name], o.widened = false, false, c, true
		}
		isComputedAsType := declared != nil && declared.Kind != value.Text
		isValid := f.Type == Null || !hasSyntax(c) || bytes.Equal(f.Value, given.GetValue()) ||
			holdsArray(c, f.Value) || c.Type == "money" && amountText.Match(f.Value)
		if ok && (isValid || isComputedAsType) {
			return c, d, nil
		}
		o.notePadded(*c)
	}
	declarations := widestTypes[f.Type]
	if declared != nil && declared.Kind == value.Decimal {
		declarations = append([]string{declared.Declare(f.Name).Type}, declarations...)
	}
	for _, declaration := range declarations {
		c := Column(f.Name, declaration)
		c.Untyped = f.Type == Null
		if former := o.columns[f.Name]; former != nil && f.Type == Text {
			c.Collation = former.Collation
		}
		if d, ok := datumOf(&c, f); ok {
			o.columns[f.Name], o.widened = &c, true
			return &c, d, nil
		}
	}
	return nil, record.Datum{}, fmt.Errorf("the value of column %s is not a valid %v", f.Name, f.Type)
}

// declare gives a column a computed type. A column of the input keeps its own type while the values
// fit, unless they are of another kind or have a longer fraction.
func (o *output) declare(name string, t *value.Type) {
	if o.declared == nil {
		o.declared = map[string]*value.Type{}
	}
	o.declared[name] = t
	if c := o.columns[name]; c != nil && !c.Untyped && Holds(c, t) {
		return
	}
	o.columns[name], o.widened = new(t.Declare(name)), true
}

// Holds reports whether a column that a step computes anew keeps its type for values of t.
func Holds(c *record.Column, t *value.Type) bool {
	own := value.TypeOf(value.Source{}, c)
	switch {
	case t.Kind == value.Integer:
		return own.Kind.IsNumber()
	case own.Kind != t.Kind, t.IsSingle && !own.IsSingle:
		return false
	case t.Kind == value.Decimal:
		return c.Family == record.FamilyNumeric || c.Family == record.FamilyDecimal && t.Digits > 0 && own.Scale >= t.Scale
	}
	return true
}

func (o *output) notePadded(c record.Column) {
	if !padding.Has(&c) || c.Family == record.FamilyArray {
		return
	}
	if o.padded == nil {
		o.padded = map[string]*record.Column{}
	}
	c.Added, c.HasDefault = false, false
	o.padded[c.Name] = &c
}

func newTable(input *record.Table, r *Result, columns []*record.Column) *record.Table {
	t := &record.Table{Database: input.Database, Catalog: input.Catalog, Name: r.Table, Envelope: input.Envelope}
	t.Dialect, t.Zone = input.Dialect, input.Zone
	for _, c := range columns {
		t.Columns = append(t.Columns, *c)
	}
	// Tombstones do not tell the order of key columns, and must get the same key as rows.
	for _, name := range slices.Sorted(slices.Values(r.Key)) {
		t.Key = append(t.Key, slices.IndexFunc(columns, func(c *record.Column) bool { return c.Name == name }))
	}
	return t
}
