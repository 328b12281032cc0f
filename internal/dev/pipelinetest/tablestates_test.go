package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// tableRun is a pipeline named copy, from PostgreSQL to one target.
type tableRun struct {
	node
	source *database
	tg     target
}

// eachTarget runs a test on the targets that have no transactions.
func eachTarget(t *testing.T, test func(r tableRun)) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"files", "clickhouse", "iceberg", "opensearch"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source := postgresDatabase(t, "REPLICATION")
			tg := newTarget(t, kind, source)
			test(tableRun{startNode(t), source, tg})
		})
	}
}

// create starts the pipeline, with more lines in its file. Loads are slow, so that readers and kills can meet them.
func (r tableRun) create(more string) {
	file := filepath.Join(r.t.TempDir(), "pipeline.yaml")
	from := r.source.url() + "?snapshot.max.rows.per.second=30&incremental.snapshot.chunk.size=10"
	text := fmt.Appendf(nil, "pipeline: copy\nsources: [{url: %q}]\ntargets: [{url: %q}]\n%s", from, r.tg.url, more)
	check(r.t, os.WriteFile(file, text, 0o600))
	r.command("create", "-f", file)
}

func (r tableRun) command(args ...string) {
	r.t.Helper()
	output(r.t, r.pipeline(args...))
}

func (r tableRun) write(statements ...string) {
	r.t.Helper()
	for _, statement := range statements {
		execute(r.t, r.source.db, statement)
	}
}

func (r tableRun) rowsOf(table string) []row { return r.tg.read([]string{table})[table].rows }

// await polls slowly, because each attempt starts a program.
func (r tableRun) await(what string, done func() bool) {
	r.t.Helper()
	for end := time.Now().Add(*waitLimit); !done(); time.Sleep(time.Second) {
		if time.Now().After(end) {
			r.t.Fatalf("timed out waiting for %s:\n%s", what, r.status())
		}
	}
}

func (r tableRun) status() []byte {
	status, _ := r.pipeline("status", "copy").CombinedOutput() // An unhealthy pipeline gives an exit code.
	return status
}

func (r tableRun) awaitState(table, state string) {
	r.t.Helper()
	line := regexp.MustCompile(`(?m)^\s*public\.` + table + `\s.*\b` + state + `\b`)
	r.await(table+" to be "+state, func() bool { return line.Match(r.status()) })
}

// requireOthersFlow creates a table, and waits until the target has its row.
func (r tableRun) requireOthersFlow(table string) {
	r.t.Helper()
	r.write(fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY); INSERT INTO %[1]s VALUES (1)", table))
	r.awaitState(table, "streaming")
	r.await("the row of "+table, func() bool { return len(r.rowsOf(table)) == 1 })
}

func (r tableRun) restart() {
	r.Kill()
	r.start()
}

// One table is paused, suspended and reloaded while the node is killed. A second pipeline then takes the copy over.
func TestTableStates(t *testing.T) {
	eachTarget(t, func(r tableRun) {
		r.write("CREATE TABLE orders (id int PRIMARY KEY, price numeric(6,2), note text)",
			"INSERT INTO orders SELECT n, n, 'loaded' FROM generate_series(1, 100) n")
		r.create("")
		r.requireEqual("copy", r.source, r.tg)
		for _, step := range []func(){r.pauseOrders, r.suspendOrders, r.reloadOrders, r.replacePipeline} {
			step()
			r.requireEqual("copy", r.source, r.tg)
		}
	})
}

func (r tableRun) pauseOrders() {
	r.write("UPDATE orders SET note = 'before the pause'")
	r.command("table", "pause", "copy", "orders")
	r.awaitState("orders", "paused")
	r.write("DELETE FROM orders WHERE id > 91", "ALTER TABLE orders ADD state text DEFAULT 'old'")
	r.requireOthersFlow("during_pause")
	r.restart()
	r.write("UPDATE orders SET note = 'paused' WHERE id < 50", "UPDATE orders SET id = 0 WHERE id = 1")
	if n := len(r.rowsOf("orders")); n != 100 {
		r.t.Fatalf("the paused table has %d rows, want 100", n)
	}
	r.command("table", "resume", "copy", "orders")
	r.awaitState("orders", "(catching-up|reloading|streaming)")
	r.write("UPDATE orders SET note = 'resumed' WHERE id < 20")
	r.restart()
}

func (r tableRun) suspendOrders() {
	began := time.Now()
	r.write("UPDATE orders SET price = 'NaN' WHERE id = 5", "DELETE FROM orders WHERE id = 91")
	r.awaitState("orders", "suspended")
	r.restart()
	r.requireOthersFlow("during_suspension")
	r.awaitState("orders", "suspended")
	r.requireOrdersListed(began)
	r.write("UPDATE orders SET price = 0 WHERE id = 5")
	r.command("table", "reload", "copy", "orders")
	r.awaitState("orders", "streaming")
}

// requireOrdersListed checks that a table which a copy has rejected is listed, and cannot be skipped.
// Its rejected change was written after began.
func (r tableRun) requireOrdersListed(began time.Time) {
	r.await("orders in the list", func() bool {
		list, _ := r.pipeline("suspended", "list", "copy").Output()
		return strings.Contains(string(list), "public.orders")
	})
	found, err := parseJSON[api.ParkedRows](output(r.t, r.pipeline("suspended", "list", "copy", "--json")))
	check(r.t, err)
	for _, row := range found.Rows {
		if row.SinceUnixMS < began.UnixMilli() || row.SinceUnixMS > time.Now().UnixMilli() {
			r.t.Errorf("%s is suspended since %v, but its change was written at %v",
				row.Table, time.UnixMilli(row.SinceUnixMS), began)
		}
	}
	answer, err := r.pipeline("suspended", "skip", "copy", "orders").CombinedOutput()
	if err == nil || !strings.Contains(string(answer), "has suspended table public.orders as a whole") {
		r.t.Errorf("the skip returns %v: %s", err, answer)
	}
}

func (r tableRun) reloadOrders() {
	r.command("table", "reload", "copy", "orders")
	r.write("UPDATE orders SET note = 'reloading' WHERE id % 9 = 0")
	ended := make(chan error, 1)
	go func() { ended <- r.pipeline("wait", "copy").Run() }() // requireEqual checks the result
	r.await("the end of the reload", func() bool {
		if n := len(r.rowsOf("orders")); n != 90 {
			r.t.Fatalf("a reader sees %d rows during the reload, want 90", n)
		}
		return len(ended) > 0
	})
}

func (r tableRun) replacePipeline() {
	r.command("delete", "copy")
	r.write("DELETE FROM orders WHERE id > 10", "UPDATE orders SET note = 'second pipeline'")
	r.create("")
}

// The merged table has the rows of each shard after each step of a rollout.
func TestShardRollout(t *testing.T) {
	eachTarget(t, func(r tableRun) {
		r.write("CREATE TABLE part_a (id int PRIMARY KEY, val text); INSERT INTO part_a VALUES (1, 'a'), (2, NULL)",
			"CREATE TABLE part_b (id int PRIMARY KEY, val text); INSERT INTO part_b VALUES (1, 'b')")
		name := "parts"
		if r.tg.kind == "iceberg" {
			name = "public.parts"
		}
		r.create("shard_column: shard\nroutes: [{from: 'part_*', to: " + name + "}]")
		r.requireMerged()
		for _, step := range []string{
			"ALTER TABLE part_a RENAME val TO label; ALTER TABLE part_b ADD n int DEFAULT 7",
			"ALTER TABLE part_b RENAME val TO label; ALTER TABLE part_a ADD n int DEFAULT 8",
			"ALTER TABLE part_b RENAME TO part_c; DELETE FROM part_a WHERE id = 1",
		} {
			r.write(step)
			r.requireMerged()
		}
	})
}

func (r tableRun) requireMerged() {
	r.t.Helper()
	r.command("wait", "copy", "--timeout", waitLimit.String())
	byShard := map[string][]row{}
	for _, one := range r.mergedRows() {
		_, shard, _ := strings.Cut(textOf(one["shard"]), ".public.")
		byShard[shard] = append(byShard[shard], one)
	}
	for _, tbl := range r.source.tables(r.t) {
		original := readSQL(r.t, r.source, []string{tbl.name})[tbl.name]
		check(r.t, compare(tbl, original, content{rows: byShard[tbl.name]}, r.tg.mappings))
		delete(byShard, tbl.name)
	}
	if len(byShard) > 0 {
		r.t.Fatalf("the copy has rows of other shards: %v", byShard)
	}
}

func (r tableRun) mergedRows() []row {
	dir, files := strings.CutPrefix(r.tg.url, "file://")
	if !files {
		return r.rowsOf("parts")
	}
	byShard := strings.NewReplacer("OVER (ORDER", "OVER (PARTITION BY shard ORDER", "OVER ()", "OVER (PARTITION BY shard)")
	query := byShard.Replace(guideQuery(r.t, dir+"/parts", "shard, id"))
	return queryDuckDB(r.t, map[string]string{"parts": query})["parts"].rows
}
