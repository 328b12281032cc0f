package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const (
	wholeOrders   = "CREATE TABLE orders (id int PRIMARY KEY, total int)"
	cascadedLines = `CREATE TABLE order_lines (id int PRIMARY KEY, order_id int,
		FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE)`
)

func newWholeGapRun(t *testing.T, kind string) *wholeRun {
	testkit.Integration(t, "database servers")
	t.Parallel()
	calls, url := httpInbox(t)
	r := &wholeRun{recipeRun: &recipeRun{source: sourceServer(t, kind)(t), node: startNode(t)}, calls: calls}
	r.deployPythonText("count", countingHandler, url)
	r.name, r.text = "whole", fmt.Sprintf(`{pipeline: whole, sources: [{url: "%s", config: {}}],
  steps: [{mapping: "row.change('total', 0)", tables: [orders]}],
  targets: [{name: check, function: count, per: transaction, tables: ["order*"]}]}`, r.source.url())
	r.write(wholeOrders)
	return r
}

func bareOrder(id int) string { return fmt.Sprintf("INSERT INTO orders VALUES (%d, 0)", id) }

func orderWithRowIn(table string, id int) string {
	return fmt.Sprintf("BEGIN; %s; SAVEPOINT s; INSERT INTO %s VALUES (%[3]d, %[3]d); COMMIT", bareOrder(id), table, id)
}

// The log does not show which transactions have changed an unpublished table. None may be lost for that.
func TestTransactionsWithUnpublishedTables(t *testing.T) {
	r := newWholeGapRun(t, "postgres")
	r.write("CREATE TABLE order_log (id int, n int)")
	r.edit()
	r.wait(r.name)
	r.Kill()
	r.write(cascadedLines, orderWithRowIn("order_lines", 1), bareOrder(2))
	r.start()
	r.wait(r.name)
	r.write(orderWithRowIn("order_lines", 3))
	r.expect("1:1", "2:1", "None:1", "3:2") // the first row of a new table comes on its own
	r.awaitStatus(r.name, "first read of table public.order_lines have lacked its changes",
		"log lacks updates and deletes of public.order_log")
	r.write(orderWithRowIn("order_log", 5))
	r.expect("5:2")

	r.write("CREATE TABLE order_tags (id int PRIMARY KEY, n int)")
	r.wait(r.name) // the guide's advice for a migration
	r.write(orderWithRowIn("order_tags", 4))
	r.expect("4:2")
}

func TestTransactionsWithCascadeIntoLoad(t *testing.T) {
	testkit.Integration(t, "database servers")
	r := newWholeGapRun(t, "mariadb")
	r.write(cascadedLines, orderWithRowIn("order_lines", 1), orderWithRowIn("order_lines", 2))
	r.write("CREATE TABLE archive (id int PRIMARY KEY)", "INSERT INTO archive SELECT seq FROM seq_1_to_20000")
	r.edit("{}", "{snapshot.max.threads: 1, snapshot.max.rows.per.second: 10}",
		"targets: [", `targets: [{name: all, url: "kafka:///whole.${table}"}, `)
	r.awaitStatus(r.name, "order_lines", "orders")
	r.write("DELETE FROM orders WHERE id = 1", bareOrder(1))
	r.expect("1:1")
	r.edit("second: 10", "second: 1000000")
	r.acceptMissed(r.name)
	r.write("DELETE FROM orders WHERE id = 2")
	r.expect("2:2")
	r.awaitStatus(r.name, "may lack changes of table")
}

// The source learns of the foreign key only after its backlog.
func TestTransactionsWithCascadeIntoNewTable(t *testing.T) {
	testkit.Integration(t, "database servers")
	r := newWholeGapRun(t, "mariadb")
	r.edit()
	r.wait(r.name)
	r.Kill()
	r.write(cascadedLines, orderWithRowIn("order_lines", 1), orderWithRowIn("order_lines", 2),
		"DELETE FROM orders WHERE id = 1", "UPDATE orders SET total = 5")
	r.start()
	r.acceptMissed(r.name)
	r.expect("1:2", "2:2", "2:1")
	r.awaitStatus(r.name, "may lack changes of table")
	r.write("DELETE FROM orders")
	r.expect("2:2")
}

func TestTransactionsFromBeforeAnEdit(t *testing.T) {
	testkit.Integration(t, "database servers")
	r := newWholeGapRun(t, "postgres")
	r.edit("order*", "orders")
	r.wait(r.name)
	r.calls.setDown(true)
	r.write(cascadedLines + ";" + orderWithRowIn("order_lines", 1))
	r.awaitStatus(r.name, "503")
	file := filepath.Join(t.TempDir(), "wider.yaml")
	check(t, os.WriteFile(file, []byte(strings.Replace(r.text, `"orders"`, `"order*"`, 1)), 0o600))
	out, err := r.command("apply", "-f", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "Nothing was changed") {
		t.Errorf("more tables during a backlog: %v\n%s", err, out)
	}
	r.calls.setDown(false)
	r.expect("1:1")
	r.wait(r.name)
	r.edit(`"orders"`, `"order*"`)
	r.write(orderWithRowIn("order_lines", 2))
	r.expect("2:2")
	r.wait(r.name)
	out, err = r.pipeline("replay", r.name, "check", "--since", "1h", "--across-edits").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "may be incomplete") {
		t.Errorf("a replay from before the edit: %v\n%s", err, out)
	}
}
