package tableevent

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/record"
)

// FormerHeader is on a source's record with the first table event after a rename. Its value is a Former, as JSON.
const FormerHeader = "millrace.former"

// Former has a table's names before a rename of the table or of columns.
type Former struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	Topic  string `json:"topic"`
	// Columns maps renamed columns to their former names. There are several if the source cannot tell which is right.
	Columns map[string][]string `json:"columns,omitempty"`
	// Guessed means that the table still has the former columns, and that the new ones may be unrelated.
	Guessed bool `json:"guessed,omitempty"`
	// Uncertain means that Columns pairs new columns with lost ones, without proof that they are
	// the same. If a new table has replaced another one, Schema and Name are its present name.
	Uncertain bool `json:"uncertain,omitempty"`
}

// Rename lets each step test whether a rename hides values from it. It travels with the event, so a step needs no
// memory of its own.
type Rename struct {
	Former Former `json:"former"`
	// Before and After are one invented row under the former and the present names, after the steps so far.
	Before Probe `json:"before"`
	After  Probe `json:"after"`
}

// Probe is an invented row with its table's topic.
type Probe struct {
	Sample
	Topic string `json:"topic"`
}

// Table returns t under the former names.
func (f *Former) Table(t *record.Table) *record.Table {
	if f.Guessed {
		return t
	}
	old := *t
	old.Database, old.Name, old.Columns = f.Schema, f.Name, slices.Clone(t.Columns)
	used := map[string]bool{}
	for i, c := range t.Columns {
		for n, name := range f.Columns[c.Name] {
			switch c.Name = name; {
			case used[name]:
			case n == 0:
				old.Columns[i] = c
			default:
				old.Columns = append(old.Columns, c)
			}
			used[name] = true
		}
	}
	return &old
}

// ProbeRecord is SampleRecord with values that a partial mask changes, such as one that rounds or keeps an initial.
func ProbeRecord(topic string, t *record.Table) record.Record {
	return inventRecord(topic, t, func(i int) record.Datum {
		c := &t.Columns[i]
		switch c.Family {
		case record.FamilyChar, record.FamilyVarchar, record.FamilyText:
			return record.Text(fmt.Appendf(nil, "Sample.%d.0123456789@example.com", i))
		case record.FamilyDecimal, record.FamilyNumeric:
			return record.Text([]byte("7"))
		case record.FamilyDate:
			return record.Text([]byte("1987-06-17"))
		case record.FamilyDateTime:
			return record.Text([]byte("1987-06-17 12:34:56"))
		default:
			return sampleValue(c)
		}
	})
}
