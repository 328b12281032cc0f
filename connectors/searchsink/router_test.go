package searchsink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func routerFor(t *testing.T, format string) *router {
	t.Helper()
	config := map[string]string{keyURL: "http://127.0.0.1:9200", keyIndex: format}
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	return newRouter(connectors.TaskContext{Config: config}, v)
}

func TestRouterNamesIndexes(t *testing.T) {
	t.Parallel()
	r := routerFor(t, "${table}")
	for table, want := range map[string]string{"Orders": "orders", "order lines": "", "_hidden": "", "a#b": ""} {
		got, err := r.indexName(&record.Table{Database: "shop", Name: table}, "topic")
		if isRefused := want == ""; isRefused != (err != nil) || !isRefused && got != want {
			t.Errorf("table %q: index %q, error %v; want %q", table, got, err, want)
		}
	}
}

// The plain key of a tombstone may be the value of another column than the table's key.
func TestRouterIgnoresPlainTombstonesAfterKeyedRows(t *testing.T) {
	t.Parallel()
	r := routerFor(t, "${topic}")
	row := at(0, record.OpCreate, orders(), record.Int(1), text("a"))
	tombstone := record.Record{Topic: row.Topic, Key: "1"}
	if r.withKey(&tombstone, nil) == nil {
		t.Error("a tombstone of a topic without keyed rows deletes nothing")
	}
	r.withKey(&row, row.Value.(*record.ChangeEvent))
	if c := r.withKey(&tombstone, nil); c != nil {
		t.Errorf("after a row with its own key, the tombstone becomes %+v", c)
	}
}
