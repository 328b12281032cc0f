package clickhousesink

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestHelperEncodesOnlyRowsThatNeedNoOrder(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int")
	b.add(src, 1)
	helper := b.admin.sink(t, connectors.TaskContext{Task: 1, Tasks: 2}).loadHelper
	encode := func(op record.Op, id int64) (*encodedBlock, error) {
		records := []record.Record{{Topic: "t", Offset: 2, Value: event(src, op, record.Int(id))}}
		return helper.encodeBlock(t.Context(), streamPartition, records)
	}
	if _, err := encode(record.OpDelete, 1); !errors.Is(err, errNeedsOrder) {
		t.Errorf("a delete gives %v", err)
	}
	block, err := encode(record.OpRead, 2)
	must(t, err)
	b.expect("SELECT id FROM t", "1")
	for _, in := range block.Inserts {
		must(t, b.db.insert(t.Context(), insertSQL(in.Table, in.Names), in.Token, in.Native))
	}
	b.expect("SELECT id FROM t FINAL ORDER BY id", "1 2")
}
