package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// TestRestoredCluster restores a backup after its pipelines have changed in several ways. Each
// pipeline has the name of its table.
func TestRestoredCluster(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const mask, witness = `{mapping: 'row.change("email", "*")'}`, "1 witness"
	source, dir := postgresDatabase(t, "REPLICATION"), t.TempDir()
	tg, n := newTarget(t, "postgres", source), startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: dir})
	apply := func(name, steps string) {
		n.apply(fmt.Sprintf(`{pipeline: %s, tables: [%[1]s], sources: [{url: "%s"}], targets: [{url: "%s"}],
			steps: [%s], verify: {every: "off"}}`, name, source.url(), tg.url, steps))
	}
	require := func(name string, rows ...string) {
		t.Helper()
		n.wait(name)
		requireResult(t, tg.sql, "SELECT id, email FROM "+name, rows...)
	}
	names, backup := []string{"same", "masked", "renewed", "deleted"}, filepath.Join(dir, "backup.json")
	insert := func(id int) {
		for _, name := range names {
			execute(t, source.db, fmt.Sprintf("INSERT INTO %s VALUES (%d, 'a')", name, id))
		}
	}
	for _, name := range names {
		execute(t, source.db, "CREATE TABLE "+name+" (id int PRIMARY KEY, email text)")
		apply(name, "")
	}
	insert(1)
	for _, name := range names {
		require(name, "1 a")
	}
	execute(t, tg.sql.db, "UPDATE same SET email = 'witness'") // another load would overwrite it
	output(t, n.command("cluster", "backup", backup))
	apply("masked", mask)
	output(t, n.pipeline("reload", "renewed"))
	output(t, n.pipeline("delete", "deleted", "--clean"))

	// The cluster itself has the later definitions.
	if out := output(t, n.command("cluster", "restore", "--force", backup)); !strings.Contains(string(out), "masked") {
		t.Errorf("the restore prints %s", out)
	}
	insert(2)
	require("same", witness, "2 a")
	require("masked", "1 *", "2 *")
	require("renewed", "1 a", "2 a")

	// A new cluster has only Kafka.
	n.Kill()
	check(t, os.RemoveAll(filepath.Join(dir, "node", "raft")))
	insert(3)
	n.start()
	output(t, n.command("cluster", "restore", backup))
	require("same", witness, "2 a", "3 a")
	for _, name := range names[1:] {
		n.awaitStatus(name, "after the restored backup was made", "millrace pipeline reload "+name)
		if run(n.pipeline("resume", name)) == nil {
			t.Errorf("%s has resumed", name)
		}
		requireResult(t, tg.sql, "SELECT id FROM "+name+" WHERE id = 3")
	}
	apply("masked", strings.ReplaceAll(mask, "*", "-"))
	apply("renewed", "")
	output(t, n.pipeline("reload", "deleted"))
	require("masked", "1 -", "2 -", "3 -")
	require("renewed", "1 a", "2 a", "3 a")
	require("deleted", "1 a", "2 a", "3 a")
}

// TestInterruptedChanges kills the node while a lock in the target holds up a reload, and a deletion.
func TestInterruptedChanges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r := startCopy(t, postgresDatabase(t, "REPLICATION"), "",
		"CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)")
	countStops := func() int {
		history, err := api.NewClient(r.REST).Changes(t.Context(), api.ChangesQuery{})
		check(t, err)
		return len(slices.DeleteFunc(history.Changes, func(c api.Change) bool { return c.Detail != "stopped" }))
	}
	interrupt := func(args ...string) {
		lock, err := r.tg.sql.db.BeginTx(t.Context(), nil)
		check(t, err)
		_, err = lock.ExecContext(t.Context(), "LOCK TABLE millrace_offsets IN SHARE MODE")
		check(t, err)
		request, stops := r.pipeline(args...), countStops()
		check(t, request.Start())
		r.await("the stop", func() bool { return countStops() > stops })
		check(t, request.Process.Kill())
		r.Kill()
		_ = request.Wait() // it was killed
		check(t, lock.Rollback())
		r.start()
	}
	execute(t, r.tg.sql.db, "DELETE FROM t")
	interrupt("reload", "copy")
	r.write("INSERT INTO t VALUES (2)")
	r.requireEqual("copy", r.source, r.tg)

	interrupt("delete", "copy", "--clean")
	r.await("the deletion", func() bool { return !strings.Contains(string(output(t, r.pipeline("list"))), "copy") })
	requireResult(t, r.source, "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")
	if topics := string(output(t, r.node.command("topic", "list"))); strings.Contains(topics, "millrace.copy.") {
		t.Errorf("topics remain:\n%s", topics)
	}
}
