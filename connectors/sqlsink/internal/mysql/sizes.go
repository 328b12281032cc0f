package mysql

import (
	"fmt"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// MySQL limits the size of a key and of a row. The functions here choose types that fit.

const innoDBKeyBytes = 3072

// Adapt shares the room in MySQL's index among the key's long columns.
func (dialect) Adapt(src *record.Table, _ string, _ bool) {
	var unbounded []*record.Column
	for _, at := range src.Key {
		c := &src.Columns[at]
		inKey, _ := dialect{}.TypeOf(c, true) // creating the table reports an unknown type
		if plain, _ := (dialect{}).TypeOf(c, false); inKey != plain {
			c.Type, unbounded = tables.ParseType(inKey).Base+"(1)", append(unbounded, c)
		}
	}
	room := max((indexBytes-keyBytes(src))/max(len(unbounded), 1), indexBytes/max(len(src.Key), 1))
	for _, c := range unbounded {
		base := tables.ParseType(c.Type).Base
		c.Type = fmt.Sprintf("%s(%d)", base, room/characterBytes[base])
	}
	if keyBytes(src)+8*(len(src.Key)-keyTexts(src)) <= innoDBKeyBytes {
		return
	}
	for _, at := range src.Key {
		typ, _ := dialect{}.TypeOf(&src.Columns[at], true)
		if tight := (dialect{}).Tight(typ, src); tight != typ {
			src.Columns[at].Type = tight
		}
	}
}

// characterBytes is the largest size of a character in MySQL's types with a length.
var characterBytes = map[string]int{"char": 4, "varchar": 4, "binary": 1, "varbinary": 1}

// keyBytes returns the room that the texts of a key need in MySQL's index.
func keyBytes(src *record.Table) (n int) {
	for _, at := range src.Key {
		text, _ := dialect{}.TypeOf(&src.Columns[at], true)
		typ := tables.ParseType(text)
		n += typ.N * characterBytes[typ.Base]
	}
	return n
}

// keyTexts counts the texts in a key.
func keyTexts(src *record.Table) (texts int) {
	for _, at := range src.Key {
		typ, _ := dialect{}.TypeOf(&src.Columns[at], true)
		if characterBytes[tables.ParseType(typ).Base] > 0 {
			texts++
		}
	}
	return texts
}

func (dialect) OutOfRow(text string) string {
	if typ := tables.ParseType(text); characterBytes[typ.Base] == 4 && typ.N > 10 {
		return "text"
	}
	return text
}
