package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

func TestRelocatorDeletesTheOldPosition(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int", "val int")
	b.task = b.admin.sink(t, b.tc, tables.OrderBy, ".* => val")
	b.follow(connectors.TableDescribed, "", src)
	b.add(src, 1, 10)
	b.add(src, 2, 10)
	b.add(src, 1, 20)
	b.expect("SELECT sorting_key"+fromTables("t"), "val, id")
	const live = "SELECT id, val FROM t FINAL WHERE NOT _deleted ORDER BY id"
	b.expect(live, "1\t20 2\t10")

	onlyKey := event(src, record.OpDelete, record.Int(1), record.Datum{Kind: record.KindAbsent})
	must(t, put(t, b.task, 0, b.offset+1, onlyKey))
	b.expect(live, "2\t10")
}
