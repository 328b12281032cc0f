package sqlsink

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// MySQL limits the size of a key and of a row. The functions here choose types that fit.

const innoDBKeyBytes = 3072

// boundKey shares the room in MySQL's index among the key's long columns.
func boundKey(src *record.Table) {
	var unbounded []*record.Column
	for _, at := range src.Key {
		c := &src.Columns[at]
		inKey, _ := mysqlDialect{}.typeOf(c, true) // creating the table reports an unknown type
		if plain, _ := (mysqlDialect{}).typeOf(c, false); inKey != plain {
			c.Type, unbounded = tables.ParseType(inKey).Base+"(1)", append(unbounded, c)
		}
	}
	room := max((indexBytes-keyBytes(src))/max(len(unbounded), 1), indexBytes/max(len(src.Key), 1))
	for _, c := range unbounded {
		base := tables.ParseType(c.Type).Base
		c.Type = fmt.Sprintf("%s(%d)", base, room/characterBytes[base])
	}
	texts := keyTexts(src)
	if keyBytes(src)+8*(len(src.Key)-texts) <= innoDBKeyBytes {
		return
	}
	for _, at := range src.Key {
		typ, _ := mysqlDialect{}.typeOf(&src.Columns[at], true)
		if tight := (mysqlDialect{}).tight(typ, true, texts); tight != typ {
			src.Columns[at].Type = tight
		}
	}
}

// characterBytes is the largest size of a character in MySQL's types with a length.
var characterBytes = map[string]int{"char": 4, "varchar": 4, "binary": 1, "varbinary": 1}

// keyBytes returns the room that the texts of a key need in MySQL's index.
func keyBytes(src *record.Table) (n int) {
	for _, at := range src.Key {
		text, _ := mysqlDialect{}.typeOf(&src.Columns[at], true)
		typ := tables.ParseType(text)
		n += typ.N * characterBytes[typ.Base]
	}
	return n
}

// keyTexts counts the texts in a key.
func keyTexts(src *record.Table) (texts int) {
	for _, at := range src.Key {
		typ, _ := mysqlDialect{}.typeOf(&src.Columns[at], true)
		if characterBytes[tables.ParseType(typ).Base] > 0 {
			texts++
		}
	}
	return texts
}

// withLongTexts gives the texts outside the key types that MySQL can store outside the row.
func withLongTexts(src *record.Table) *record.Table {
	out := *src
	out.Columns = slices.Clone(src.Columns)
	for i := range out.Columns {
		text, _ := mysqlDialect{}.typeOf(&out.Columns[i], false)
		if fillsRow(text) && !slices.Contains(src.Key, i) {
			out.Columns[i].Type = "text"
		}
	}
	return &out
}

// fillsRow reports whether MySQL's text holds the values of a type, and needs less room in the row.
func fillsRow(text string) bool {
	typ := tables.ParseType(text)
	return characterBytes[typ.Base] == 4 && typ.N > 10
}
