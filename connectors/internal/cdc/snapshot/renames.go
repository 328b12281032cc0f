package snapshot

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// formerNames returns the names that the table of a description has had. It must be called before
// the table's entry changes.
func (a *announcer[K]) formerNames(d *Description) cdc.Former {
	f := cdc.Former{Schema: d.Shape.Database, Name: d.Shape.Name, Columns: map[string][]string{}}
	e := a.told.byHandle[d.Handle]
	if e != nil && e.Name == "" {
		e = e.Former
	}
	if e != nil {
		scratch := *e // define advances LastColumn
		f.Schema, f.Name = e.Schema, e.Name
		next := scratch.define(d).Columns
		e.addFormerColumns(&f, next)
		if !a.LogsDDL {
			addMovedColumns(&f, e.Definition.Columns, next)
		}
	}
	return f
}

// addMovedColumns finds a swap of names that the catalog no longer shows, as after a drop of the table.
// The log has only names, but a database without DDL in its log never reorders columns.
func addMovedColumns(f *cdc.Former, last, next []connectors.ColumnDefinition) {
	common := func(columns, others []connectors.ColumnDefinition) []connectors.ColumnDefinition {
		return slices.DeleteFunc(slices.Clone(columns), func(c connectors.ColumnDefinition) bool {
			hasSameID := func(other connectors.ColumnDefinition) bool { return other.ID == c.ID }
			return !slices.ContainsFunc(others, hasSameID)
		})
	}
	last, next = common(last, next), common(next, last)
	for i := range min(len(last), len(next)) {
		if name := next[i].Name; next[i].ID != last[i].ID && f.Columns[name] == nil {
			f.Columns[name], f.Uncertain = []string{last[i].Name}, true
		}
	}
}

// addFormerColumns maps renamed columns to their former names. A new column may be any of those
// that have disappeared, unless a statement in the log has dropped them.
func (e *entry) addFormerColumns(f *cdc.Former, next []connectors.ColumnDefinition) {
	names := map[int]string{}
	var gone []string
	for _, c := range e.Definition.Columns {
		names[c.ID] = c.Name
		stays := func(n connectors.ColumnDefinition) bool { return n.ID == c.ID || n.Name == c.Name }
		if e.presentName(c) != "" && !slices.ContainsFunc(next, stays) {
			gone = append(gone, c.Name)
		}
	}
	for _, c := range next {
		if name, known := names[c.ID]; known && name != c.Name {
			f.Columns[c.Name] = []string{name}
		} else if !known && len(gone) > 0 {
			f.Columns[c.Name], f.Uncertain = gone, true
		}
	}
}

// addLostColumns is addFormerColumns for a table that takes the name of another one, which had the
// columns last.
func addLostColumns(f *cdc.Former, last, next []string) {
	lost := slices.DeleteFunc(slices.Clone(last), func(name string) bool { return slices.Contains(next, name) })
	for _, name := range next {
		if len(lost) == 0 || slices.Contains(last, name) {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(f.Columns[name]), func(old string) bool {
			return slices.Contains(lost, old)
		})
		f.Columns[name], f.Uncertain = append(own, lost...), true
	}
}

// formerHeaders returns the headers for the event of a description, or nil if no name has changed.
func (a *announcer[K]) formerHeaders(f cdc.Former, d *Description) []record.Header {
	if len(f.Columns) == 0 && f.Schema == d.Shape.Database && f.Name == d.Shape.Name {
		return nil
	}
	f.Topic = a.Options.Shape.Topic(a.Options.Prefix, f.Schema, f.Name)
	return f.Headers()
}
