package snapshot

import (
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// alteredRows is reloadCause for targets that cannot change the rows that they have.
func (e *entry) alteredRows(d *Description, next *connectors.TableDefinition) string {
	old := map[int]string{}
	for _, c := range e.Definition.Columns {
		old[c.ID] = c.Type
	}
	for i, c := range next.Columns {
		was, known := old[c.ID]
		switch column := &d.Shape.Columns[i]; {
		case known && !record.SameType(typeName(was), typeName(c.Type)):
			return "has another type in column " + c.Name
		case !known && (column.Filled != nil || column.HasDefault || !column.Nullable):
			return "has the new column " + c.Name + " with values"
		}
		delete(old, c.ID)
	}
	if len(old) > 0 { // a later column of the same name must not show its values
		return "has a dropped column"
	}
	return ""
}

// typeName returns a type without its length or members.
func typeName(declared string) string {
	name, _, _ := strings.Cut(declared, "(")
	return name
}
