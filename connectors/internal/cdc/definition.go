package cdc

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// MapColumns renames the columns in the indexes and foreign keys of a definition. It removes those with a column for
// which rename returns "". It does not modify the slices of d.
func MapColumns(d *connectors.TableDefinition, rename func(string) string) {
	mapped := func(names []string) (out []string) {
		for _, name := range names {
			out = append(out, rename(name))
		}
		return out
	}
	indexes, keys := d.Indexes, d.ForeignKeys
	d.Indexes, d.ForeignKeys = nil, nil
	for _, index := range indexes {
		if index.Columns = mapped(index.Columns); !slices.Contains(index.Columns, "") {
			d.Indexes = append(d.Indexes, index)
		}
	}
	for _, key := range keys {
		if key.Columns = mapped(key.Columns); !slices.Contains(key.Columns, "") {
			d.ForeignKeys = append(d.ForeignKeys, key)
		}
	}
}

// Restrict limits a definition to the columns of a table's records, in their order, and gives it
// the table's zone, and PostgreSQL's collations.
func Restrict(d *connectors.TableDefinition, t *record.Table) {
	declared, kept := map[string]connectors.ColumnDefinition{}, map[string]string{}
	for _, c := range d.Columns {
		declared[c.Name] = c
	}
	d.Zone = t.Zone
	d.Columns = make([]connectors.ColumnDefinition, len(t.Columns))
	for i := range t.Columns {
		from := &t.Columns[i]
		c := declared[from.Name]
		c.Name, c.Type, c.NotNull = from.Name, from.Type, !from.Nullable
		c.AutoIncrement = c.AutoIncrement || from.AutoIncrement
		if t.Dialect == record.DialectPostgres {
			c.Collation = from.Collation
		}
		d.Columns[i], kept[c.Name] = c, c.Name
	}
	MapColumns(d, func(name string) string { return kept[name] })
}

// ColumnIndex returns the index of a table's column, or -1.
func ColumnIndex(t *record.Table, name string) int {
	for i := range t.Columns {
		if t.Columns[i].Name == name {
			return i
		}
	}
	return -1
}
