package sink

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// conversion leads from one schema of a table to the next. Columns keep their places, and new ones follow.
type conversion struct {
	old, fields []iceberg.NestedField
	key         []int // IDs
	// added has the values of the new columns.
	added  []record.Datum
	nextID int
	lost   bool
	// ownLists is true if the sink chooses the types of lists.
	ownLists bool
}

// Convert implements follow.Target. Iceberg can only widen a column, so a column of another type gets a new ID, and the
// sink writes all rows again.
func (t *task) Convert(ctx context.Context, name string, change follow.Conversion) (lost bool, err error) {
	err = t.with(ctx, name, func(tgt *target) error {
		schema := tgt.Schema()
		c := &conversion{
			old: schema.Fields(), fields: slices.Clone(schema.Fields()), key: slices.Clone(schema.IdentifierFieldIDs),
			nextID: tgt.NextFieldID(),
		}
		if tgt.isDesigned() { // its types stay, and the sink checks each value
			if change.Rekey && !change.Adopted {
				return tgt.checkKey(change.Table)
			}
			return nil
		}
		places := tables.Match(change.Table, tgt.columnNames())
		for _, i := range change.Columns {
			if places[i] >= 0 {
				t.types.retypeColumn(c, &c.fields[places[i]], change.Table, i)
			}
		}
		if change.Rekey {
			c.rekey(t, change.Table, places)
		}
		c.key = lake.Identifiers(c.fields, c.key)
		if iceberg.NewSchemaWithIdentifiers(0, c.key, c.fields...).Equals(schema) {
			return nil
		}
		if change.Lossless && tgt.HasRows() {
			discard := func([]record.Datum) error { return nil }
			err := tgt.Scan(ctx, func(row []record.Datum) error { return c.convertRow(row, discard) })
			sameKey := slices.EqualFunc(c.old, c.fields, func(a, b iceberg.NestedField) bool { return a.Required == b.Required })
			if lost = c.lost || !sameKey; lost || err != nil {
				return failure(err)
			}
		}
		err := tgt.rewrite(ctx, c.fields, c.key, c.convertRow)
		lost = c.lost
		return err
	})
	return lost, err
}

func (c *conversion) retype(f *iceberg.NestedField, want iceberg.Type) {
	_, chosen := f.Type.(iceberg.NestedType) // by a user
	if have := elementOf(f.Type); have != nil && c.ownLists {
		chosen = elementOf(want) != nil && have.Equals(elementOf(want))
	}
	if chosen || f.Type.Equals(want) || widens(f.Type, want) { // Ensure widens a column in place
		return
	}
	if element := elementOf(want); element != nil {
		want = &iceberg.ListType{ElementID: c.nextID, Element: element}
		c.nextID++
	}
	if at := slices.Index(c.key, f.ID); at >= 0 {
		c.key[at] = c.nextID
	}
	*f = iceberg.NestedField{ID: c.nextID, Name: f.Name, Type: want, Required: f.Required, Doc: f.Doc}
	c.nextID++
}

func (c *conversion) rekey(t *task, src *record.Table, places []int) {
	for i := range c.fields {
		c.fields[i].Required = false
	}
	c.key = nil
	for _, i := range src.Key {
		if from := &src.Columns[i]; places[i] < 0 {
			typ := t.types.typeOf(src, from, true)
			value, err := valueOf(from, typ, follow.Default(from))
			if err != nil {
				value = record.Null()
			}
			places[i], c.added = len(c.fields), append(c.added, value)
			c.fields = append(c.fields, iceberg.NestedField{ID: c.nextID, Name: from.Name, Type: typ})
			c.nextID++
		}
		c.fields[places[i]].Required, c.key = true, append(c.key, c.fields[places[i]].ID)
	}
	slices.Sort(c.key)
}

// convertRow writes null for a value that does not fit. It leaves out a row that would lack a required value.
func (c *conversion) convertRow(row []record.Datum, write lake.RowFunc) error {
	row = append(row, c.added...)
	for i, f := range c.fields {
		if i < len(c.old) && f.ID != c.old[i].ID && !row[i].IsNull() {
			text := record.Text(printValue(c.old[i].Type, row[i]))
			var err error
			if row[i], err = valueOf(&textColumn, f.Type, text); err != nil || !utf8.Valid(text.B) {
				row[i], c.lost = record.Null(), true
			}
		}
		if f.Required && row[i].IsNull() {
			c.lost = true
			return nil
		}
	}
	return write(row)
}
