package tabular

import (
	"iter"

	"github.com/millrace/millrace/connectors"
)

// DeclarableColumns yields the names and types of a surveyed table's columns, as a user would
// declare them. It omits the row number and the shard column, which no record has.
func DeclarableColumns(t connectors.SurveyedTable) iter.Seq2[string, string] {
	return func(yield func(name, typ string) bool) {
		for i, c := range t.Table.Columns {
			id := t.Definition.Columns[i].ID
			if id != rowColumnID && id != shardColumnID && !yield(c.Name, spell(c.Type)) {
				return
			}
		}
	}
}
