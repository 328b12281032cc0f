package connectortest

import (
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// Rejections tests a sink as a pipeline's target of events. Each bad record comes between two copies of
// the good one. The sink must blame only it, with its key in bad as a part of the error, and must then
// accept the rest. Afterwards the receiver should have two good records for each bad one.
func Rejections(
	t *testing.T, sink connectors.SinkTask, config map[string]string, good record.Record, bad map[string]record.Record,
) {
	t.Helper()
	defer sink.Close()
	tc := connectors.TaskContext{Connector: good.Topic, Config: maps.Clone(config), Logger: slog.New(slog.DiscardHandler)}
	tc.Config["stream.events"] = "true"
	if err := sink.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	write := func(list []record.Record) error {
		if err := sink.Put(t.Context(), list); err != nil {
			return err
		}
		return sink.Flush(t.Context())
	}
	var offset int64
	for says, r := range bad {
		list := []record.Record{good, r, good}
		for i := range list {
			list[i].Origin, list[i].Offset = "stream", offset
			offset++
		}
		err := write(list)
		blamed := connectors.Blamed(err)
		isExact := len(blamed) == 1 && blamed[0].Index == 1 && !connectors.IsRetriable(err)
		if !isExact || !strings.Contains(err.Error(), says) {
			t.Fatalf("want a lasting error of record 1 with %q, got %v", says, err)
		}
		var rest []record.Record
		for _, i := range []int{0, 2} {
			if partial, ok := sink.(connectors.PartialSink); !ok || !partial.Accepted(i) {
				rest = append(rest, list[i])
			}
		}
		if err := write(rest); err != nil {
			t.Fatalf("after %q: %v", says, err)
		}
	}
}
