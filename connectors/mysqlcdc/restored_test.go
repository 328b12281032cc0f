package mysqlcdc

import (
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A restored server writes as many transactions as it has lost, so its GTIDs and positions match the stored offset.
func TestRestoredServer(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			srv := testkit.Instance(t, kind)
			db, name := testkit.Database(t, srv)
			db.SetMaxIdleConns(0)
			run := func(statements string) {
				t.Helper()
				if _, err := db.ExecContext(t.Context(), statements); err != nil {
					t.Fatal(err)
				}
			}
			run("CREATE TABLE a (id INT PRIMARY KEY); INSERT INTO a VALUES (1)")
			first := open(t, config(srv, name), nil)
			steps := until(t, first, snapshotDone)
			_ = first.Close()
			beforeSnapshot := steps[len(steps)-1].offset
			restore := testkit.DiskSnapshot(t, kind)
			run("INSERT INTO a VALUES (2); INSERT INTO a VALUES (3)")

			running := open(t, config(srv, name), nil)
			steps = until(t, running, snapshotDone)
			ahead := steps[len(steps)-1].offset
			restore()
			run("INSERT INTO a VALUES (4); INSERT INTO a VALUES (5); INSERT INTO a VALUES (6)")

			if err := openError(t, config(srv, name), beforeSnapshot); err != nil {
				t.Errorf("an offset that the restored server has: %v", err)
			}
			err := openError(t, config(srv, name), ahead)
			if !errors.As(err, new(*purgedError)) || connectors.IsRetriable(err) {
				t.Errorf("an offset after the restored state: %v", err)
			}
			for err = nil; err == nil; {
				var got step
				if got, err = poll(t, running, time.Minute); len(flat([]step{got})) > 0 {
					t.Fatalf("the running task has continued: %v", got)
				}
			}
			got := flat(until(t, open(t, config(srv, name, "snapshot.mode", "when_needed"), ahead), snapshotDone))
			if len(got) != 4 {
				t.Errorf("when_needed has read %v, want rows 1, 4, 5 and 6", got)
			}
		})
	}
}
