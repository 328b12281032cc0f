package convert

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// appendAdded writes what rows got for the columns that were added to them, as
// "added":{"coupon":"NONE"}, or nothing where there are none. The log has no change of these rows,
// so a sink that adds the column to its table has no other way to know. Canal has no such member,
// and its readers pass over it.
func appendAdded(dst []byte, t *record.Table, o *canalOptions) []byte {
	n := 0
	for i := range t.Columns {
		c := &t.Columns[i]
		text, ok := c.FilledWith()
		if !ok && c.Filled == nil {
			continue
		}
		if n++; n == 1 {
			dst = append(dst, `"added":{`...)
		}
		dst = append(appendJSONString(comma(dst, n-1), c.Name), ':')
		switch {
		case c.Filled != nil:
			dst = appendCanalValue(dst, c, *c.Filled, o)
		case holdsBytes(c):
			dst = appendCanalValue(dst, c, record.Bytes([]byte(text)), o)
		default:
			dst = appendJSONString(dst, text)
		}
	}
	if n > 0 {
		dst = append(dst, `},`...)
	}
	return dst
}

// holdsBytes reports whether a column's values are bytes, and so is its default.
func holdsBytes(c *record.Column) bool {
	switch c.Family {
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob:
		return true
	default:
		return false
	}
}

// readAdded is the inverse of appendAdded.
func (d *Decoder) readAdded(t *record.Table, raw json.RawMessage) error {
	names, values, err := orderedStrings(raw)
	if err != nil {
		return fmt.Errorf("the field \"added\" of table %s.%s is invalid: %w", t.Database, t.Name, err)
	}
	for i, name := range names {
		at := slices.IndexFunc(t.Columns, func(c record.Column) bool { return c.Name == name })
		if at < 0 {
			continue
		}
		c := &t.Columns[at]
		c.Default, c.HasDefault, c.Added = values[i], true, true
		if v, err := d.datumOf(c, values[i]); err == nil { // true, which is 1 to MySQL
			if text, ok := textOf(c, v); ok {
				c.Default = text
			}
			if holdsBytes(c) {
				c.Default = string(v.B)
			}
		}
	}
	return nil
}

// withUntold returns the table with columns for values that mysqlType does not tell of, as
// functions add them to rows. Their types are guessed as those of plain JSON.
func (d *Decoder) withUntold(t *record.Table, key string, m *canalMessage) (*record.Table, error) {
	found := map[string]record.Column{}
	var told map[string]bool // columns by name, made for the first row that needs it
	for _, rows := range [][]map[string]json.RawMessage{m.Data, m.Old} {
		for _, row := range rows {
			n := 0
			for i := range t.Columns {
				if _, ok := row[t.Columns[i].Name]; ok {
					n++
				}
			}
			if n == len(row) {
				continue
			}
			if told == nil {
				told = make(map[string]bool, len(t.Columns))
				for i := range t.Columns {
					told[t.Columns[i].Name] = true
				}
			}
			for name, raw := range row {
				if told[name] {
					continue
				}
				var v any
				if err := unmarshalNumbers(raw, &v); err != nil {
					return nil, fmt.Errorf("column %s: %w", name, err)
				}
				c := guessed(v)
				if had, ok := found[name]; ok && !had.Untyped && (c.Untyped || had.Type == c.Type) {
					c = had
				} else if ok && !had.Untyped {
					c = guessed("") // text takes both
				}
				c.Name = name
				found[name] = c
			}
		}
	}
	if len(found) == 0 {
		return t, nil
	}
	own := *t
	own.Columns = slices.Clone(t.Columns)
	shape := []byte(key)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		c := found[name]
		own.Columns = append(own.Columns, c)
		shape = fmt.Appendf(shape, "\x00%s\x00%s\x00%s\x00%t", name, c.Type, c.Least, c.Untyped)
	}
	key = string(shape)
	if had := d.tables[key]; had != nil {
		return had, nil
	}
	d.keep(key, &own)
	return &own, nil
}
