package systest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const joinPipeline = `pipeline: shop
sources: [{url: %q}]
targets: [{url: %q}]
steps:
  - {function: stateless, tables: [customers]}
  - {function: counting, tables: [visits], config: {transform.state.enabled: true}}
  - config: {aggregate.table: orders, aggregate.by: customer_id, aggregate.sum: amount}
  - config:
      join.table: orders
      join.customer.table: customers
      join.customer.on: customer_id=id
      join.customer.columns: name,n
      join.items.table: items
      join.items.on: id=order_id
      join.items.as: list
`

var mysqlDialect = strings.NewReplacer("INSERT INTO", "REPLACE INTO", " ON CONFLICT DO NOTHING", "", "'c' || ", "",
	" ON CONFLICT (id) DO UPDATE SET name = excluded.name", "", "UPDATE items", "UPDATE IGNORE items",
	"(SELECT max(id) + 1 FROM items)", "id + 100")

// Functions, a sum, a lookup and a list in one pipeline equal SQL on the source, after a kill and changes of columns.
func TestStepsEqualSQL(t *testing.T) {
	t.Parallel()
	t.Run("mariadb", func(t *testing.T) { runStepsEqualSQL(t, false) })
	t.Run("mysql", func(t *testing.T) { runStepsEqualSQL(t, true) })
}

func runStepsEqualSQL(t *testing.T, mysql bool) {
	from, to, random := testkit.MariaDB(t), testkit.MariaDB(t), rand.New(rand.NewPCG(*joinSeed, 0))
	if mysql {
		from = testkit.MySQL(t)
	}
	source, sourceName := testkit.Database(t, from)
	target, targetName := testkit.Database(t, to)
	f, _ := nodes(t, 1, "--brokers", embeddedBroker(t))
	u, handlers := pipelineUser{t, f.Nodes[0], source, target}, buildProgram(t, "../bench/handlers")
	history := func() {
		for _, statement := range randomHistory(random, 120) {
			u.writes(mysqlDialect.Replace(statement))
		}
		u.writes("INSERT INTO visits (customer_id) VALUES (1), (2), (1)")
	}
	u.writes("CREATE TABLE customers (id int PRIMARY KEY, name text)",
		"CREATE TABLE orders (id bigint PRIMARY KEY, customer_id int, amount decimal(8,2))",
		"CREATE TABLE items (id int PRIMARY KEY, order_id int, quantity int)",
		"CREATE TABLE visits (id int AUTO_INCREMENT PRIMARY KEY, customer_id int)")
	history()
	for _, name := range []string{"stateless", "counting"} {
		via(t.Context(), t, u.node, "function", "deploy", name, "--command", handlers+" "+name)
	}
	file := filepath.Join(t.TempDir(), "shop.yaml")
	text := fmt.Appendf(nil, joinPipeline, mysqlURLOf(from, sourceName), mysqlURLOf(to, targetName))
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	u.runs("apply -f " + file)
	u.stepsEqualSQL("amount", "quantity")

	history()
	u.node.Kill()
	history()
	if err := cmp.Or(u.node.Start(), u.node.WaitReady(t.Context())); err != nil {
		t.Fatal(err)
	}
	u.stepsEqualSQL("amount", "quantity")
	u.runs("pipeline table reload shop orders")
	history()
	u.stepsEqualSQL("amount", "quantity")

	u.writes("ALTER TABLE orders ADD a int NOT NULL DEFAULT 5, ADD d datetime DEFAULT '2020-01-02 03:04:05'",
		"UPDATE orders SET a = 6 WHERE id = 3", "ALTER TABLE orders RENAME COLUMN a TO b",
		"ALTER TABLE items RENAME COLUMN quantity TO pieces", "UPDATE customers SET name = 'new'")
	u.stepsEqualSQL("amount, b, d", "pieces")
	u.writes("ALTER TABLE items DROP pieces", "ALTER TABLE items ADD pieces int DEFAULT 7")
	u.stepsEqualSQL("amount, b, d", "pieces")

	u.writes("ALTER TABLE customers ADD a text", "INSERT INTO customers VALUES (98, 'x', 'y')")
	u.runs("pipeline wait shop --timeout 3m")
	u.writes("ALTER TABLE customers RENAME COLUMN a TO b", "INSERT INTO customers VALUES (99, 'x', 'z')")
	u.runs("pipeline wait shop --timeout 3m")
	u.reads(target, "SELECT GROUP_CONCAT(b ORDER BY id) FROM customers", "y,z")
}

// stepsEqualSQL compares the results of joinPipeline. It gets the last columns of orders and items.
func (u pipelineUser) stepsEqualSQL(ofOrders, ofItems string) {
	u.t.Helper()
	u.runs("pipeline wait shop --timeout 3m")
	items := fmt.Sprintf(`(SELECT concat('[', coalesce(GROUP_CONCAT('{"id":', id, ',"order_id":', order_id, ',"%s":',
		%[1]s, '}' ORDER BY id), ''), ']') FROM items WHERE order_id = o.id)`, ofItems)
	for _, x := range []struct{ columns, from, copied, table string }{
		{"customer_id, count(*), sum(amount)", "orders GROUP BY customer_id", "customer_id, row_count, sum_amount", "totals"},
		{"id, row_number() OVER (PARTITION BY customer_id ORDER BY id)", "visits", "id, n", "visits"},
		{
			"o.id, name, sign(c.id), " + items + "," + ofOrders, "orders o LEFT JOIN customers c ON c.id = customer_id",
			"id, customer_name, customer_n, items," + ofOrders, "orders",
		},
	} {
		const query = "SELECT concat_ws(BINARY '|', %s) FROM %s"
		want, sourceErr := tablesOf{DB: u.source}.texts(fmt.Sprintf(query, x.columns, x.from))
		got, targetErr := tablesOf{DB: u.target}.texts(fmt.Sprintf(query, x.copied, x.table))
		if err := errors.Join(sourceErr, targetErr); err != nil || !slices.Equal(got, want) {
			u.t.Fatalf("%s: %v\n%s\nwant\n%s", x.table, err, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}
