package sqldb

import "slices"

const (
	// PipelineRows is the number of a table's changes from which on they never go into a pipeline.
	PipelineRows = 2000
	// bulkTablesMax is the number of smaller tables that a transaction writes in bulk.
	bulkTablesMax = 4
)

// BulkBudget bounds the tables of a transaction that are written with COPY or LOAD DATA although a
// pipeline could take them. A bulk write saves the server work, but costs round trips for each table.
type BulkBudget struct{ tables []string }

// Allows reports whether a table may be written in bulk. Its answer for a table does not change.
func (b *BulkBudget) Allows(table string) bool {
	if slices.Contains(b.tables, table) {
		return true
	}
	if len(b.tables) == bulkTablesMax {
		return false
	}
	b.tables = append(b.tables, table)
	return true
}

// ValueBytes returns the size of the texts and bytes in some changes.
func ValueBytes(list []Change) (size int) {
	for i := range list {
		for _, d := range list[i].Key {
			size += len(d.B)
		}
	}
	return size
}
