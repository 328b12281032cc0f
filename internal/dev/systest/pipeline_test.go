package systest

import (
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// pipelineUser works with the command line and two databases.
type pipelineUser struct {
	t              *testing.T
	node           *fleet.Node
	source, target *sql.DB
}

func (u pipelineUser) expect(output string, parts []string) string {
	u.t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(output), " "), part) {
			u.t.Fatalf("the output lacks %q:\n%s", part, output)
		}
	}
	return output
}

func (u pipelineUser) runs(line string, output ...string) string {
	u.t.Helper()
	return u.expect(via(u.t.Context(), u.t, u.node, strings.Fields(line)...), output)
}

func (u pipelineUser) isRefused(line string, output ...string) {
	u.t.Helper()
	u.expect(refusal(u.t.Context(), u.t, u.node, strings.Fields(line)...), output)
}

func (u pipelineUser) writes(statements ...string) {
	u.t.Helper()
	for _, statement := range statements {
		if _, err := u.source.ExecContext(u.t.Context(), statement); err != nil {
			u.t.Fatal(err)
		}
	}
}

func (u pipelineUser) reads(db *sql.DB, query, want string) {
	u.t.Helper()
	var got sql.NullString
	if err := db.QueryRowContext(u.t.Context(), query).Scan(&got); err != nil || got.String != want {
		u.t.Fatalf("%s: %q, %v; want %q", query, got.String, err, want)
	}
}

// finds reads a copy only once after the wait, because the wait promises that all changes have arrived.
func (u pipelineUser) finds(table, want string) {
	u.t.Helper()
	u.runs("pipeline wait shop --timeout 3m")
	u.reads(u.target, "SELECT GROUP_CONCAT(v ORDER BY id) FROM "+table, want)
}

func mysqlURLOf(s testkit.Server, database string) string {
	return fmt.Sprintf("mysql://%s:%s@%s/%s", s.User, s.Password, s.Addr, database)
}

// One pipeline from its plan to its deletion, through a node that forwards to the leader.
func TestPipelineLife(t *testing.T) {
	t.Parallel()
	pg, maria := testkit.PostgreSQL(t), testkit.MariaDB(t)
	source, sourceName := pg.Database(t)
	target, targetName := testkit.Database(t, maria)
	f, cluster := nodes(t, 2, "--brokers", embeddedBroker(t))
	u := pipelineUser{t, f.Nodes[1], source, target}
	u.writes(`CREATE SCHEMA eu; CREATE TABLE orders (id int PRIMARY KEY, v text);
		CREATE TABLE eu.orders (LIKE orders INCLUDING ALL); CREATE TABLE eu_orders (LIKE orders INCLUDING ALL);
		INSERT INTO orders VALUES (1, 'a'), (2, 'b'); INSERT INTO eu.orders VALUES (1, 'x')`)
	ends := " --from " + pg.WithDatabase(sourceName) + " --to " + mysqlURLOf(maria, targetName)
	const objects = `SELECT count(*) + (SELECT count(*) FROM pg_publication) FROM pg_replication_slots
		WHERE database = current_database()`

	u.isRefused("pipeline create shop"+ends, "would both be written to eu_orders")
	u.writes("DROP TABLE eu_orders")
	u.runs("pipeline plan shop"+ends, "eu.orders", "eu_orders", "TARGET TYPE")
	u.reads(source, objects, "0")
	u.reads(target, "SELECT count(*) FROM information_schema.tables WHERE table_schema = DATABASE()", "0")
	const own = "CREATE TABLE orders (id int PRIMARY KEY, v longtext) SELECT 9 AS id, 'own' AS v"
	if _, err := target.ExecContext(t.Context(), own); err != nil {
		t.Fatal(err)
	}
	u.isRefused("pipeline create shop"+ends, "rows that Millrace has not written: orders")
	u.runs("pipeline create shop --replace" + ends)
	u.finds("orders", "a,b")
	u.finds("eu_orders", "x")
	u.runs("pipeline status shop", "shop: streaming", "public.orders streaming 2")
	u.isRefused("pipeline create second"+ends, "of pipeline shop")
	members, err := cluster.Connectors(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	u.isRefused("connector delete "+members[0], "belongs to pipeline shop")

	u.operatesOneTable()
	u.addsRouteAndSteps()

	u.runs("pipeline delete shop --keep-slots", "pg_drop_replication_slot", "Topic millrace.shop.source", "-state")
	u.writes("DELETE FROM orders WHERE id = 1")
	u.runs("pipeline create shop"+ends, "the load replaces their rows")
	u.finds("orders", "b")
	u.runs("pipeline delete shop --clean --json", `"leftovers": []`)
	u.reads(source, objects, "0")
}

func (u pipelineUser) operatesOneTable() {
	u.isRefused("pipeline table pause shop orders", "eu.orders or public.orders")
	u.runs("pipeline table pause shop eu.orders")
	u.writes("INSERT INTO eu.orders VALUES (2, 'y')")
	u.isRefused("pipeline wait shop --timeout 3m", "eu.orders is paused")
	u.runs("pipeline table resume shop eu.orders")
	u.finds("eu_orders", "x,y")

	u.runs("pipeline table remove shop eu.orders")
	u.finds("eu_orders", "x,y")
	u.writes("DELETE FROM eu.orders WHERE id = 1")
	u.finds("eu_orders", "x,y")
	u.runs("pipeline table add shop eu.orders")
	u.finds("eu_orders", "y")

	if _, err := u.target.ExecContext(u.t.Context(), "INSERT INTO eu_orders VALUES (9, 'stray')"); err != nil {
		u.t.Fatal(err)
	}
	u.runs("pipeline table reload shop eu.orders")
	u.finds("eu_orders", "y")
}

func (u pipelineUser) addsRouteAndSteps() {
	dir := u.t.TempDir()
	text := u.runs("pipeline get shop", ":[hidden]@") + `routes: [{from: "eu.*", to: europe_$1}]
steps:
  - {mapping: 'row.change("v", row.v + "1")', tables: [public.orders]}
  - {mapping: 'row.change("v", row.v + "2")'}
  - config: {aggregate.table: public.orders, aggregate.by: v, aggregate.sum: id}
`
	if err := os.WriteFile(filepath.Join(dir, "shop.yaml"), []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
	u.isRefused("apply -f "+dir, "may hide values of table eu.orders") // its reload has saved a row
	u.runs("pipeline undo shop eu.orders --discard")
	u.runs("apply --prune -f "+dir, "loads into target: eu.orders, public.orders, public.totals", "0 to delete")
	u.finds("orders", "a12,b12")
	u.finds("europe_orders", "y2")
	u.reads(u.target, "SELECT count(*) FROM totals", "2")
	u.runs("apply -f "+dir, "unchanged pipeline shop")
}
