package systest

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The manual's search sink, from MySQL: after inserts, updates and deletes, with the node killed
// between them, OpenSearch has MySQL's rows and no others.
func TestGuideElasticsearch(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs servers, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 3*time.Minute)
	defer cancel()
	server, search := testkit.MySQL(t), testkit.Search(t, "opensearch")
	db, name := testkit.Database(t, server)
	prefix := search.Prefix(t)
	broker := embeddedBroker(t)
	f, cluster := nodesWithEnv(t, []string{"SEARCH_PASSWORD=secret"}, 1, "--brokers", broker)
	exec := func(statements ...string) {
		t.Helper()
		for _, q := range statements {
			if _, err := db.ExecContext(ctx, q); err != nil {
				t.Fatalf("%s: %v", q, err)
			}
		}
	}
	exec("CREATE TABLE orders (id INT PRIMARY KEY AUTO_INCREMENT, customer VARCHAR(40), price DECIMAL(10,2))",
		"INSERT INTO orders (customer, price) WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<500) "+
			"SELECT CONCAT('customer ', i), i/4 FROM n")
	create(ctx, t, cluster, "shop", map[string]string{
		"connector.class": "mysql", "database.hostname": server.Host(), "database.port": server.Port(),
		"database.user": server.User, "database.password": server.Password, "topic.prefix": "shop",
		"table.include.list": name + ".orders",
	})
	for _, c := range guide(t, examples+"Search", map[string]string{
		"shop.shop.orders": "shop." + name + ".orders", "https://search.example:9200": search.URL, "shop-": prefix,
	}) {
		c.Config["versions.index"] = prefix + "versions" // the tests share the server
		create(ctx, t, cluster, c.Name, c.Config)
	}
	equal := func() error {
		rows, err := db.QueryContext(ctx, "SELECT id, customer, price FROM orders")
		if err != nil {
			return err
		}
		defer rows.Close()
		got, n := search.Documents(t, prefix+"orders"), 0
		for rows.Next() {
			var id int
			var customer, price string
			if err := rows.Scan(&id, &customer, &price); err != nil {
				return err
			}
			n++
			want := fmt.Sprintf(`{"id":%d,"customer":%q,"price":%s}`, id, customer, price)
			if d := string(got[strconv.Itoa(id)]); d != want {
				return fmt.Errorf("document %s, want %s", d, want)
			}
		}
		if len(got) != n {
			return fmt.Errorf("%d documents, want %d", len(got), n)
		}
		return rows.Err()
	}
	testkit.Eventually(t, time.Minute, "the index has the snapshot", equal)
	exec("UPDATE orders SET price=price+1 WHERE id%3=0", "DELETE FROM orders WHERE id%5=0")
	f.Nodes[0].Kill()
	exec("UPDATE orders SET customer='Ann' WHERE id%7=0", "UPDATE orders SET id=id+1000 WHERE id<20")
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the index follows", equal)
}
