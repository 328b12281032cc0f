package sqlsink

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

// BenchmarkStreamTables flushes a backlog of 5,000 changes that are spread over 1,000 tables.
func BenchmarkStreamTables(b *testing.B) {
	f := newFeed(b, pgServer(b))
	var changes []*record.ChangeEvent
	for i := range 1000 {
		table := declare(fmt.Sprint(i), fmt.Sprint("t", i), "1 *id int", "2 n bigint", "3 v varchar(40)")
		f.load(table, table.insert(1, 0, "a"), table.insert(2, 0, "b"))
		changes = append(changes, table.update(1, 0, "a", 1, 1, "c"), table.update(2, 0, "b", 2, 1, "d"),
			table.insert(3, 0, "e"), table.insert(4, 0, "f"), table.delete(4, 0, "f"))
	}
	for b.Loop() {
		f.write(changes...)
	}
}
