package pipelinetest

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// shardRun merges the table t of several databases on a cluster with two workers.
type shardRun struct {
	splitCluster
	shards []*database
}

func startShards(t *testing.T, kind string) shardRun {
	r := shardRun{splitCluster: startSplitCluster(t, 0, "a", "b")}
	r.tg = newTarget(t, kind, r.source)
	var sources []string
	for i := range 3 {
		shard := postgresDatabase(t, "REPLICATION")
		execute(t, shard.db, "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t SELECT generate_series(1, 50), 0; "+
			"CREATE TABLE other (id int PRIMARY KEY)")
		r.shards, sources = append(r.shards, shard), append(sources, fmt.Sprintf("{name: s%d, url: %q}", i, shard.url()))
	}
	r.apply(fmt.Sprintf("{pipeline: copy, shard_column: shard, sources: [%s], targets: [{url: %q}], "+
		"verify: {every: 'off'}}", strings.Join(sources, ", "), r.tg.url))
	r.wait("copy") // the events of a late first load would end an earlier spreading
	r.awaitSpread()
	return r
}

func (r shardRun) awaitSpread() {
	r.t.Helper()
	r.await("a task for each shard", func() bool { return len(r.sinkWorkers()) == len(r.shards) })
}

func (r shardRun) writeAll(statement string) {
	for _, shard := range r.shards {
		execute(r.t, shard.db, statement)
	}
}

func (r shardRun) rowsOfShard(i int) []row {
	shard := fmt.Sprintf("s%d.public.t", i)
	return slices.DeleteFunc(r.rowsOf("t"), func(one row) bool { return textOf(one["shard"]) != shard })
}

func (r shardRun) requireShards() {
	r.t.Helper()
	r.wait("copy")
	for i, shard := range r.shards {
		original, tables := readSQL(r.t, shard, []string{"t"})["t"], shard.tables(r.t)
		merged := tables[slices.IndexFunc(tables, func(tbl table) bool { return tbl.name == "t" })]
		check(r.t, compare(merged, original, content{rows: r.rowsOfShard(i)}, r.tg.mappings))
	}
}

// The tasks of spread shards only write rows. A schema change brings the single task back, also beside a kill.
func TestShardsSpreadOverTasks(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb", "clickhouse"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := startShards(t, kind)
			if workers := r.sinkWorkers(); !slices.Contains(workers, "a") || !slices.Contains(workers, "b") {
				t.Errorf("the tasks run on %v", workers)
			}
			const change = "UPDATE t SET v = v + id; DELETE FROM t WHERE id = (SELECT min(id) FROM t)"
			r.writeAll(change)
			r.requireShards()
			if tasks := len(r.sinkWorkers()); tasks != len(r.shards) {
				t.Errorf("plain changes have left %d tasks", tasks)
			}

			execute(t, r.shards[1].db, "BEGIN; UPDATE t SET v = -v; ALTER TABLE t ADD n int DEFAULT 7; COMMIT")
			r.writeAll(change)
			r.workers["a"].Kill()
			node{r.workers["a"], t}.start()
			execute(t, r.shards[2].db, "ALTER TABLE t ADD n int DEFAULT 8; UPDATE t SET n = id WHERE id > 40")
			r.requireShards()

			r.awaitSpread()
			r.writeAll(change)
			execute(t, r.shards[0].db, "TRUNCATE t; INSERT INTO t VALUES (99, 99)")
			r.requireShards()
			r.command("verify", "copy")
			if status := r.parsedStatus(); len(status.Problems) > 0 {
				t.Errorf("the status has problems:\n%s", r.status())
			}
			if out := output(t, r.pipeline("delete", "copy", "--clean")); strings.Contains(string(out), "cannot") {
				t.Errorf("the deletion has left something:\n%s", out)
			}
		})
	}
}

// A transaction that cannot end delays only its own shard. If its worker is frozen, the single task ends it.
func TestSlowShardDelaysOnlyItself(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := startShards(t, "postgres")
	target := r.tg.sql
	// The function keeps the sink's statement running until the table gate has a row.
	execute(t, target.db, `CREATE TABLE gate (); GRANT SELECT ON gate TO PUBLIC;
		CREATE FUNCTION passes(int) RETURNS bool LANGUAGE plpgsql AS
			'BEGIN WHILE $1 < 0 AND NOT EXISTS (TABLE gate) LOOP PERFORM pg_sleep(0.05); END LOOP; RETURN true; END';
		ALTER TABLE t ADD CHECK (passes(v))`)
	execute(t, r.shards[1].db, "UPDATE t SET v = 25 - id")
	const sleeping = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
	r.await("the sink waits", func() bool { return target.answer(t, sleeping) == "1" })
	execute(t, r.shards[0].db, "UPDATE t SET v = 1")
	execute(t, r.shards[2].db, "UPDATE t SET v = 1")
	r.await("the other shards arrive", func() bool { return target.answer(t, "SELECT sum(v) FROM t") == "100" })

	frozen := r.workers[r.sinkWorkers()[1]]
	check(t, frozen.Signal(syscall.SIGSTOP))
	execute(t, target.db, "INSERT INTO gate DEFAULT VALUES")
	r.writeAll("ALTER TABLE t ADD n int DEFAULT 7; UPDATE t SET v = v + 1")
	r.requireShards()
	check(t, frozen.Signal(syscall.SIGCONT))
	r.writeAll("UPDATE t SET v = v + 1")
	r.requireShards()
}

// The status has each finding once, and keeps the counts of replaced values when the tasks change.
func TestStatusOfSpreadTasks(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := startShards(t, "mariadb")
	execute(t, r.tg.sql.db, "CREATE TRIGGER mark BEFORE INSERT ON t FOR EACH ROW SET NEW.v = NEW.v")
	r.writeAll("ALTER TABLE t ADD at timestamp")
	execute(t, r.shards[0].db, "UPDATE t SET at = 'infinity' WHERE id = 1")
	const replaced = "replaced since the task started: 1"
	r.awaitStatus("copy", replaced)
	problems := len(r.parsedStatus().Problems)
	r.awaitSpread()
	r.writeAll("UPDATE t SET v = 1 WHERE id = 2")
	r.await("the changes arrive", func() bool { return r.tg.sql.answer(t, "SELECT SUM(v) FROM t") == "3" })
	r.awaitStatus("copy", replaced)
	if now := len(r.parsedStatus().Problems); now != problems || now == 0 {
		t.Errorf("the single task had %d problems, and now the status is:\n%s", problems, r.status())
	}
}

// Each shard's reload is an incident of its own. Its saved rows are only those that have differed.
func TestReloadOfShardsSavesDifferences(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := startShards(t, "postgres")
	execute(t, r.tg.sql.db, "UPDATE t SET v = 1 WHERE id <= 2")
	r.command("table", "reload", "copy", "t")
	r.requireShards()
	r.await("six saved rows", func() bool {
		var rows int64
		for _, saved := range r.parsedStatus().SavedRows {
			rows += saved.Rows
		}
		return rows == 6
	})
}
