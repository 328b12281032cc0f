// Package padding removes the blanks that fill values of char(n). PostgreSQL and Oracle ignore them
// in comparisons, but most targets do not. Sinks, plans and comparisons all ask this package which
// columns have such blanks.
package padding

import (
	"bytes"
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
const tablesMax = 1000

// Trimmer removes the padding from rows. The zero value is ready. It serves one goroutine at a time.
type Trimmer struct {
	// padded has the indexes of each table's padded columns.
	padded map[*record.Table][]int
}

// Trim changes the rows of change events in place. It never writes to the bytes of a value.
func (t *Trimmer) Trim(records []record.Record) {
	for i := range records {
		c, ok := records[i].Value.(*record.ChangeEvent)
		if !ok || c.Table == nil {
			continue
		}
		t.trimRows(c.Table, c.Before, c.After)
		if c.KeyOnly != nil {
			t.trimRows(c.KeyOnly.Table, c.KeyOnly.Row)
		}
	}
}

func (t *Trimmer) trimRows(table *record.Table, rows ...record.Row) {
	for _, at := range t.columnsOf(table) {
		for _, row := range rows {
			switch {
			case at >= len(row) || row[at].Kind != record.KindText:
			case strings.HasSuffix(table.Columns[at].Type, "[]"):
				row[at].B = TrimItems(row[at].B)
			default:
				row[at].B = TrimText(row[at].B)
			}
		}
	}
}

func (t *Trimmer) columnsOf(table *record.Table) []int {
	indexes, known := t.padded[table]
	if known {
		return indexes
	}
	for i := range table.Columns {
		if Has(&table.Columns[i]) {
			indexes = append(indexes, i)
		}
	}
	if t.padded == nil || len(t.padded) >= tablesMax {
		t.padded = map[*record.Table][]int{}
	}
	t.padded[table] = indexes
	return indexes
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
