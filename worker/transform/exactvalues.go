package transform

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/padding"
	"github.com/millrace/millrace/internal/format/value"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// A function with the option exact_values gets arrays as items, money as a decimal, and char(n) without
// its padding. The rest of the worker knows only the source's texts, and compares their bytes. So a
// value that comes back unchanged becomes the input's own field again, before anything else reads it.

// exactTablesMax bounds the cache of exactTables (I8).
const exactTablesMax = 2000

// exactColumns has the types of a table's arrays, money and padded texts, by name.
type exactColumns map[string]*value.Type

// exactTables caches the exactColumns of tables. The zero value is ready.
type exactTables struct {
	byTable map[*record.Table]exactColumns
	// last saves the look-up for consecutive rows of the table lastOf.
	last   exactColumns
	lastOf *record.Table
}

// of returns nil for a table that needs no conversion.
func (e *exactTables) of(t *record.Table) exactColumns {
	if t == e.lastOf {
		return e.last
	}
	columns, known := e.byTable[t]
	if !known {
		columns = findExactColumns(t)
		if e.byTable == nil || len(e.byTable) >= exactTablesMax {
			e.byTable = map[*record.Table]exactColumns{}
		}
		e.byTable[t] = columns
	}
	e.last, e.lastOf = columns, t
	return columns
}

func findExactColumns(t *record.Table) (columns exactColumns) {
	for i := range t.Columns {
		if c := &t.Columns[i]; isList(c) || isMoney(c) || c.Family != record.FamilyArray && padding.Has(c) {
			if columns == nil {
				columns = exactColumns{}
			}
			columns[c.Name] = value.TypeOf(value.SourceOf(t), c)
		}
	}
	return columns
}

// isList reports whether a function gets a column as items. The items of box[] are separated by
// semicolons and contain bare commas, so value.Items would cut them apart.
func isList(c *record.Column) bool { return c.Family == record.FamilyArray && c.Type != "box[]" }

// isMoney reports whether a column has PostgreSQL's type money, whose values messages have as text.
func isMoney(c *record.Column) bool { return c.Type == "money" && change.TypeOf(c) == change.Text }

// importMoney returns a number as a field of a column of money. As a decimal, it would give the
// column another type than the unchanged rows have.
func importMoney(f *change.Field) (*change.Field, error) {
	const scale = 2
	amount, err := value.Plain(value.Decimal).Parse(string(f.Value))
	if err != nil {
		return nil, fmt.Errorf("column %s is money: %w", f.Name, err)
	}
	rounded, _ := value.Round(amount, scale) // a decimal always rounds
	if isEqual, _ := (value.Source{}).Equal(amount, rounded); !isEqual {
		return nil, fmt.Errorf("column %s is money, which has %d fraction digits: round the value, or return it in a "+
			"new column", f.Name, scale)
	}
	return &change.Field{Name: f.Name, Type: change.Text, Value: []byte(rounded.String())}, nil
}

// arrayNamed returns the type of an array, or nil for any other column.
func (e exactColumns) arrayNamed(name string) *value.Type {
	if t := e[name]; t != nil && t.Kind == value.Array {
		return t
	}
	return nil
}

// exportRow returns a row as the function gets it. It does not change the given one.
func (e exactColumns) exportRow(row change.Row) change.Row {
	sent := slices.Clone(row)
	for i, f := range row {
		switch t := e[f.Name]; {
		case t == nil || f.Type != change.Text:
		case t.Kind == value.Array:
			// A text that is no array, such as a converter's placeholder, stays text.
			if encoded, err := encodeArray(t.Read(string(f.Value))); err == nil {
				sent[i] = &change.Field{Name: f.Name, Type: arrayType, Value: encoded}
			}
		case t.Kind == value.Decimal:
			sent[i] = &change.Field{Name: f.Name, Type: change.Decimal, Value: f.Value}
		case bytes.HasSuffix(f.Value, []byte(" ")):
			sent[i] = &change.Field{Name: f.Name, Type: change.Text, Value: padding.TrimText(f.Value)}
		}
	}
	return sent
}

// exportedRow is a row in both forms, with the same order of fields.
type exportedRow struct {
	columns     exactColumns
	given, sent change.Row
}

// exportValues converts the rows of the call's batch.
func (c *changeCall) exportValues() {
	for i := range c.pending {
		p := &c.pending[i]
		if p.sent < 0 {
			continue
		}
		columns := c.exactTables.of(p.Table)
		if columns == nil {
			continue
		}
		x := c.batch.Changes[p.sent]
		p.exported = &exportedRow{columns: columns, given: x.Row, sent: columns.exportRow(x.Row)}
		x.Row, x.Before = p.exported.sent, columns.exportRow(x.Before)
	}
}

// importValues converts the rows of a change's result in place.
func (c *changeCall) importValues(p pending, r *transformv1.ChangeResult) (err error) {
	for i := 0; p.exported != nil && i < len(r.Changes); i++ {
		row := r.Changes[i].Row
		for at, f := range row {
			if f.Type != arrayType && p.exported.columns[f.Name] == nil {
				continue
			}
			row[at], err = p.exported.importField(c.codec, f)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *exportedRow) importField(codec *change.Codec, f *change.Field) (*change.Field, error) {
	if sent := e.sent.Get(f.Name); sent != nil && sent.Type == f.Type && bytes.Equal(sent.Value, f.Value) {
		return e.given.Get(f.Name), nil
	}
	isArrayColumn := e.columns.arrayNamed(f.Name) != nil
	isNumber := f.Type == change.Decimal || f.Type == change.Integer || f.Type == change.Float
	switch {
	case isNumber && e.columns[f.Name].Kind == value.Decimal:
		return importMoney(f)
	case isArrayColumn && f.Type == change.JSON && string(f.Value) == "null": // a nil slice of Go
		return &change.Field{Name: f.Name}, nil
	case isArrayColumn && (f.Type == arrayType || f.Type == change.JSON && bytes.HasPrefix(f.Value, []byte("["))):
		return e.importArray(f, f.Name)
	case f.Type != arrayType:
		return f, nil
	}
	var list transformv1.Items
	if proto.Unmarshal(f.Value, &list) != nil || e.columns.arrayNamed(list.Column) == nil {
		return withArrayAsJSON(f), nil //nolint:nilerr // the value passes in its plain form
	}
	original, err := e.importArray(f, list.Column)
	if err != nil {
		return nil, err
	}
	return codec.Rename(original, f.Name), nil
}

// importArray returns items or a JSON array as a field of one of the input's arrays.
func (e *exportedRow) importArray(f *change.Field, column string) (*change.Field, error) {
	t := e.columns[column]
	array, err := readArray(t, f)
	if sent := e.sent.Get(column); err == nil && sent.GetType() == arrayType {
		// Languages spell floats and times in their own ways, and items do not tell an array's
		// bounds.
		if was, err := readArray(t, sent); err == nil && was.String() == array.String() {
			return e.given.Get(column), nil
		}
	}
	if err == nil {
		err = change.CheckArray(array)
	}
	if err != nil {
		return nil, fmt.Errorf("the list of column %s is no %s: %w; correct it, or return a new list in another "+
			"column, which becomes JSON", f.Name, t.Column.Type, err)
	}
	return &change.Field{Name: column, Type: change.Text, Value: []byte(array.String())}, nil
}
