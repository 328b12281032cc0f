package clickhousesink

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestBatchKeepsOrderOfTables(t *testing.T) {
	batch := &rowBatch{pending: map[string]*pending{}}
	for _, names := range [][]string{{"b", "a", "b"}, {"a", "b", "a"}} {
		for _, name := range names {
			batch.add(&target{name: name}, row{data: record.Row{record.Int(1)}})
		}
		rows := batch.pending[names[0]].rows
		if !slices.Equal(batch.order, names[:2]) || len(rows) != 2 {
			t.Fatalf("%v: order %v, %d rows in the first table", names, batch.order, len(rows))
		}
		batch.reset()
		if rows[0].data != nil {
			t.Error("the empty batch still holds a record")
		}
	}
}
