// Package padding removes the blanks that fill values of char(n). PostgreSQL and Oracle ignore them
// in comparisons, but most targets do not. Sinks, plans and comparisons all ask this package which
// columns have such blanks.
package padding

import (
	"bytes"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Has reports whether a column's type is char(n), or an array of it.
func Has(c *record.Column) bool {
	name := strings.TrimPrefix(c.Type, "pg_catalog.")
	if end := strings.IndexAny(name, "(["); end >= 0 {
		name = name[:end]
	}
	return name == "character" || name == "char" || name == "bpchar"
}

// tablesMax bounds the cache of a Trimmer (I8).
const tablesMax = 1 << 14

// Trimmer removes the padding from rows. The zero value is ready. It serves one goroutine at a time.
type Trimmer struct {
	tables map[*record.Table]trimmedTable
}

// trimmedTable is a table whose defaults have no padding. Sinks fill older rows with them.
type trimmedTable struct {
	*record.Table
	// padded has the indexes of the padded columns.
	padded []int
}

// Trim changes the rows of change events in place. It never writes to a table or to a value's bytes.
func (t *Trimmer) Trim(records []record.Record) {
	for i := range records {
		c, ok := records[i].Value.(*record.ChangeEvent)
		if !ok || c.Table == nil {
			continue
		}
		table := t.tableOf(c.Table)
		c.Table = table.Table
		table.trimRow(c.Before)
		table.trimRow(c.After)
		if c.KeyOnly != nil {
			t.tableOf(c.KeyOnly.Table).trimRow(c.KeyOnly.Row)
		}
	}
}

func (t trimmedTable) trimRow(row record.Row) {
	for _, at := range t.padded {
		if at < len(row) && row[at].Kind == record.KindText {
			row[at].B = trimValue(&t.Columns[at], row[at].B)
		}
	}
}

// tableOf returns the same result for each row of a table, since sinks cache plans by its address.
func (t *Trimmer) tableOf(table *record.Table) trimmedTable {
	out, known := t.tables[table]
	if known {
		return out
	}
	out.Table = new(*table)
	out.Columns = slices.Clone(table.Columns)
	for i := range out.Columns {
		c := &out.Columns[i]
		if !Has(c) {
			continue
		}
		out.padded = append(out.padded, i)
		c.Default = string(trimValue(c, []byte(c.Default)))
		if c.Filled != nil && c.Filled.Kind == record.KindText {
			c.Filled = new(record.Text(trimValue(c, c.Filled.B)))
		}
	}
	if len(out.padded) == 0 {
		out.Table = table
	}
	if t.tables == nil || len(t.tables) >= tablesMax {
		t.tables = map[*record.Table]trimmedTable{}
	}
	t.tables[table] = out
	return out
}

func trimValue(c *record.Column, value []byte) []byte {
	if strings.HasSuffix(c.Type, "[]") {
		return TrimItems(value)
	}
	return TrimText(value)
}

// TrimText returns text without trailing blanks. The result is nil only if text is nil.
func TrimText(text []byte) []byte { return text[:len(bytes.TrimRight(text, " "))] }

// TrimItems returns an array whose items have no trailing blanks. The array is in PostgreSQL's
// notation or in JSON, both of which put such items in quotes.
func TrimItems(array []byte) []byte {
	if !bytes.Contains(array, []byte(` "`)) {
		return array
	}
	out, quoted := make([]byte, 0, len(array)), false
	for i := 0; i < len(array); i++ {
		switch {
		case array[i] == '\\' && i+1 < len(array):
			if i++; array[i] != ' ' { // a trimmed blank must leave no backslash behind
				out = append(out, '\\')
			}
		case array[i] == '"':
			if quoted {
				out = TrimText(out)
			}
			quoted = !quoted
		}
		out = append(out, array[i])
	}
	return out
}
