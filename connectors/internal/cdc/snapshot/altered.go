package snapshot

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// alteredRows is reloadCause for the columns in which steps or targets cannot change the rows that
// they have.
func (e *entry) alteredRows(d *Description, next *connectors.TableDefinition, o *cdc.Options) string {
	old := map[int]connectors.ColumnDefinition{}
	for _, c := range e.Definition.Columns {
		old[c.ID] = c
	}
	for i, c := range next.Columns {
		was, known := old[c.ID]
		switch column := &d.Shape.Columns[i]; {
		case !o.ReloadsAltered(e.table(), c.Name):
		case known && !record.SameType(typeName(was.Type), typeName(c.Type)):
			return "has another type in column " + c.Name
		case !known && (column.Filled != nil || column.HasDefault || !column.Nullable):
			return "has the new column " + c.Name + " with values"
		}
		delete(old, c.ID)
	}
	for _, c := range old {
		if o.ReloadsAltered(e.table(), c.Name) { // a later column of the same name must not show its values
			return "has a dropped column"
		}
	}
	return ""
}

// alteredNotes names the tables that a change of any column can reload, in one note.
func alteredNotes(tables []string, o *cdc.Options) []connectors.Finding {
	const named, anyColumn = 5, "\x00"
	tables = slices.DeleteFunc(tables, func(table string) bool { return !o.ReloadsAltered(table, anyColumn) })
	if len(tables) == 0 {
		return nil
	}
	list := strings.Join(tables[:min(len(tables), named)], ", ")
	if len(tables) > named {
		list += fmt.Sprintf(" and %d more", len(tables)-named)
	}
	return []connectors.Finding{{
		Code: connectors.CodeTableReloaded, Routine: true,
		Message: "These tables are reloaded when a column is dropped, retyped, or added with a default, because a step " +
			"or target needs the changed rows: " + list,
		Fix: "limit such steps and targets to the tables that need them",
	}}
}

// typeName returns a type without its length or members.
func typeName(declared string) string {
	name, _, _ := strings.Cut(declared, "(")
	return name
}
