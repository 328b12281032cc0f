package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// A record that is refused must not double the others in a table that keeps every row: they are put again without it.
func TestNoneTwiceBesideRefused(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		k.rows(t, "CREATE TABLE visits (id Int32, page String, n Int32) ENGINE = MergeTree ORDER BY id")
		// Plain JSON: each record has the fields that it has, so that these go in two inserts.
		short, long := shop("visits", "id int"), shop("visits", "id int", "page text")
		records := []record.Record{
			{Topic: "visits", Offset: 0, Value: event(short, record.OpUpdate, record.Int(1))},
			{Topic: "visits", Offset: 1, Value: event(long, record.OpUpdate, record.Int(2), record.Null())},
			{Topic: "visits", Offset: 2, Value: event(short, record.OpUpdate, record.Int(3))},
		}
		s := k.sink(t, connectors.TaskContext{}, "connector.class", official)
		must(t, s.Put(t.Context(), records))
		if guilty := connectors.Blamed(s.Flush(t.Context())); len(guilty) != 1 || guilty[0].Index != 1 {
			t.Fatalf("blamed: %v, want the null", guilty)
		}
		others := []record.Record{records[0], records[2]}
		must(t, s.Put(t.Context(), others))
		must(t, s.Flush(t.Context()))
		if got := k.rows(t, "SELECT count() FROM visits"); got[0] != "2" {
			t.Errorf("%s rows, want 2", got[0])
		}
		// Later records of the same rows are rows of their own.
		others[0].Offset, others[1].Offset = 3, 4
		must(t, s.Put(t.Context(), others))
		must(t, s.Flush(t.Context()))
		if got := k.rows(t, "SELECT count() FROM visits"); got[0] != "4" {
			t.Errorf("%s rows, want 4", got[0])
		}
	})
}

// A refused record ends the task. Once it is skipped, the next task gets what came behind it, which no table may have
// already.
func TestNoneTwiceAfterRestart(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		k.rows(t, "CREATE TABLE visits (id Int32, page String) ENGINE = MergeTree ORDER BY id")
		k.rows(t, "CREATE TABLE clicks (id Int32) ENGINE = MergeTree ORDER BY id")
		visits, clicks := shop("visits", "id int", "page text"), shop("clicks", "id int")
		records := []record.Record{
			{Topic: "clicks", Offset: 0, Value: event(clicks, record.OpUpdate, record.Int(1))},
			{Topic: "visits", Offset: 0, Value: event(visits, record.OpUpdate, record.Int(2), record.Null())},
			{Topic: "clicks", Offset: 1, Value: event(clicks, record.OpUpdate, record.Int(3))},
		}
		s := k.sink(t, connectors.TaskContext{}, "connector.class", official)
		must(t, s.Put(t.Context(), records))
		if guilty := connectors.Blamed(s.Flush(t.Context())); len(guilty) != 1 || guilty[0].Index != 1 {
			t.Fatalf("blamed: %v, want the null", guilty)
		}
		must(t, s.Put(t.Context(), records[:1])) // as the worker does before it ends the task
		must(t, s.Flush(t.Context()))
		next := k.sink(t, connectors.TaskContext{}, "connector.class", official)
		must(t, next.Put(t.Context(), records[2:]))
		must(t, next.Flush(t.Context()))
		if got := k.rows(t, "SELECT count() FROM clicks"); got[0] != "2" {
			t.Errorf("%s rows, want 2", got[0])
		}
	})
}
