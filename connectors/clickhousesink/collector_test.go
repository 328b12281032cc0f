package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestCollectorEmptiesBatchAfterError(t *testing.T) {
	collector, src := newBench(t, false).collector, shop("t", "id int", "val int")
	err := collector.collect(t.Context(), []record.Record{
		{Topic: "t", Value: event(src, record.OpCreate, record.Int(1), record.Int(1))},
		{Topic: "t", Offset: 1, Value: event(src, record.OpTruncate)},
	})
	if blamed := connectors.Blamed(err); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Errorf("the error does not blame the second record: %v", err)
	}
	if len(collector.batch.order) > 0 {
		t.Errorf("tables %v still have rows", collector.batch.order)
	}
}
