package tabular

import (
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
)

const (
	// guessesMax bounds the pairs of unlike names in an event.
	guessesMax = 4000
	// stemBytesMin is the length of the shortest name that counts as a part of another.
	stemBytesMin = 3
)

// renameFinder guesses which new fields of a table replace older ones, so that steps can check their
// masks. Records do not announce a rename: one field is missing, and another one is new.
type renameFinder struct {
	// optional has the columns that a JSON record has lacked since the task's start. Their absence
	// says nothing.
	optional map[string]bool
	// former has the guesses for the table's next description, and guesses counts them.
	former  map[string][]string
	guesses int
}

// observe takes each change with the versions of its table: as last described, before the change,
// and after it. The first two are nil for a new table.
func (f *renameFinder) observe(ch *change, described, before, after *table) {
	isJSON := slices.ContainsFunc(ch.fields, func(v value) bool { return v.json != nil })
	if before != after {
		for _, c := range after.Columns {
			if !before.has(c.Name) {
				f.guessFormer(c.Name, ch, isJSON, described, after)
			}
		}
	}
	if isJSON && !ch.tombstone && len(ch.fields) < len(after.Columns) {
		f.noteOptional(ch.fields, after)
	}
}

// has reports whether a table, which may be nil, has a column.
func (t *table) has(name string) bool { return t != nil && t.indexOf(name) >= 0 }

func (f *renameFinder) guessFormer(name string, ch *change, isJSON bool, described, t *table) {
	stem := stemOf(name)
	for _, c := range t.Columns {
		other := stemOf(c.Name)
		alike := min(len(stem), len(other)) >= stemBytesMin &&
			(strings.Contains(stem, other) || strings.Contains(other, stem))
		expected := !isJSON || described.has(c.Name) && !f.optional[c.Name]
		replaced := (alike || expected && f.guesses < guessesMax) && find(ch.fields, c.Name) == nil
		if c.Name == name || stem != other && !replaced {
			continue
		}
		f.add(t, name, c.Name)
		if !described.has(c.Name) { // the step may know only the later name
			f.add(t, c.Name, name)
		}
	}
}

// add notes a guess, unless the user has named the new column, or no step gets it.
func (f *renameFinder) add(t *table, name, former string) {
	s := t.slots[name]
	isNamed := s.declared != nil || slices.Contains(t.Key, name)
	if isNamed || s.at < 0 || slices.Contains(f.former[name], former) {
		return
	}
	if f.former == nil {
		f.former = map[string][]string{}
	}
	f.former[name] = append(f.former[name], former)
	f.guesses++
}

func (f *renameFinder) noteOptional(fields []value, t *table) {
	lacking := len(t.Columns) - len(f.optional)
	for i := range fields {
		if !f.optional[fields[i].name] {
			lacking--
		}
	}
	if lacking <= 0 {
		return
	}
	for _, c := range t.Columns {
		if find(fields, c.Name) == nil {
			f.optional[c.Name] = true
		}
	}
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

// takeHeaders returns the guesses as the headers of a table's description, and forgets them.
func (f *renameFinder) takeHeaders(t *table) []record.Header {
	if len(f.former) == 0 {
		return nil
	}
	former := tableevent.Former{Schema: t.Schema, Name: t.Name, Topic: t.topic, Columns: f.former, Guessed: true}
	f.former, f.guesses = nil, 0
	text, _ := json.Marshal(former) // it has only JSON's types
	return []record.Header{{Key: tableevent.FormerHeader, Value: text}}
}

// renameFinders has the finder of each table, by its schema.name.
type renameFinders map[string]*renameFinder

func (all renameFinders) of(id string) *renameFinder {
	if all[id] == nil {
		all[id] = &renameFinder{optional: map[string]bool{}}
	}
	return all[id]
}
