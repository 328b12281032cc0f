package pipelinetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// MariaDB stops running a cascade when its parent loses the index that the foreign key uses.
func TestCascadeWithoutParentIndex(t *testing.T) {
	t.Parallel()
	source := sourceServer(t, "mariadb")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, part int NOT NULL);
		CREATE TABLE items (id int PRIMARY KEY, o int, FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE);
		INSERT INTO orders VALUES (1, 1), (2, 2); INSERT INTO items VALUES (1, 1), (2, 2);
		ALTER TABLE orders DROP PRIMARY KEY, ADD PRIMARY KEY (part, id)`)
	output(t, n.pipeline("create", "shop", "--from", source.url(), "--to", tg.url, "--wait"))
	n.requireEqual("shop", source, tg)
	execute(t, source.db, "DELETE FROM orders WHERE id = 1")
	n.requireEqual("shop", source, tg)
}

// Behind a step, each change must cost only its own rows, also where the log lacks them or they
// have no key.
func TestCompleteChanges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "mariadb")(t)
	warehouse, totals, n := newTarget(t, "clickhouse", source), newTarget(t, "postgres", source), startNode(t)
	events, eventsURL := httpInbox(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, part int NOT NULL);
		CREATE TABLE items (id int PRIMARY KEY, part int NOT NULL, o int,
			FOREIGN KEY (o) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE CASCADE);
		CREATE TABLE visits (id int, part int NOT NULL);
		INSERT INTO orders SELECT seq, 0 FROM seq_0_to_999;
		INSERT INTO items SELECT seq, seq % 3, seq DIV 5 FROM seq_0_to_4999;
		INSERT INTO visits SELECT seq % 10, 1 FROM seq_1_to_100`)
	n.apply(fmt.Sprintf(`{pipeline: shop, sources: [{url: %q}], steps: [{mapping: %q}], verify: {every: "off"}, targets: [
		{name: warehouse, url: %q},
		{name: totals, url: %q, steps: [{sum: {table: items, by: [part], columns: [o]}}]},
		{name: events, url: %q, origins: [log, reload]}]}`,
		source.url(), addingStep.mapping, warehouse.url, totals.url, eventsURL))
	warehouse.steps = []rowStep{addingStep}
	n.wait("shop")

	execute(t, source.db, "DELETE FROM orders WHERE id = 1; DELETE FROM visits WHERE id = 1 LIMIT 3")
	n.wait("shop")
	n.Kill()
	execute(t, source.db, `UPDATE visits SET part = 2 WHERE id = 2 LIMIT 4; UPDATE orders SET id = 2000 WHERE id = 2;
		ALTER TABLE items ADD note varchar(9) DEFAULT 'none'; DELETE FROM orders WHERE id = 3`)
	n.start()
	n.requireEqual("shop", source, warehouse)

	want := source.texts(t, "SELECT part, count(*), sum(o) FROM items GROUP BY 1 ORDER BY 1")
	if got := totals.sql.texts(t, "SELECT part, row_count, sum_o FROM totals ORDER BY 1"); !slices.Equal(got, want) {
		t.Errorf("the sums are %q, want %q", got, want)
	}
	// The target of events would also get the rows of a reload. It can get a change again after the
	// crash.
	counts, seen := map[string]int{}, map[string]bool{}
	for _, body := range events.all() {
		batch, err := parseJSON[[]struct{ Value row }]([]byte(body))
		check(t, err)
		for _, m := range batch {
			if kind := fmt.Sprint(m.Value["table"], " ", m.Value["type"]); !seen[kind+textOf(m.Value["data"])] {
				seen[kind+textOf(m.Value["data"])] = true
				counts[kind]++
			}
		}
	}
	if want := (map[string]int{
		"orders DELETE": 3, "orders INSERT": 1, "items DELETE": 10, "items UPDATE": 5, "visits DELETE": 3, "visits UPDATE": 4,
	}); !maps.Equal(counts, want) {
		t.Errorf("the changes are %v, want %v", counts, want)
	}
}

// The reload after a lost log removes rows one by one. A target of events must not take the sums on
// the way for changes, but a truncation is one.
func TestReloadInventsNoSums(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{node: startNode(t), source: source}
	events, url := httpInbox(t)
	r.write("CREATE TABLE orders (id int PRIMARY KEY, part int)",
		"INSERT INTO orders SELECT n, n % 2 FROM generate_series(1, 100) n")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], steps: [{sum: {table: orders, by: [part]}}],
		targets: [{url: %q, tables: [totals]}]}`, source.url(), url))
	r.wait("copy")
	r.loseLog("DELETE FROM orders WHERE part = 1")
	r.awaitStatus("copy", "copy: degraded", "table public.totals", "The target has got no changes for that")
	r.acceptMissed("copy")
	r.wait("copy")
	if got := events.all(); len(got) > 0 {
		t.Errorf("the reload has sent %q", got)
	}
	r.write("TRUNCATE orders")
	r.wait("copy")
	if got := strings.Join(events.all(), ""); !strings.Contains(got, `"DELETE"`) {
		t.Errorf("the truncation has sent %q, want the delete of the last group", got)
	}
}
