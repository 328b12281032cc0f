package postgrescdc

import (
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A restored server has the slot, and writes its log beyond the stored offset before the connector returns.
func TestRestoredServer(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgresInstance(t)
	db := handle(t, srv.WithDatabase("postgres"))
	db.SetMaxIdleConns(0)
	run := func(statement string) {
		t.Helper()
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	cfg := config(srv, "postgres", "snapshot.mode", "no_data", "table.include.list", "public.a")
	// follow returns the offset after a row. The slot does not get a confirmation of it.
	follow := func(offset map[string]any, id int) (ids []int, after map[string]any) {
		t.Helper()
		task := open(t, cfg, offset)
		defer func() { _ = task.Close() }()
		if offset == nil {
			run("INSERT INTO a VALUES (1)")
		}
		steps := untilID(t, task, id)
		return rowIDs(steps...), steps[len(steps)-1].offset
	}
	run("CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE other (x INT)")
	_, beforeSnapshot := follow(nil, 1)
	restore := testkit.DiskSnapshot(t, "postgres")
	run("INSERT INTO a VALUES (2)")
	_, ahead := follow(beforeSnapshot, 2)
	restore()

	for _, writes := range []string{"INSERT INTO other SELECT generate_series(1, 5000)", "INSERT INTO a VALUES (3)"} {
		run(writes)
		if _, err := tryOpen(t, cfg, ahead); !errors.As(err, new(*slotLostError)) {
			t.Errorf("an offset after the restored state, after %s: %v", writes, err)
		}
	}
	if ids, _ := follow(beforeSnapshot, 3); !slices.Equal(ids, []int{3}) {
		t.Errorf("from an offset that the restored server has: %v, want row 3", ids)
	}
}
