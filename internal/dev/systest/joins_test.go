package systest

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var joinSeed = flag.Uint64("join.seed", 1, "the seed of TestJoinsEqualSQL")

// sameRows waits until two queries on PostgreSQL return the same columns and rows.
func sameRows(t *testing.T, from tablesOf, query string, to tablesOf, copied string) {
	t.Helper()
	const asJSON = "SELECT to_jsonb(q)::text FROM (%s) q"
	want, err := from.texts(fmt.Sprintf(asJSON, query))
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 45*time.Second, copied, func() error {
		got, err := to.texts(fmt.Sprintf(asJSON, copied))
		if err != nil || slices.Equal(got, want) {
			return err
		}
		at := 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		return fmt.Errorf("%d rows, want %d; they differ at\n%.400s\nwant\n%.400s", len(got), len(want),
			strings.Join(got[at:], "\n"), strings.Join(want[at:], "\n"))
	})
}

// randomHistory returns statements that move children, set foreign keys to NULL, and leave orphans.
func randomHistory(r *rand.Rand, n int) (statements []string) {
	orNull := func(limit int) string {
		if r.IntN(6) == 0 {
			return "NULL"
		}
		return fmt.Sprint(r.IntN(limit))
	}
	for range n {
		customer, order, item := 1+r.IntN(8), r.IntN(25), r.IntN(60)
		choices := []string{
			fmt.Sprintf("INSERT INTO customers VALUES (%d, 'c' || %s) ON CONFLICT (id) DO UPDATE SET name = excluded.name",
				customer, orNull(99)),
			fmt.Sprintf("INSERT INTO orders VALUES (%d, %s, %s / 100.0) ON CONFLICT DO NOTHING", order, orNull(9), orNull(9999)),
			fmt.Sprintf("INSERT INTO items VALUES (%d, %s, 1) ON CONFLICT DO NOTHING", item, orNull(25)),
			fmt.Sprintf("UPDATE orders SET customer_id = %s WHERE id = %d", orNull(9), order),
			fmt.Sprintf("UPDATE orders SET amount = %s / 100.0 WHERE id = %d", orNull(9999), order),
			fmt.Sprintf("UPDATE items SET order_id = %s, quantity = quantity + 1 WHERE id %% 20 = %d", orNull(25), item),
			fmt.Sprintf("UPDATE items SET id = (SELECT max(id) + 1 FROM items) WHERE id = %d", item),
			fmt.Sprintf("DELETE FROM %s WHERE id = %d", []string{"customers", "orders", "items"}[r.IntN(3)], 1+order),
		}
		statements = append(statements, choices[r.IntN(len(choices))])
	}
	return statements
}

var joinSteps = []struct{ name, tables, config, query string }{
	{
		"totals", "orders", "aggregate.table orders aggregate.by customer_id aggregate.sum amount",
		`SELECT coalesce(customer_id::text, '\N') group_key, customer_id, count(*) row_count, sum(amount) sum_amount
		FROM orders GROUP BY customer_id`,
	},
	{
		"orders", "orders|customers|items", `join.table orders join.items.table items join.items.on id=order_id
		join.items.as list join.customer.table customers join.customer.on customer_id=id join.customer.as object`,
		`SELECT o.*, (SELECT to_jsonb(c) FROM customers c WHERE c.id = customer_id) customer,
		(SELECT coalesce(jsonb_agg(i ORDER BY id), '[]') FROM items i WHERE order_id = o.id) items FROM orders o`,
	},
	{
		"items", "items|orders", `join.table items join.order.table orders join.order.on order_id=id
		join.order.columns amount join.order.missing drop`,
		"SELECT i.*, o.amount order_amount FROM items i JOIN orders o ON o.id = order_id",
	},
}

// After random histories with kills, re-reads and a truncation, joins and sums equal the same queries on the source.
// They run on topics with three partitions, and as a chain on a stream topic.
func TestJoinsEqualSQL(t *testing.T) {
	t.Parallel()
	ctx, random := t.Context(), rand.New(rand.NewPCG(*joinSeed, 0))
	from, ofTopics, ofStream := postgresTables(t, "p"), postgresTables(t, ""), postgresTables(t, "")
	from.run(t, "CREATE TABLE customers (id int PRIMARY KEY, name text)",
		"CREATE TABLE orders (id bigint PRIMARY KEY, customer_id int, amount numeric(8,2), note text)",
		"CREATE TABLE items (id int PRIMARY KEY, order_id int, quantity int)",
		// The log lacks this note in updates, and a change of customer 0 needs several transactions.
		"ALTER TABLE orders ALTER note SET STORAGE EXTERNAL", "INSERT INTO orders VALUES (0, 1, 1, repeat('n', 5000))",
		"INSERT INTO customers VALUES (0, 'big')", "INSERT INTO orders SELECT n, 0, 1 FROM generate_series(100, 1200) n")
	from.run(t, randomHistory(random, 150)...)
	f, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	source := plus(from.source, "table.events.enabled", "true")
	create(ctx, t, cluster, "topics", plus(source, "topic.creation.default.partitions", "3"))
	statusSays(t, cluster, "topics", "streaming", true)
	stream := "stream"
	create(ctx, t, cluster, stream, plus(source, "stream.topic", stream, "topic.prefix", "s",
		"slot.name", source["slot.name"]+"2", "publication.name", "second"))
	for _, step := range joinSteps {
		config := plus(map[string]string{"connector.class": "transform"}, strings.Fields(step.config)...)
		create(ctx, t, cluster, step.name, plus(config, "topics.regex", `p\.public\.(`+step.tables+")",
			"transform.output.topic", step.name))
		next := "stream-" + step.name
		create(ctx, t, cluster, next, plus(config, "topics", stream, "transform.output.topic", next,
			"topic.creation.default.partitions", "1"))
		stream = next
	}
	sink := map[string]string{"connector.class": "sql", "schema.evolution": "evolve", "truncate.enabled": "true"}
	create(ctx, t, cluster, "copy", plus(sink, "connection.url", ofTopics.url, "topics", "totals,orders,items"))
	create(ctx, t, cluster, "stream-copy", plus(sink, "connection.url", ofStream.url, "topics", stream))
	kill := func() {
		from.run(t, "UPDATE customers SET name = name || '+' WHERE id = 0")
		from.run(t, randomHistory(random, 40)...)
		f.Nodes[0].Kill()
		if err := f.Nodes[0].Start(); err != nil {
			t.Fatal(err)
		}
	}
	reread := func() {
		s := api.Signal{Type: "execute-snapshot", Data: []byte(`{"data-collections":["public.orders"]}`)}
		testkit.Eventually(t, 30*time.Second, s.Type, func() error {
			return errors.Join(cluster.Signal(ctx, "topics", s), cluster.Signal(ctx, "stream", s))
		})
	}
	for round, disturb := range []func(){func() {}, kill, reread, func() { from.run(t, "TRUNCATE items"); kill() }} {
		t.Logf("seed %d, round %d", *joinSeed, round)
		disturb()
		from.run(t, randomHistory(random, 150)...)
		for _, step := range joinSteps {
			sameRows(t, from, step.query, ofTopics, "TABLE "+step.name)
			sameRows(t, from, step.query, ofStream, "TABLE "+step.name)
		}
	}
}

// SQL ignores the padding of char(n) when it compares values.
func TestJoinOfPaddedText(t *testing.T) {
	t.Parallel()
	ctx, from, to := t.Context(), postgresTables(t, "p"), postgresTables(t, "")
	from.run(t, "CREATE TABLE orders (id int PRIMARY KEY, code char(5))", "INSERT INTO orders VALUES (1, 'ab')",
		"CREATE TABLE countries (code varchar(9) PRIMARY KEY, name text)", "INSERT INTO countries VALUES ('ab', 'AB')")
	_, cluster := nodes(t, 1, "--brokers", embeddedBroker(t))
	create(ctx, t, cluster, "source", plus(from.source, "stream.topic", "stream", "table.events.enabled", "true"))
	create(ctx, t, cluster, "join", map[string]string{
		"connector.class": "transform", "topics": "stream", "transform.output.topic": "joined", "join.table": "orders",
		"join.c.table": "countries", "join.c.on": "code=code", "join.c.columns": "name",
	})
	create(ctx, t, cluster, "copy", map[string]string{
		"connector.class": "sql", "connection.url": to.url, "schema.evolution": "evolve", "topics": "joined",
	})
	sameRows(t, from, "SELECT id, name c_name FROM orders LEFT JOIN countries USING (code)",
		to, "SELECT id, c_name FROM orders")
}
