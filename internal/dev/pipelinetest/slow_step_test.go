package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestSlowStep changes a table's rows, columns and name while it queues for a step, and kills the node.
func TestSlowStep(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			testSlowStep(t, kind)
		})
	}
}

func testSlowStep(t *testing.T, kind string) {
	t.Helper()
	source, n := sourceServer(t, kind)(t), startNode(t)
	tg, service := newTarget(t, "postgres", source), n.deployPaid("f")
	run := func(statements ...string) {
		for _, statement := range statements {
			execute(t, source.db, statement)
		}
	}
	insert := func(table string, from, to int) {
		var rows []string
		for id := from; id <= to; id++ {
			rows = append(rows, fmt.Sprintf("(%d, 1, 'pin-0815')", id))
		}
		run("INSERT INTO " + table + " (id, v, pin) VALUES " + strings.Join(rows, ","))
	}
	run("CREATE TABLE orders (id int PRIMARY KEY, v int, pin text)", "CREATE TABLE other (id int PRIMARY KEY)",
		"CREATE TABLE orders_old (id int PRIMARY KEY, v int, pin text)")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{name: copy, url: %q}], verify: {every: "off"},
		steps: [{function: f, tables: ["orders*"], on_slow: queue, config: {function.renames.accepted: "*"}},
			{mapping: 'row.change("pin", "*")', tables: ["orders*"]}]}`, source.url(), tg.url))
	n.wait("p")

	service.delayMS.Store(400)
	insert("orders", 1, 300)
	insert("orders_old", 1, 10)
	run("UPDATE orders SET v = 2 WHERE id <= 100", "UPDATE orders SET id = 1000 WHERE id = 1",
		"DELETE FROM orders WHERE id = 2", "ALTER TABLE orders ADD note text", "UPDATE orders SET note = 'x' WHERE id = 3",
		"TRUNCATE orders_old")
	insert("orders_old", 11, 12)
	run("ALTER TABLE orders_old RENAME TO orders_archive")
	insert("orders_archive", 13, 13)
	run("INSERT INTO other VALUES (1)")
	awaitRows(t, tg.sql, "SELECT id FROM other", "1")
	n.awaitStatus("p", "orders queue in Kafka", "catching-up")
	for topic := range strings.FieldsSeq(string(output(t, n.command("topic", "list")))) {
		tail := n.command("topic", "tail", topic, "--from-beginning", "--follow=false")
		if strings.HasPrefix(topic, "millrace.p.") && strings.Contains(string(output(t, tail)), "pin-0815") {
			t.Errorf("topic %s has a masked value", topic)
		}
	}

	n.Kill()
	service.delayMS.Store(0)
	n.start()
	n.wait("p")
	requireTexts(t, "parked", n.parked("p"))
	const totals = "SELECT count(*), sum(v), max(id), count(note) AS notes, max(pin) AS pin FROM orders"
	requireTexts(t, "orders", tg.sql.texts(t, totals), "299 398 1000 1 *")
	requireTexts(t, "archive", tg.sql.texts(t, "SELECT id, pin FROM orders_archive"), "11 *", "12 *", "13 *")
}
