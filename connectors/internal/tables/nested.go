package tables

import "github.com/millrace/millrace/connectors/record"

// Base64Items reports whether a column holds JSON whose items are bytes, written as Base64.
func Base64Items(c *record.Column) bool {
	return c.Family == record.FamilyJSON && c.Items != nil && c.Items.Family == record.FamilyBlob
}
