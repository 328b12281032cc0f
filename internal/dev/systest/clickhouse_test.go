package systest

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

var sqlBlock = regexp.MustCompile("(?ms)^```sql\n(.*?)^```$")

// zeros are those at a decimal's end.
var zeros = regexp.MustCompile(`(\.\d*?[1-9])0+\b|\.0+\b`)

// Docs: the guide's own files and statements, on real servers, while orders change, whose notes are too big for PostgreSQL to log them again, a column is added and a worker is killed: the tables are equal, and so is the answer to
// the guide's question.
func TestGuidePostgreSQLToClickHouse(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	pg := testkit.PostgreSQL(t)
	db, name := pg.Database(t)
	house := testkit.ClickHouseServer(t).Database(t)
	const page = examples + "ClickHouse"
	statements := sqlBlock.FindAllStringSubmatch(guideText(t, page), -1)
	exec := func(q string) {
		t.Helper()
		if _, err := db.ExecContext(ctx, q); err != nil {
			t.Fatalf("%s: %v", q, err)
		}
	}
	exec("CREATE TABLE customers (id bigint PRIMARY KEY, name text, country text)")
	exec("CREATE TABLE orders (id bigint PRIMARY KEY, customer_id bigint, status text, total numeric(12,2), note text, placed_at timestamptz)")
	exec("INSERT INTO customers SELECT i, 'customer ' || i, (ARRAY['de','fr','cn','br'])[1+i%4] FROM generate_series(1,500) i")
	exec("INSERT INTO orders SELECT i, 1+i%500, 'new', i/100.0, (SELECT string_agg(md5((i*j)::text), '') FROM generate_series(1,100) j), '2024-02-29 10:11:12.123456+00'::timestamptz + i * interval '1 s' FROM generate_series(1,5000) i")
	host, port, _ := strings.Cut(house.Addr, ":")
	broker := embeddedBroker(t)
	passwords := []string{"SHOP_PASSWORD=" + pg.Password, "WAREHOUSE_PASSWORD=" + house.Password}
	f, cluster := nodesWithEnv(t, passwords, 3, "--brokers", broker)
	for _, c := range guide(t, page, map[string]string{
		`"postgres.example", "database.port": "5432", "database.dbname": "shop"`: fmt.Sprintf(`%q, "database.port": %q, "database.dbname": %q`, pg.Host(), pg.Port(), name), `"cdc"`: fmt.Sprintf("%q", pg.User),
		`"clickhouse.example", "database": "warehouse"`: fmt.Sprintf(`%q, "port": %q, "ssl": "false", "database": %q`, host, port, house.Name), `"loader"`: fmt.Sprintf("%q", house.User),
	}) {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logState(t, fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}, broker, []string{"shop", "warehouse"}, []string{"shop.public.orders", "shop.public.customers"})
		}
	})
	running(ctx, t, cluster)
	change := func(from int) {
		t.Helper()
		exec(fmt.Sprintf("UPDATE orders SET status='paid', total=total+1 WHERE id%%3=%d", from%3))
		exec(fmt.Sprintf("DELETE FROM orders WHERE id%%97=%d", from%97))
		exec(fmt.Sprintf("INSERT INTO orders (id,customer_id,status,total,placed_at) SELECT i, 1+i%%500, 'late', 9.99, now() FROM generate_series(%d,%d) i", 10_000+100*from, 10_099+100*from))
		exec(fmt.Sprintf("UPDATE customers SET country='jp' WHERE id=%d", 1+from))
		exec(fmt.Sprintf("UPDATE orders SET id=id+1000000 WHERE id=%d", 10_000+100*from))
	}
	for i := range 10 {
		change(i)
	}
	exec("ALTER TABLE orders ADD COLUMN coupon text")
	exec("UPDATE orders SET coupon='spring' WHERE id%10=0")
	killOne(ctx, t, f, cluster, "worker", "warehouse")
	for i := range 10 {
		change(10 + i)
	}
	equal := func(what, ours, theirs string) {
		t.Helper()
		want := tableRows(ctx, t, db, ours)
		for i := range want {
			want[i] = zeros.ReplaceAllString(want[i], "$1")
		}
		slices.Sort(want)
		testkit.Eventually(t, time.Minute, what, func() error {
			got := house.Query(t, theirs)
			for i := range got {
				got[i] = zeros.ReplaceAllString(got[i], "$1") // servers differ in whether they write them
			}
			slices.Sort(got)
			for i := range want {
				if i == len(got) || got[i] != want[i] {
					return fmt.Errorf("%d rows, want %d; the first that differs: %q", len(got), len(want), want[i])
				}
			}
			if len(got) > len(want) {
				return fmt.Errorf("%d rows, want %d", len(got), len(want))
			}
			return nil
		})
	}
	testkit.Eventually(t, time.Minute, "the tables and the new column are there", func() error {
		if n := house.Query(t, "SELECT count() FROM system.columns WHERE database=currentDatabase() AND name IN ('coupon','country')"); n[0] != "2" {
			return fmt.Errorf("%s of 2 columns", n[0])
		}
		return nil
	})
	equal("the orders are equal", `SELECT id, customer_id, status, total::float8, coalesce(md5(note),''), to_char(placed_at AT TIME ZONE 'UTC','YYYY-MM-DD HH24:MI:SS.US'), coalesce(coupon,'') FROM orders`,
		"SELECT id, customer_id, status, toFloat64(total), if(isNull(note),'',lower(hex(MD5(ifNull(note,''))))), toString(placed_at), ifNull(coupon,'') FROM orders FINAL WHERE NOT _deleted")
	equal("the answer is equal", "SELECT country, count(*), sum(total)::float8 FROM orders JOIN customers c ON c.id=customer_id GROUP BY country", statements[len(statements)-1][1])
}

// tableRows are a query's rows as ClickHouse prints them.
func tableRows(ctx context.Context, t *testing.T, db *sql.DB, q string) (out []string) {
	t.Helper()
	rows, err := db.QueryContext(ctx, q)
	if err != nil {
		t.Fatalf("%s: %v", q, err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		t.Fatal(err)
	}
	for rows.Next() {
		row, into := make([]string, len(columns)), make([]any, len(columns))
		for i := range row {
			into[i] = &row[i]
		}
		if err := rows.Scan(into...); err != nil {
			t.Fatal(err)
		}
		out = append(out, strings.Join(row, "\t"))
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}
