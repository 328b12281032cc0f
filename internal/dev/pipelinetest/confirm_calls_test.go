package pipelinetest

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestLargeReloadWaitsForConfirmation(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		service, copied := r.deployPaid("paid"), postgresDatabase(t, "")
		r.write("CREATE TABLE orders (id int PRIMARY KEY)", "INSERT INTO orders VALUES (1), (2), (3), (4), (5)")
		r.apply(fmt.Sprintf("pipeline: shop\nconfirm_calls: 3\nsources: [{url: '%s'}]\nsteps: [{function: paid}]\n"+
			"targets: [{url: '%s'}]\n", r.source.url(), copied.url()))
		r.wait("shop")
		r.write("ALTER TABLE orders ADD COLUMN v int DEFAULT 7")
		r.write("UPDATE orders SET v = 8 WHERE id = 1")
		r.awaitStatus("shop", "would send 5 rows through a function again", "millrace pipeline confirm shop")
		r.Kill()
		r.start()
		r.write("INSERT INTO orders VALUES (6, 9)")
		awaitRows(t, copied, "SELECT v FROM orders WHERE id = 6", "9")
		r.awaitStatus("shop", "rows through a function again")
		output(t, r.pipeline("confirm", "shop"))
		r.wait("shop")
		requireTexts(t, "the copy", copied.texts(t, "SELECT v::text FROM orders ORDER BY id"), "8", "7", "7", "7", "7", "9")
		if calls := service.calls.Load(); calls < 13 { // the load, two changes and the reload
			t.Errorf("the function has made only %d calls", calls)
		}
	})
}

func TestMySQLStatementsKeepReloadWaiting(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r := &recipeRun{source: sourceServer(t, "mariadb")(t), node: startNode(t)}
	service, copied := r.deployPaid("paid"), postgresDatabase(t, "")
	r.write("CREATE TABLE orders (id int PRIMARY KEY, n int)", "INSERT INTO orders (id) VALUES (1), (2), (3), (4), (5)",
		"CREATE TABLE marks (id int PRIMARY KEY)")
	r.apply(fmt.Sprintf("pipeline: shop\nconfirm_calls: 3\nverify: {every: off}\nsources: [{url: '%s'}]\n"+
		"steps: [{function: paid, tables: ['orders*']}]\ntargets: [{url: '%s'}]\n", r.source.url(), copied.url()))
	r.wait("shop")
	for i, statements := range [][]string{
		{"ALTER TABLE orders ADD COLUMN v int DEFAULT 7", "ALTER TABLE orders MODIFY n int FIRST"},
		{"RENAME TABLE orders TO orders2"},
	} {
		before := service.calls.Load()
		for _, statement := range statements {
			r.write(statement)
			r.awaitStatus("shop", "would send 5 rows through a function again")
		}
		r.write("DELETE FROM marks", fmt.Sprintf("INSERT INTO marks VALUES (%d)", i))
		awaitRows(t, copied, "SELECT id FROM marks", fmt.Sprint(i))
		r.awaitStatus("shop", "would send 5 rows through a function again")
		if calls := service.calls.Load() - before; calls >= 5 {
			t.Fatalf("%q has caused %d calls without a confirmation", statements, calls)
		}
		output(t, r.pipeline("confirm", "shop"))
		r.wait("shop")
	}
}

func TestStatusCountsRepeatedCalls(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r := &recipeRun{source: sourceServer(t, "postgres")(t), node: startNode(t)}
	service, copied := r.deployPaid("paid"), postgresDatabase(t, "")
	r.write("CREATE TABLE orders (id int PRIMARY KEY)", "INSERT INTO orders SELECT generate_series(1, 40)")
	r.apply(fmt.Sprintf("pipeline: shop\nsources: [{url: '%s'}]\nsteps: [{function: paid}]\ntargets: [{url: '%s'}]\n",
		r.source.url(), copied.url()))
	r.wait("shop")
	output(t, r.pipeline("verify", "shop"))
	service.delayMS.Store(1000)
	r.write("ALTER TABLE orders ADD COLUMN v int DEFAULT 7", "UPDATE orders SET v = 8 WHERE id = 1")
	r.awaitStatus("shop", "rows of public.orders through the function again", "40 or more", "confirm_calls")
}
