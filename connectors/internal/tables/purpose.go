package tables

import (
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// Purpose is the key that chooses the types of a copy by its use.
const Purpose = "table.purpose"

// PurposeKey declares the config key Purpose. effect describes the value analytics for one sink.
func PurposeKey(effect string) configdef.Key {
	return configdef.Key{
		Name: Purpose, Type: configdef.String, NoDefault: true, OneOf: []string{connectors.PurposeAnalytics},
		Importance: configdef.Medium, Group: "Schema", Rows: configdef.RowsChange,
		Doc: "Use of the copies, which chooses their types. analytics: " + effect,
	}
}

// ForAnalytics reports whether a config with the key Purpose asks for analytics.
func ForAnalytics(v configdef.Values) bool {
	return v.IsSet(Purpose) && v.String(Purpose) == connectors.PurposeAnalytics
}

var textItem = record.Column{Type: "text", Family: record.FamilyText}

// ArrayItem returns the column that describes the items of an array, or nil if c is no array. Items
// other than numbers, booleans, dates, timestamps and UUIDs count as text.
func ArrayItem(c *record.Column) *record.Column {
	if c.Family != record.FamilyArray || c.Items == nil || strings.TrimPrefix(c.Items.Type, "pg_catalog.") == "box" {
		return nil // semicolons separate boxes
	}
	switch c.Items.Family {
	case record.FamilySmallInt, record.FamilyInt, record.FamilyBigInt, record.FamilyFloat, record.FamilyDouble,
		record.FamilyDecimal, record.FamilyNumeric, record.FamilyBoolean, record.FamilyUUID,
		record.FamilyDate, record.FamilyDateTime, record.FamilyInstant:
		if c.Items.Type != "money" && c.Items.Type != "oid" {
			return c.Items
		}
	default:
	}
	return &textItem
}

// ExceedsDigits reports whether a column's numbers, or those of its arrays, may have more digits.
func ExceedsDigits(c *record.Column, digits int) bool {
	if item := ArrayItem(c); item != nil {
		c = item
	}
	return c.Family == record.FamilyNumeric || c.Family == record.FamilyDecimal && c.Length > digits
}

// IsNumeric reports whether a column holds numbers without a precision, or arrays of them.
func IsNumeric(c *record.Column) bool {
	item := ArrayItem(c)
	return c.Family == record.FamilyNumeric || item != nil && item.Family == record.FamilyNumeric
}
