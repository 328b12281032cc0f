package clickhousesink

import (
	"context"
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// memory keeps notes as the worker does.
type memory map[string]json.RawMessage

func (m memory) Load(context.Context) (map[string]json.RawMessage, error) { return maps.Clone(m), nil }

func (m memory) Save(_ context.Context, notes ...connectors.Note) error {
	for _, n := range notes {
		if m[n.Name] = n.Value; n.Value == nil {
			delete(m, n.Name)
		}
	}
	return nil
}

// TestNoneTwiceWhereServerRefuses: the server takes the rows of one table and refuses another one's. The next task gets
// all of them again, and must not double the first table's.
func TestNoneTwiceWhereServerRefuses(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		if k.version < 2000 {
			t.Skip("SKIP: a server without constraints refuses no row that the sink would send")
		}
		k.rows(t, "CREATE TABLE clicks (id Int32) ENGINE = MergeTree ORDER BY id")
		k.rows(t, "CREATE TABLE visits (id Int32, CONSTRAINT small CHECK id < 100) ENGINE = MergeTree ORDER BY id")
		clicks, visits := shop("clicks", "id int"), shop("visits", "id int")
		records := []record.Record{
			{Topic: "clicks", Offset: 5, Value: event(clicks, record.OpCreate, record.Int(1))},
			{Topic: "visits", Offset: 5, Value: event(visits, record.OpCreate, record.Int(500))},
			{Topic: "clicks", Offset: 7, Value: event(clicks, record.OpCreate, record.Int(3))},
			{Topic: "visits", Offset: 6, Value: event(visits, record.OpCreate, record.Int(4))},
		}
		notes := memory{}
		open := func(epoch, void uint64) *task {
			return k.sink(t, connectors.TaskContext{
				Notes: notes, Epoch: epoch, VoidBelow: func(connectors.TopicPartition) uint64 { return void },
			}, "connector.class", official)
		}
		s := open(1, 0)
		must(t, s.Put(t.Context(), records))
		if guilty := connectors.Blamed(s.Flush(t.Context())); len(guilty) != 1 || guilty[0].Index != 1 {
			t.Fatalf("blamed: %v, want the second record", guilty)
		}
		must(t, s.Put(t.Context(), records[:1])) // as the worker does before it ends the task
		must(t, s.Flush(t.Context()))
		count := func(want string) {
			t.Helper()
			if got := k.rows(t, "SELECT count() FROM clicks"); got[0] != want {
				t.Errorf("%s rows, want %s", got[0], want)
			}
		}
		s = open(3, 2) // the refused record was skipped, which has altered an offset
		must(t, s.Put(t.Context(), records[2:]))
		must(t, s.Flush(t.Context()))
		count("2")
		records[2].Offset = 8
		must(t, s.Put(t.Context(), records[2:3]))
		must(t, s.Flush(t.Context()))
		count("3")
		for name := range notes {
			if strings.HasPrefix(name, noteWritten) {
				t.Errorf("note %s stays", name)
			}
		}
	})
}
