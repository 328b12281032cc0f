package tables

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/record"
)

// Whole gives rows the part of their key that only their records' keys have. A sink that knows rows by Table.Key alone would take different ones for the
// same without it. The zero value is ready; it belongs to one goroutine.
type Whole struct {
	made map[[2]*record.Table]*whole
}

// whole is a table with more columns, and which of the key's they are.
type whole struct {
	table *record.Table
	from  []int
}

// maxWhole bounds the tables that are remembered (I8).
const maxWhole = 10_000

// Event returns the event with whole rows: c itself where they are.
func (w *Whole) Event(c *record.ChangeEvent) *record.ChangeEvent {
	if c.KeyOnly == nil {
		return c
	}
	of := [2]*record.Table{c.Table, c.KeyOnly.Table}
	m := w.made[of]
	if m == nil {
		m = join(c.Table, c.KeyOnly.Table)
		if w.made == nil || len(w.made) >= maxWhole {
			w.made = map[[2]*record.Table]*whole{}
		}
		w.made[of] = m
	}
	row := func(r record.Row) record.Row {
		if r == nil {
			return nil
		}
		r = slices.Clip(r)
		for _, at := range m.from {
			r = append(r, c.KeyOnly.Row[at])
		}
		return r
	}
	out := *c
	out.Table, out.Before, out.After, out.KeyOnly = m.table, row(c.Before), row(c.After), nil
	return &out
}

func join(t, key *record.Table) *whole {
	all := *t
	all.Columns, all.Key = slices.Clip(t.Columns), slices.Clone(t.Key)
	m := &whole{table: &all}
	for i, c := range key.Columns {
		at := slices.IndexFunc(t.Columns, func(o record.Column) bool { return strings.EqualFold(o.Name, c.Name) })
		if at < 0 {
			at = len(all.Columns)
			all.Columns, m.from = append(all.Columns, c), append(m.from, i)
		}
		if !slices.Contains(all.Key, at) {
			all.Key = append(all.Key, at)
		}
	}
	return m
}
