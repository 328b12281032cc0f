package pipelinetest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const shopFile = `
pipeline: shop
sources: [{url: "%s"}]
steps:
  - {function: clean-customer, tables: [customers], on_error: suspend-row}
targets:
  - name: warehouse
    url: %s
    steps:
      - {mapping: "row.without('phone')", tables: [customers]}
      - join: {table: orders, with: {customer: {table: customers, on: customer_id=id, as: object}}}
  - {name: events, url: "kafka:///shop.${table}"}
  - {name: trail, url: "audit://%s"}
  - {name: ship, function: ship-order, tables: [orders]}
  - name: alerts
    url: "smtp://%s/?to=sales@example.com&security=none&subject=order {{row.id}}"
    tables: [orders]
    when: "'status' in changed && row.total > 1000"
`

// TestFunctionsAndEvents runs one pipeline with functions, a join and four targets of events.
func TestFunctionsAndEvents(t *testing.T) {
	testkit.Integration(t, "database servers, Python and Node.js")
	t.Parallel()
	for _, c := range [][4]string{
		{"mariadb", "clickhouse", "python", "go"}, {"postgres", "postgres", "go", "typescript"},
	} {
		t.Run(c[0], func(t *testing.T) {
			source := sourceServer(t, c[0])(t)
			runShop(t, source, newTarget(t, c[1], source), c[2], c[3])
		})
	}
}

func runShop(t *testing.T, source *database, warehouse target, cleaner, shipper string) {
	execute(t, source.db, `CREATE TABLE customers (id int PRIMARY KEY, email varchar(50), phone varchar(20));
		CREATE TABLE orders (id int PRIMARY KEY, customer_id int, status varchar(10), total int,
			FOREIGN KEY (customer_id) REFERENCES customers (id) ON DELETE CASCADE);
		INSERT INTO customers VALUES (1, 'Ann@Example.com', '11'), (2, 'BOB@example.com', '22');
		INSERT INTO orders VALUES (1, 1, 'new', 5000), (2, 2, 'new', 10), (3, 2, 'new', 20)`)
	if source.isPostgres() {
		execute(t, source.db, "ALTER TABLE orders REPLICA IDENTITY FULL")
	}
	n, trail := startNode(t), t.TempDir()
	shipped, shipURL := httpInbox(t)
	mails, mailServer := mailInbox(t)
	n.deploy("clean-customer", cleaner, "-")
	n.deploy("ship-order", shipper, shipURL)
	n.apply(fmt.Sprintf(shopFile, source.url(), warehouse.url, trail, mailServer))
	n.wait("shop")

	execute(t, source.db, `INSERT INTO customers VALUES (3, 'Cy@Example.com', '33');
		INSERT INTO orders VALUES (4, 3, 'new', 7); UPDATE orders SET total = 5001 WHERE id = 1;
		UPDATE orders SET status = 'paid' WHERE id IN (1, 4); DELETE FROM customers WHERE id = 2`)
	n.Kill()
	execute(t, source.db, "UPDATE customers SET email = 'Anna@Example.com' WHERE id = 1")
	n.start()
	n.wait("shop")
	execute(t, source.db, "ALTER TABLE customers ADD vip int DEFAULT 0; DELETE FROM orders WHERE id = 4")
	execute(t, source.db, "CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
	n.wait("shop")
	for _, table := range []string{"orders", "later"} {
		output(t, n.pipeline("table", "reload", "shop", table))
	}
	n.wait("shop")
	n.awaitStatus("shop", "shop: streaming")
	// The step that selects the function's changes runs in the same task, and must not count.
	testkit.Eventually(t, *waitLimit, "one instance of the function", func() error {
		f, err := parseJSON[api.Function](output(t, n.command("function", "status", "ship-order", "--json")))
		if err == nil && (len(f.Tasks) != 1 || f.Tasks[0].Instances != 1) {
			return fmt.Errorf("its tasks are %+v", f.Tasks)
		}
		return err
	})

	copies := warehouse.read([]string{"customers", "orders"})
	requireTexts(t, "customers", copies["customers"].texts("id", "email", "vip"),
		source.texts(t, "SELECT id, lower(email) AS email, vip FROM customers")...)
	if slices.Contains(copies["customers"].columns, "phone") {
		t.Error("the warehouse has the column phone")
	}
	for _, r := range copies["orders"].rows {
		customer, err := parseJSON[map[string]any]([]byte(textOf(r["customer"])))
		check(t, err)
		r["email"], r["vip"] = customer["email"], customer["vip"]
	}
	requireTexts(t, "orders", copies["orders"].texts("id", "status", "total", "email", "vip"), source.texts(t,
		"SELECT o.id, status, total, lower(email) AS email, vip FROM orders o JOIN customers c ON c.id = customer_id")...)

	ofLog := []string{
		"orders INSERT 4", "orders UPDATE 1", "orders UPDATE 1", "orders UPDATE 4", "orders DELETE 2", "orders DELETE 3",
		"orders DELETE 4",
	}
	all := append([]string{
		"customers INSERT 1", "customers INSERT 2", "orders INSERT 1", "orders INSERT 2", "orders INSERT 3",
		"customers INSERT 3", "customers DELETE 2", "customers UPDATE 1", "later INSERT 1",
	}, ofLog...)
	requireTexts(t, "topics", n.topicChanges("shop.customers", "shop.orders", "shop.later"), all...)
	requireTexts(t, "audit log", auditedChanges(t, trail), all...)

	var calls []string // a call can be repeated, but only with its ID
	for _, call := range slices.Compact(slices.Sorted(slices.Values(shipped.all()))) {
		calls = append(calls, call[strings.IndexByte(call, '|')+1:])
	}
	requireTexts(t, "calls", calls, ofLog...)
	got := mails.all() // a kill can repeat a mail
	isOther := func(mail string) bool { return !strings.Contains(mail, "Subject: order 1\n") }
	if len(got) == 0 || slices.ContainsFunc(got, isOther) {
		t.Errorf("mails: %q", got)
	}
}
