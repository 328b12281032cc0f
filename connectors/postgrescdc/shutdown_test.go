package postgrescdc

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A task that is paused, or waits for Kafka, confirms nothing. The server must still be able to restart, and the task
// must deliver each row afterwards (I2).
func TestShutdownWhileTaskWaits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rows    int
		options []string
	}{
		"few changes":         {3, nil},
		"full mailbox":        {20_000, nil}, // also more than the buffers of the sockets
		"few changes, newest": {3, []string{testkit.PostgresLatest}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := testkit.PostgresInstance(t, c.options...)
			run := runner(t, handle(t, srv.URL))
			run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)")
			cfg := config(srv, "postgres", "snapshot.mode", "no_data", "max.batch.size", "100",
				"max.queue.size.in.bytes", "100000", "status.update.interval.ms", "100")
			task := open(t, cfg, nil)
			run("INSERT INTO a VALUES (1)")
			steps := until(t, task, durable(t, task, sees("a")))
			run(fmt.Sprintf("INSERT INTO a SELECT generate_series(2, %d), repeat('x', 1000)", c.rows))

			testkit.RestartPostgres(t, c.options...)
			if t.Failed() {
				return
			}

			for next := 2; next <= c.rows; {
				s, err := poll(t, task, time.Minute)
				if connectors.IsRetriable(err) {
					_ = task.Close() // as the worker does
					task = open(t, cfg, steps[len(steps)-1].offset)
					continue
				}
				if err != nil {
					t.Fatalf("before row %d: %v", next, err)
				}
				steps = append(steps, s)
				for _, id := range rowIDs(s) {
					if id != next {
						t.Fatalf("got row %d, want %d", id, next)
					}
					next++
				}
			}
		})
	}
}
