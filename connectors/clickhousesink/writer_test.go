package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestWriterBlamesOnlyTheRefusedRecord(t *testing.T) {
	b, src := newBench(t, false), shop("t", "id int")
	b.add(src, 1)
	b.sql("ALTER TABLE t ADD CONSTRAINT positive CHECK id > 0")
	create := func(id int64) *record.ChangeEvent { return event(src, record.OpCreate, record.Int(id)) }
	err := put(t, b.task, 0, 2, create(2), create(-3), create(4))
	if blamed := connectors.Blamed(err); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Errorf("got %v, want an error of record 1", err)
	}
	b.expect("SELECT id FROM t ORDER BY id", "1 2 4")
	must(t, b.writer.flush(t.Context())) // the failed batch is gone
}
