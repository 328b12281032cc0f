package snapshot

import (
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// formerHeader tells the worker the names before a rename. It equals tableevent.FormerHeader, which has the format.
const formerHeader = "millrace.former"

// formerNames returns the headers for the event of a description, or nil if the description renames nothing. It must
// be called before the table's entry changes.
func (a *announcer[K]) formerNames(d *Description) []record.Header {
	e := a.told.byHandle[d.Handle]
	if e != nil && e.Name == "" {
		e = e.Former
	}
	if e == nil {
		return nil
	}
	scratch := *e // define advances LastColumn
	columns := formerColumns(e.Definition.Columns, scratch.define(d).Columns, a.LogsDDL)
	if len(columns) == 0 && e.Schema == d.Shape.Database && e.Name == d.Shape.Name {
		return nil
	}
	value, _ := json.Marshal(map[string]any{ // text always encodes
		"schema": e.Schema, "name": e.Name, "columns": columns,
		"topic": a.Options.Shape.Topic(a.Options.Prefix, e.Schema, e.Name),
	})
	return []record.Header{{Key: formerHeader, Value: value}}
}

// formerColumns maps renamed columns to their former names. Unless the IDs are certain, a new column may be any of
// those that have disappeared.
func formerColumns(old, next []connectors.ColumnDefinition, certain bool) map[string][]string {
	names, former := map[int]string{}, map[string][]string{}
	var gone []string
	for _, c := range old {
		names[c.ID] = c.Name
		stays := func(n connectors.ColumnDefinition) bool { return n.ID == c.ID || n.Name == c.Name }
		if !certain && !slices.ContainsFunc(next, stays) {
			gone = append(gone, c.Name)
		}
	}
	for _, c := range next {
		if name, known := names[c.ID]; known && name != c.Name {
			former[c.Name] = []string{name}
		} else if !known && len(gone) > 0 {
			former[c.Name] = gone
		}
	}
	return former
}
