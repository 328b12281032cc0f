package sink

import (
	"encoding/json"
	"fmt"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// numericScale is the scale of a number without a precision. Engines add the scales of two factors,
// so it leaves 20 whole digits in their product.
const numericScale = 9

// numericScaleMax is the scale to which such a column can grow. It holds PostgreSQL's usual quotients.
const numericScaleMax = 20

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
	case tables.ExceedsDigits(c, decimalDigits):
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

// decimalIn returns the type of a decimal, or of a list's decimals.
func decimalIn(typ iceberg.Type) (iceberg.DecimalType, bool) {
	if element := elementOf(typ); element != nil {
		typ = element
	}
	d, isDecimal := typ.(iceberg.DecimalType)
	return d, isDecimal
}

// limitsOf describes the values that a planned column holds. If it grows, these are all that one of
// its types holds.
func limitsOf(typ iceberg.Type, grows bool) connectors.Limits {
	switch typ := typ.(type) {
	case iceberg.DecimalType:
		l := connectors.Limits{Finite: true, Digits: typ.Precision(), Scale: typ.Scale()}
		if grows && l.Scale < numericScaleMax {
			l.Digits, l.Scale = l.Digits+numericScaleMax-l.Scale, numericScaleMax
		}
		return l
	case iceberg.DateType:
		l := tables.MicrosLimits
		l.DateOnly = true
		return l
	case iceberg.TimestampType, iceberg.TimestampTzType:
		return tables.MicrosLimits
	}
	return connectors.Limits{}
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
