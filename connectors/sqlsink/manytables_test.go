package sqlsink

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
)

// Few changes of many tables need no temporary table for each. A refused row is still found.
func TestFewChangesOfManyTables(t *testing.T) {
	s := pgServer(t)
	s.exec(t, "CREATE TABLE checked (id int PRIMARY KEY, v text CHECK (v<>'bad'))")
	k := s.sink(t, 1)
	for _, value := range []string{"first", "tab\t back\\slash"} {
		var changes []*record.ChangeEvent
		for i := range 2 * postgres.StagesCheap {
			x := tableOf(fmt.Sprint("t", i), "id", "int", "v", "text")
			changes = append(changes, ev(x, record.OpUpdate, 1, value), ev(x, record.OpUpdate, 2, value))
		}
		if err := put(t, k, changes...); err != nil {
			t.Fatal(err)
		}
		for i := range 2 * postgres.StagesCheap {
			if got := s.value(t, fmt.Sprint("SELECT string_agg(v, '') FROM t", i)); got != value+value {
				t.Errorf("table %d has %q, want %q twice", i, got, value)
			}
		}
	}
	const stages = "SELECT count(*)::text FROM pg_class WHERE relkind='r' AND relnamespace=pg_my_temp_schema()"
	if n, _ := strconv.Atoi(askSession(t, k.db, stages)); n > postgres.StagesCheap {
		t.Errorf("the sink has %d temporary tables", n)
	}
	x := tableOf("checked", "id", "int", "v", "text")
	err := put(t, k, ev(x, record.OpUpdate, 1, "good"), ev(x, record.OpUpdate, 2, "bad"))
	if blamed := connectors.Blamed(err); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Errorf("got %v, want an error of the second record", err)
	}
}
