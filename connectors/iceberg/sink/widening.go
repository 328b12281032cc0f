package sink

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// Two kinds of columns show their type only by their values: a number without a precision, and a
// function's column that is whole at first. Iceberg can promote neither in place, so the sink writes
// the table again with a wider type, if that holds the stored values.

// mayGrow reports whether a column's type depends on the values of a source's column.
func (ch typeChooser) mayGrow(src *record.Table, c *record.Column, typ iceberg.Type) bool {
	if ch.choices.TypeOf(src, c) != "" {
		return false
	}
	if _, isDecimal := decimalIn(typ); isDecimal {
		return ch.analytics && tables.ExceedsDigits(c, decimalDigits)
	}
	hasFractions := c.Family == record.FamilyFloat || c.Family == record.FamilyDouble || c.Family == record.FamilyNumeric
	return hasFractions && (typ.Equals(iceberg.Int32Type{}) || typ.Equals(iceberg.Int64Type{}))
}

// widerFor returns the type that a growing column needs for a value, or nil.
func widerFor(typ iceberg.Type, c *record.Column, d record.Datum, r tables.Replacer) iceberg.Type {
	have, isDecimal := decimalIn(typ)
	if d.Kind == record.KindFloat32 || d.Kind == record.KindFloat64 {
		if f, _ := float(d); isDecimal || f == math.Trunc(f) && math.Abs(f) <= exactInFloat {
			return nil
		}
		return iceberg.Float64Type{}
	}
	scale := r.WiderScale(c, d, have.Scale(), numericScaleMax)
	if scale == have.Scale() {
		return nil
	}
	if whole, _ := tables.DigitsOf(c, d); whole+scale > decimalDigits {
		return nil
	}
	wide := decimal(decimalDigits, max(scale, numericScale))
	if elementOf(typ) != nil {
		return &iceberg.ListType{Element: wide}
	}
	return wide
}

// errWidened means that the sink has loaded a table again to widen it, which voids the batch's items.
var errWidened = errors.New("a column was widened")

// widenFor returns errWidened if it has tried to widen a column for a row.
func (t *task) widenFor(ctx context.Context, tgt *target, p *plan, row record.Row) error {
	for _, at := range p.growing {
		to := &p.columns[at]
		wide := widerFor(to.typ, &p.src.Columns[to.from], row[to.from], t.converter.replacer)
		if wide == nil || slices.Contains(to.refused, wide.String()) {
			continue
		}
		// The stored rows must be complete for the check, and the table is loaded again afterwards.
		isWidened := false
		err := t.with(ctx, tgt.name, func(tgt *target) (err error) {
			isWidened, err = tgt.widen(ctx, to.name, wide)
			return err
		})
		if err != nil {
			return tables.OfTable(tgt.name, err)
		}
		if !isWidened {
			name := [2]string{tgt.name, to.name}
			t.refusedTypes[name] = append(t.refusedTypes[name], wide.String())
		}
		return errWidened
	}
	return nil
}

// widen gives a column another type, unless that would change a stored value.
func (tgt *target) widen(ctx context.Context, column string, wide iceberg.Type) (isWidened bool, err error) {
	schema, at := tgt.Schema(), slices.Index(tgt.columnNames(), column)
	if at < 0 {
		return false, nil
	}
	c := &conversion{
		old: schema.Fields(), fields: slices.Clone(schema.Fields()), nextID: tgt.NextFieldID(), ownLists: true,
	}
	c.retype(&c.fields[at], wide)
	err = tgt.Scan(ctx, func(row []record.Datum) error {
		if _, err := float(row[at]); wide.Equals(iceberg.Float64Type{}) && !row[at].IsNull() && err != nil {
			c.lost = true
		}
		return c.convertRow(row, func([]record.Datum) error { return nil })
	})
	if err != nil || c.lost {
		return false, failure(err)
	}
	return true, tgt.rewrite(ctx, c.fields, schema.IdentifierFieldIDs, c.convertRow)
}
