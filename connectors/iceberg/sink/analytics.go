package sink

import (
	"encoding/json"
	"fmt"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// numericScale is the scale of a number without a precision. Engines add the scales of two factors,
// so it leaves 20 whole digits in their product.
const numericScale = 9

// typeChooser chooses the Iceberg types of a source's columns.
type typeChooser struct {
	choices   *tables.Choices
	analytics bool
}

// typeOf returns the type of a new column. A key has the same type for all purposes.
func (ch typeChooser) typeOf(src *record.Table, c *record.Column, inKey bool) iceberg.Type {
	if typ := parseChoice(ch.choices.TypeOf(src, c)); typ != nil {
		return typ
	}
	if ch.analytics && !inKey {
		return analyticTypeOf(c)
	}
	return typeOf(c)
}

// analyticTypeOf returns a list without the ID of its element.
func analyticTypeOf(c *record.Column) iceberg.Type {
	switch item := tables.ArrayItem(c); {
	case item != nil:
		return &iceberg.ListType{Element: analyticTypeOf(item)}
	case c.Family == record.FamilyNumeric:
		return decimal(decimalDigits, numericScale)
	case c.Family == record.FamilyDecimal && c.Length > 9 && c.Length < decimalDigits:
		return decimal(decimalDigits, c.Scale) // DuckDB multiplies shorter ones within 18 digits
	}
	return typeOf(c)
}

// elementOf returns the type of a list's elements. It returns nil for other types, and for a list
// of nested values.
func elementOf(typ iceberg.Type) iceberg.Type {
	if list, ok := typ.(*iceberg.ListType); ok {
		if _, nested := list.Element.(iceberg.NestedType); !nested {
			return list.Element
		}
	}
	return nil
}

// numericScaleOf returns the scale to which the values of c are rounded in a column, or -1.
func (ch typeChooser) numericScaleOf(c *record.Column, typ iceberg.Type, inKey bool) int {
	if element := elementOf(typ); element != nil {
		typ = element
	}
	if d, ok := typ.(iceberg.DecimalType); ok && ch.analytics && !inKey && tables.IsNumeric(c) {
		return d.Scale()
	}
	return -1
}

// queryLosses returns a plan's remarks on queries of a column that gets the type typ.
func (ch typeChooser) queryLosses(c *record.Column, typ iceberg.Type, inKey bool) (losses []string) {
	if scale := ch.numericScaleOf(c, typ, inKey); scale >= 0 {
		losses = append(losses, tables.NumericLoss(scale))
	}
	switch loss := tables.TextLoss(c); {
	case elementOf(typ) != nil && elementOf(typ).Equals(iceberg.StringType{}):
		losses = append(losses, "inner arrays become JSON text")
	case elementOf(typ) != nil:
		losses = append(losses, "several dimensions are an error unless types makes the column string")
	case loss == "" || !typ.Equals(iceberg.StringType{}):
	case !ch.analytics && !inKey && !analyticTypeOf(c).Equals(typ):
		losses = append(losses, loss+tables.UseAnalytics)
	default:
		losses = append(losses, loss)
	}
	return losses
}

// printList returns a stored list as a JSON array of texts.
func printList(element iceberg.Type, d record.Datum) []byte {
	items := []*string{}
	for _, item := range new(lake.Nested(d.B)).Elements() {
		switch _, binary := element.(iceberg.BinaryType); {
		case item.IsNull():
			items = append(items, nil)
		case binary:
			items = append(items, new(fmt.Sprintf(`\x%x`, item.B)))
		default:
			items = append(items, new(string(printValue(element, item))))
		}
	}
	text, _ := json.Marshal(items) // it has only text
	return text
}
