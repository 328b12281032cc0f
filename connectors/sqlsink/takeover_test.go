package sqlsink

import (
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A reader keeps the old owner's statement running. The old owner never releases its lock.
func TestTakeOverLetsAlterFinish(t *testing.T) {
	t.Parallel()
	servers(t, func(t *testing.T, s server) {
		if s.kind == "postgres" {
			t.Skip("only the old owner could commit its DDL")
		}
		ctx, cluster := t.Context(), rand.Text()
		require := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		open := func(epoch uint64) (*task, error) {
			k := &task{}
			t.Cleanup(func() { _ = k.Close() })
			return k, k.Open(ctx, connectors.TaskContext{
				ClusterID: cluster, Connector: "c", Epoch: epoch, Config: map[string]string{URL: s.url},
				Logger: testkit.Logger(t),
			})
		}
		s.exec(t, "CREATE TABLE big (id int PRIMARY KEY)")
		reader, err := s.db.BeginTx(ctx, nil)
		require(err)
		_, err = reader.ExecContext(ctx, "SELECT * FROM big")
		require(err)
		old, err := open(1)
		require(err)
		require(old.lockDDL(ctx))
		altered := make(chan error, 1)
		go func() { altered <- old.db.Alter(ctx, "ALTER TABLE big ADD v int") }()
		testkit.Eventually(t, time.Minute, "the statement", func() error {
			const running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB=DATABASE() AND INFO LIKE 'ALTER%'"
			if s.value(t, running) == "0" {
				return errors.New("it has not begun")
			}
			return nil
		})

		if _, err := open(2); !connectors.IsRetriable(err) {
			t.Errorf("during the statement, the new owner gets %v", err)
		}
		require(reader.Commit())
		require(<-altered)
		var next *task
		testkit.Eventually(t, time.Minute, "the new owner", func() (err error) {
			next, err = open(2)
			return err
		})
		require(next.lockDDL(ctx))
		next.db.Unlock()
	})
}
