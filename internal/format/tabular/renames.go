package tabular

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// lackingMax bounds the names that one event lists for its new columns (I8).
const lackingMax = 4000

// newFields notes how a table has got its columns. Records announce no rename: one field is missing, and
// another is new. The contract of a step decides whether that matters.
type newFields struct {
	// lacking maps each column added since the last description to the columns never seen in its records.
	lacking map[string][]string
	// optional has the columns that a JSON record without new fields has lacked since the task's start.
	optional map[string]bool
}

// observe takes each change with the versions of its table: as last described, before the change,
// and after it. The first two are nil for a new table.
func (f *newFields) observe(ch *change, described, before, after *table) {
	isPresent := func(name string) bool { return find(ch.fields, name) != nil }
	for i := 0; i < len(ch.fields) && len(f.lacking) > 0; i++ {
		if name := ch.fields[i].name; len(f.lacking[name]) > 0 {
			f.lacking[name] = slices.DeleteFunc(f.lacking[name], isPresent)
		}
	}
	isJSON := slices.ContainsFunc(ch.fields, func(v value) bool { return v.json != nil })
	isDefining := isJSON && described == nil // the optional fields of the first documents replace nothing
	if isJSON && !ch.tombstone && (before == after || isDefining) {
		f.noteOptional(ch.fields, after)
	}
	if before == after {
		return
	}
	for _, field := range ch.fields {
		if before.has(field.name) || !after.isOffered(field.name) {
			continue
		}
		for _, c := range after.Columns {
			wasExpected := before.has(c.Name) && !isDefining || stemOf(c.Name) == stemOf(field.name)
			isExtracted := after.slots[c.Name].declared != nil && after.slots[c.Name].declared.from != ""
			if !wasExpected || isExtracted || isPresent(c.Name) || !after.isOffered(c.Name) {
				continue
			}
			f.lacking[field.name] = append(f.lacking[field.name], c.Name)
			if !described.has(c.Name) { // a step may know only the later name
				f.lacking[c.Name] = append(f.lacking[c.Name], field.name)
			}
		}
	}
}

func (f *newFields) noteOptional(fields []value, t *table) {
	unexplained := len(t.Columns) - len(f.optional)
	for i := range fields {
		if !f.optional[fields[i].name] {
			unexplained--
		}
	}
	for i := 0; i < len(t.Columns) && unexplained > 0; i++ {
		if name := t.Columns[i].Name; find(fields, name) == nil {
			f.optional[name] = true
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
func (f *newFields) takeHeaders(t *table) []record.Header {
	defer clear(f.lacking)
	columns, count := map[string][]string{}, 0
	for name, lacking := range f.lacking {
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
		Optional: slices.Sorted(maps.Keys(f.optional)),
	})
	return []record.Header{{Key: tableevent.FormerHeader, Value: text}}
}

// newFieldsByTable has them by schema.name.
type newFieldsByTable map[string]*newFields

func (all newFieldsByTable) of(id string) *newFields {
	if all[id] == nil {
		all[id] = &newFields{lacking: map[string][]string{}, optional: map[string]bool{}}
	}
	return all[id]
}
