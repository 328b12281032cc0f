package pipelinetest

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// transfers moves amounts between 5,000 accounts. Each transaction also changes the hot account 0, and
// every five hundredth swaps two values of a unique index.
const transfers = `DO $$DECLARE a int; b int; seat_a int; seat_b int; BEGIN FOR i IN 1..2000 LOOP
	a := 1 + floor(random() * 2500); b := 2501 + floor(random() * 2499);
	UPDATE accounts SET amount = amount + 3 WHERE id = a RETURNING seat INTO seat_a;
	UPDATE accounts SET amount = amount - 2 WHERE id = b RETURNING seat INTO seat_b;
	UPDATE accounts SET amount = amount - 1 WHERE id = 0;
	IF i % 500 = 0 THEN
		UPDATE accounts SET seat = -1 WHERE id = a;
		UPDATE accounts SET seat = seat_a WHERE id = b;
		UPDATE accounts SET seat = seat_b WHERE id = a;
	END IF;
	COMMIT; END LOOP; END$$`

// I3: while many connections write to a target that waits, a reader's sum over all accounts never changes.
func TestParallelWritesKeepTheSum(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			keepSumThroughFaults(t, kind)
		})
	}
}

// newSlowTarget returns a SQL target whose transactions may take long. In PostgreSQL it has a server of
// its own, because a source starts only after all older transactions of its server have ended.
func newSlowTarget(t *testing.T, kind string) target {
	if kind == "postgres" {
		return sqlTarget(t, postgresDatabaseOn(t, testkit.PostgresInstance(t), ""))
	}
	return newTarget(t, kind, nil)
}

// slowDown adds a second unique index, and lets each write wait as for a cold page. In MariaDB only a
// trigger can wait. The sink would find it at the table's next event, so removeTrigger drops it.
func slowDown(t *testing.T, target *database) (removeTrigger func()) {
	execute(t, target.db, "CREATE UNIQUE INDEX seats ON accounts (seat)")
	if target.isPostgres() {
		execute(t, target.db, "CREATE FUNCTION cold(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql AS "+
			"'BEGIN RETURN $1 = 0 OR pg_sleep(0.001) IS NOT NULL; END'; CREATE INDEX ON accounts (cold(amount))")
		return func() {}
	}
	execute(t, target.db, "CREATE TRIGGER cold BEFORE UPDATE ON accounts FOR EACH ROW SET @cold = SLEEP(0.002)")
	return func() { execute(t, target.db, "DROP TRIGGER cold") }
}

func keepSumThroughFaults(t *testing.T, kind string) {
	c := startSplitCluster(t, 1, "a", "b")
	c.tg = newSlowTarget(t, kind)
	c.write("CREATE TABLE accounts (id int PRIMARY KEY, amount int, seat int UNIQUE)",
		"INSERT INTO accounts SELECT n, 0, n FROM generate_series(0, 4999) n")
	c.startCopy("", `every: "off"`)
	removeTrigger := slowDown(t, c.tg.sql)
	observer := observeAccounts(t, c.tg.sql)
	for _, fault := range []struct {
		name  string
		cause func()
	}{
		{"kill", func() {
			for _, worker := range c.workers {
				worker.Kill()
				node{worker, t}.start()
			}
		}},
		{"frozen worker", func() {
			frozen := c.sinkWorkers()[0]
			check(t, c.workers[frozen].Signal(syscall.SIGSTOP))
			c.await("the sink moves", func() bool {
				now := c.sinkWorkers()
				return len(now) == 1 && now[0] != frozen
			})
			check(t, c.workers[frozen].Signal(syscall.SIGCONT))
		}},
		{"deadlock", func() { // the application or the sink gives way
			for range 3 {
				_, _ = c.tg.sql.db.ExecContext(t.Context(), "SELECT id FROM accounts ORDER BY id DESC FOR UPDATE")
			}
		}},
		{"migration", func() {
			removeTrigger()
			c.write("ALTER TABLE accounts ADD note text DEFAULT 'new'", transfers)
		}},
	} {
		t.Log(fault.name)
		observer.writersMax.Store(0)
		c.await("three transactions write at once", func() bool {
			if observer.writersMax.Load() >= 3 {
				return true
			}
			if observer.writers.Load() == 0 {
				c.write(transfers)
			}
			return false
		})
		fault.cause()
		c.wait("copy")
	}
	c.requireEqual("copy", c.source, c.tg)
}

// sinkWorkers returns the worker of each running task of the only target.
func (c splitCluster) sinkWorkers() (workers []string) {
	client := api.NewClient(c.REST)
	p, err := client.Pipeline(c.t.Context(), "copy")
	check(c.t, err)
	status, err := client.Status(c.t.Context(), p.Connectors[len(p.Connectors)-1].Name)
	check(c.t, err)
	for _, task := range status.Tasks {
		for id, worker := range c.workers {
			if task.State == "RUNNING" && (task.WorkerID == id || strings.HasSuffix(worker.REST, task.WorkerID)) {
				workers = append(workers, id)
			}
		}
	}
	return workers
}

// accountObserver has the present and the largest number of transactions that write to the target.
type accountObserver struct{ writers, writersMax atomic.Int64 }

// observeAccounts fails the test if the accounts ever have another sum than 0.
func observeAccounts(t *testing.T, target *database) *accountObserver {
	writers := "information_schema.processlist WHERE db = database() AND state = 'User sleep'"
	if target.isPostgres() {
		writers = "pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
	}
	query := "SELECT (SELECT sum(amount) FROM accounts), count(*) FROM " + writers
	o := &accountObserver{}
	ctx, stop := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	t.Cleanup(func() { stop(); reading.Wait() })
	reading.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			var sum, writers int64
			err := target.db.QueryRowContext(ctx, query).Scan(&sum, &writers)
			if err == nil && sum != 0 {
				err = fmt.Errorf("the sum is %d", sum)
			}
			if err != nil && ctx.Err() == nil {
				t.Errorf("the reader: %v", err)
				return
			}
			o.writers.Store(writers)
			o.writersMax.Store(max(writers, o.writersMax.Load()))
		}
	})
	return o
}

// A truncation keeps only its own transaction, and the two beside it, on one connection.
func TestBacklogAroundATruncation(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	c := startSplitCluster(t, 1, "a")
	c.write("CREATE TABLE accounts (id int PRIMARY KEY, amount int, seat int)",
		"INSERT INTO accounts SELECT n, 0, n FROM generate_series(0, 4999) n")
	c.startCopy("", `every: "off"`)
	slowDown(t, c.tg.sql)
	observeAccounts(t, c.tg.sql)
	c.command("pause", "copy")
	c.write(`DO $$BEGIN FOR i IN 1..1000 LOOP
		UPDATE accounts SET amount = 1 WHERE id = 2 * i;
		IF i % 300 = 0 THEN TRUNCATE t; END IF;
		UPDATE accounts SET amount = -1 WHERE id = 2 * i + 1;
		COMMIT; END LOOP; END$$`)
	c.command("resume", "copy")
	c.requireEqual("copy", c.source, c.tg)
	const beside = "SELECT count(*) FROM accounts WHERE xmin IN (SELECT xmin FROM accounts WHERE id IN (600, 601))"
	if rows, _ := strconv.Atoi(c.tg.sql.answer(t, beside)); rows == 0 || rows > 6 {
		t.Errorf("the truncation's transaction has written %d rows", rows)
	}
}
