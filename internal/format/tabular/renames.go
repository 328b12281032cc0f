package tabular

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// lackingMax bounds the names that one event lists for its new columns (I8).
const lackingMax = 4000

// newFields has, for each column that a table has got since its last description, the columns that no
// record has had together with it. Records announce no rename: one field is missing, and another is
// new. The contract of a step decides whether that matters.
type newFields map[string][]string

// observe takes each change with the versions of its table: as last described, before the change,
// and after it. The first two are nil for a new table.
func (f newFields) observe(ch *change, described, before, after *table) {
	for i := 0; i < len(ch.fields) && len(f) > 0; i++ {
		if lacking := f[ch.fields[i].name]; len(lacking) > 0 {
			f[ch.fields[i].name] = slices.DeleteFunc(lacking, func(name string) bool { return find(ch.fields, name) != nil })
		}
	}
	if before == after {
		return
	}
	// The first documents define the table, so their optional fields replace nothing.
	isDefining := described == nil && slices.ContainsFunc(ch.fields, func(v value) bool { return v.json != nil })
	for _, field := range ch.fields {
		if before.has(field.name) || !after.isOffered(field.name) {
			continue
		}
		for _, c := range after.Columns {
			wasExpected := before.has(c.Name) && !isDefining || stemOf(c.Name) == stemOf(field.name)
			isExtracted := after.slots[c.Name].declared != nil && after.slots[c.Name].declared.from != ""
			if !wasExpected || isExtracted || find(ch.fields, c.Name) != nil || !after.isOffered(c.Name) {
				continue
			}
			f[field.name] = append(f[field.name], c.Name)
			if !described.has(c.Name) { // a step may know only the later name
				f[c.Name] = append(f[c.Name], field.name)
			}
		}
	}
}

// has reports whether a table, which may be nil, has a column.
func (t *table) has(name string) bool { return t != nil && t.indexOf(name) >= 0 }

// isOffered reports whether steps get a column that is not part of the key.
func (t *table) isOffered(name string) bool {
	return t.has(name) && t.slots[name].at >= 0 && !slices.Contains(t.Key, name)
}

// stemOf returns a name's letters and digits in lower case.
func stemOf(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// takeHeaders returns the headers of a table's description, and forgets the new columns.
func (f newFields) takeHeaders(t *table) []record.Header {
	defer clear(f)
	columns, count := map[string][]string{}, 0
	for name, lacking := range f {
		if count += len(lacking); len(lacking) > 0 {
			columns[name] = lacking
		}
	}
	if count == 0 {
		return nil
	}
	for name := range columns {
		if count > lackingMax {
			columns[name] = []string{tableevent.AnyColumn}
		}
	}
	text, _ := json.Marshal(tableevent.Former{ // it has only JSON's types
		Schema: t.Schema, Name: t.Name, Topic: t.topic, Columns: columns, Guessed: true,
	})
	return []record.Header{{Key: tableevent.FormerHeader, Value: text}}
}

// newFieldsByTable has them by schema.name.
type newFieldsByTable map[string]newFields

func (all newFieldsByTable) of(id string) newFields {
	if all[id] == nil {
		all[id] = newFields{}
	}
	return all[id]
}
