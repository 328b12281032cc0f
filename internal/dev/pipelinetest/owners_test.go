package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

var takeOverAdvice = regexp.MustCompile(`take_over: \[[^]]+]`)

func fileOf(name string, from *database, to, targetKeys string) string {
	return fmt.Sprintf(`{pipeline: %s, sources: [{url: "%s"}], targets: [{url: "%s", %s}]}`,
		name, from.url(), to, targetKeys)
}

// refusesOwned applies a file that must fail because of a table's owner, and returns the advised setting.
func (n node) refusesOwned(text, owner string) (takeOver string) {
	n.t.Helper()
	file := filepath.Join(n.t.TempDir(), "pipeline.yaml")
	check(n.t, os.WriteFile(file, []byte(text), 0o600))
	out, err := n.command("apply", "-f", file).CombinedOutput()
	words := strings.Join(strings.Fields(string(out)), " ")
	if err == nil || !strings.Contains(words, "belong to "+owner) {
		n.t.Fatalf("apply does not refuse the tables of %s: %v\n%s", owner, err, out)
	}
	return takeOverAdvice.FindString(words)
}

func TestTablesHaveOneOwner(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb", "clickhouse", "chdb", "mongodb", "opensearch", "iceberg"} {
		t.Run(kind, func(t *testing.T) {
			servers := &switchServers{t: t}
			shop, billing := servers.source("postgres"), servers.source("postgres")
			if kind == "mongodb" {
				contendForTables(t, shop, billing, newMongoTarget(t))
			} else {
				contendForTables(t, shop, billing, newTarget(t, kind, shop))
			}
		})
	}
}

func contendForTables(t *testing.T, shop, billing *database, tg target) {
	n := startNode(t)
	create := func(d *database, table string, rows int) {
		execute(t, d.db, fmt.Sprintf("CREATE TABLE %s (id int PRIMARY KEY); INSERT INTO %[1]s "+
			"SELECT generate_series(1, %d)", table, rows))
	}
	requireRows := func(table string, want int) {
		t.Helper()
		if got := len(tg.read([]string{table})[table].rows); got != want {
			t.Fatalf("%s has %d rows, want %d", table, got, want)
		}
	}
	create(shop, "payments", 30)
	create(shop, "refunds", 0)
	create(shop, "gone", 1)
	create(billing, "invoices", 1)
	n.apply(fileOf("shop", shop, tg.url, "on_drop: drop"))
	n.apply(fileOf("billing", billing, tg.url, "on_existing: replace"))
	n.wait("shop")
	execute(t, shop.db, "DROP TABLE gone")
	n.wait("shop")
	create(billing, "gone", 3)
	n.wait("billing")
	requireRows("gone", 3)

	create(billing, "payments", 2)
	n.awaitStatus("billing", "payments belongs to pipeline shop")
	requireRows("payments", 30)
	status, _ := n.pipeline("status", "billing").CombinedOutput() // it is unhealthy
	takeOver := takeOverAdvice.FindString(strings.Join(strings.Fields(string(status)), " "))
	n.apply(fileOf("billing", billing, tg.url, takeOver))
	n.wait("billing")
	requireRows("payments", 2)

	// The former owner stops, and the token fits no other table.
	execute(t, shop.db, "TRUNCATE payments")
	execute(t, billing.db, "ALTER TABLE invoices RENAME TO refunds")
	n.awaitStatus("shop", "payments belongs to pipeline billing")
	n.awaitStatus("billing", "refunds belongs to pipeline shop")
	requireRows("payments", 2)
	requireRows("refunds", 0)

	output(t, n.pipeline("delete", "shop", "--clean"))
	n.refusesOwned(fileOf("store", shop, tg.url, "on_existing: replace"), "pipeline billing")
	output(t, n.pipeline("delete", "billing", "--clean"))
	keys := "tables: [payments]"
	if tg.kind == "iceberg" { // its tables are not released
		keys += ", " + n.refusesOwned(fileOf("store", shop, tg.url, keys), "pipeline billing")
	}
	execute(t, shop.db, "INSERT INTO payments VALUES (1)")
	n.apply(fileOf("store", shop, tg.url, keys))
	n.wait("store")
	requireRows("payments", 1)
	output(t, n.pipeline("delete", "store", "--clean"))
}

const ownedOrders = "CREATE TABLE orders (id int PRIMARY KEY, v int NOT NULL); INSERT INTO orders VALUES (1, 0)"

func TestCutoverClosesTheTarget(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			servers := &switchServers{t: t}
			old, moved, n := servers.source(kind), servers.target(kind), startNode(t)
			file := func(keys string) string { return fileOf("p", old, moved.url(), "for: application, "+keys) }
			backup := filepath.Join(t.TempDir(), "backup.json")
			execute(t, old.db, ownedOrders)
			n.apply(file(""))
			n.wait("p")
			output(t, n.command("cluster", "backup", backup))
			n.ready("p", "--accept", "*")
			execute(t, moved.db, "INSERT INTO orders VALUES (2, 0)")

			execute(t, old.db, "DELETE FROM orders; ALTER TABLE orders ADD w int")
			output(t, n.pipeline("delete", "p"))
			output(t, n.command("cluster", "restore", backup))
			n.prints("cut-over", "reload", "p")
			output(t, n.pipeline("delete", "p", "--clean"))
			n.refusesOwned(file("on_existing: adopt"), "an application")
			takeOver := n.refusesOwned(file("on_existing: replace"), "an application")
			requireTexts(t, "orders", moved.texts(t, "SELECT * FROM orders"), "1 0", "2 0")

			execute(t, old.db, "INSERT INTO orders VALUES (3, 0, 0)")
			n.apply(file(takeOver))
			n.wait("p")
			n.ready("p", "--accept", "*")
			output(t, n.pipeline("delete", "p", "--clean"))
			n.refusesOwned(file(takeOver), "an application")

			execute(t, moved.db, "DROP TABLE orders")
			n.apply(file(""))
			n.requireEqual("p", old, sqlTarget(t, moved))
			output(t, n.pipeline("delete", "p", "--clean"))
		})
	}
}

func TestSwitchBackAndForth(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	servers := &switchServers{t: t}
	from, to, n := servers.source("postgres"), servers.source("postgres"), startNode(t)
	execute(t, from.db, ownedOrders)
	n.apply(fileOf("p", from, to.url(), ""))
	for i, name := range []string{"p", "p-back", "p"} {
		execute(t, from.db, fmt.Sprintf("INSERT INTO orders VALUES (%d, 0)", i+2))
		n.wait(name)
		n.grantAndPrepare(name, servers, from, to)
		n.ready(name, "--reverse", "--accept", "*")
		output(t, n.pipeline("delete", name, "--clean"))
		from, to = to, from
	}
	execute(t, from.db, "DELETE FROM orders WHERE id = 1")
	n.wait("p-back")
	requireTexts(t, "orders", to.texts(t, "SELECT id FROM orders"), "2", "3", "4")
	output(t, n.pipeline("delete", "p-back", "--clean"))
}

func TestNewLeaderFinishesCutover(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for name, clientDies := range map[string]bool{"alone": true, "with the client": false} {
		t.Run(name, func(t *testing.T) {
			servers := &switchServers{t: t}
			old, moved, n := servers.source("postgres"), servers.target("postgres"), startNode(t)
			execute(t, old.db, ownedOrders)
			n.apply(fileOf("p", old, moved.url(), ""))
			n.wait("p")
			reader, err := moved.db.BeginTx(t.Context(), nil)
			check(t, err)
			_, err = reader.Exec("SELECT FROM orders") // NOT NULL waits for it
			check(t, err)
			var out strings.Builder
			client := n.pipeline("cutover", "p", "--accept", "*")
			client.Stdout, client.Stderr = &out, &out
			check(t, client.Start())
			const state = "SELECT state::json->>'state' FROM millrace_tables WHERE connector = '/owner'"
			awaitRows(t, moved, state, "cutting_over")
			n.Kill()
			if clientDies {
				check(t, client.Process.Kill())
			}
			check(t, reader.Rollback())
			n.start()
			if err := client.Wait(); err != nil && !clientDies {
				t.Fatalf("cutover: %v\n%s", err, &out)
			}
			awaitRows(t, moved, state, "handed_over")
			n.awaitStatus("p", "paused")
			output(t, n.pipeline("delete", "p", "--clean"))
		})
	}
}

// Only the target knows of the cut-over here, as after the restore of an older cluster.
func TestSinkWithItsStateObeysTheRecord(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	servers := &switchServers{t: t}
	old, moved, n := servers.source("postgres"), servers.target("postgres"), startNode(t)
	execute(t, old.db, ownedOrders)
	n.apply(fileOf("p", old, moved.url(), "for: application"))
	n.wait("p")
	restartAfter := func(statement string) {
		n.Kill()
		execute(t, moved.db, statement+" WHERE connector = '/owner'")
		n.start()
		n.wait("p")
	}
	restartAfter("DELETE FROM millrace_tables") // an earlier release has no records
	restartAfter("UPDATE millrace_tables SET state = replace(state, 'owned', 'handed_over')")
	execute(t, old.db, "CREATE INDEX later ON orders (v)")
	n.prints("belongs to an application", "cutover", "p", "--prepare")
	execute(t, old.db, "UPDATE orders SET v = 1; ALTER TABLE orders ADD w int DEFAULT 2")
	n.awaitStatus("p", "orders belongs to an application")
	requireTexts(t, "orders", moved.texts(t, "SELECT * FROM orders"), "1 0")
	requireTexts(t, "indexes", moved.texts(t, "SELECT count(*) FROM pg_indexes WHERE tablename = 'orders'"), "1")
	output(t, n.pipeline("delete", "p", "--clean"))
}
