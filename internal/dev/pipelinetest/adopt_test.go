package pipelinetest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/network/backoff"
)

// behindProxy returns the database under another port.
func behindProxy(t *testing.T, d *database) (*database, *connectortest.Proxy) {
	proxy, alias := connectortest.NewProxy(t, net.JoinHostPort(d.host, d.port)), *d
	_, alias.port, _ = net.SplitHostPort(proxy.Addr())
	return &alias, proxy
}

// TestAdoptionAndChanges starts from a backup, and then changes addresses, a route and the shared steps.
// Nothing may write the untouched rows of the table big.
func TestAdoptionAndChanges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	const backup = `CREATE TABLE big (id int PRIMARY KEY, v int); INSERT INTO big SELECT generate_series(1, 1000), 0;
		CREATE TABLE users (id int PRIMARY KEY, phone text, name text); INSERT INTO users VALUES (1, '11', 'a');
		CREATE TABLE orders (id int PRIMARY KEY, user_id int); INSERT INTO orders VALUES (1, 1);
		CREATE TABLE notes (v int); INSERT INTO notes VALUES (1)`
	execute(t, source.db, backup)
	execute(t, tg.sql.db, backup)
	execute(t, source.db, `UPDATE big SET v = 1 WHERE id = 1; DELETE FROM big WHERE id = 2; INSERT INTO notes VALUES (1);
		CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)`)
	written := tg.sql.texts(t, "SELECT DISTINCT xmin::text FROM big")
	apply := func(from, to, steps, more, want string) {
		t.Helper()
		out := n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], %s
			steps: [{mapping: 'row.without("phone")', tables: [users]}, %s],
			targets: [{name: a, url: "%s", on_existing: adopt}, %s]}`, from, more, steps, to,
			map[bool]string{true: `{name: k, url: "kafka:///${table}", tables: [orders]}`}[want != "create"]))
		if !strings.Contains(out, want) {
			t.Errorf("apply lacks %q:\n%s", want, out)
		}
		n.wait("p")
		requireTexts(t, "versions", tg.sql.texts(t, "SELECT DISTINCT xmin::text FROM big WHERE id > 2"), written...)
		requireTexts(t, "big", tg.sql.texts(t, "SELECT * FROM big WHERE id < 4"), "1 1", "3 0")
	}
	apply(source.url(), tg.url, "", "", "create")
	requireTexts(t, "notes", tg.sql.texts(t, "SELECT v FROM notes"), "1", "1")
	requireTexts(t, "later", tg.sql.texts(t, "SELECT * FROM later"), "1")
	requireTexts(t, "users", tg.sql.texts(t, "SELECT u::text FROM users u WHERE u::text LIKE '%11%'"))

	from, _ := behindProxy(t, source)
	to, _ := behindProxy(t, tg.sql)
	apply(from.url(), to.url(), "", "", "loads into k")
	if out, err := n.pipeline("plan", "q", "--from", source.url(), "--to", tg.url).CombinedOutput(); err == nil ||
		!strings.Contains(string(out), "public.big of pipeline p") {
		t.Errorf("a second writer under another address: %v\n%s", err, out)
	}
	const route = "routes: [{from: later, to: renamed}],"
	apply(from.url(), to.url(), "", route, "compares and repairs in a: public.big")
	requireTexts(t, "renamed", tg.sql.texts(t, "SELECT * FROM renamed"), "1")

	stop := keepInserting(t, source, "orders", 100*time.Millisecond)
	const join = "{join: {table: orders, with: {u: {table: users, on: user_id=id, columns: [name]}}}}"
	apply(from.url(), to.url(), join, route, "loads into a: public.notes, public.orders, public.users")
	requireTexts(t, "joined", tg.sql.texts(t, "SELECT u_name FROM orders WHERE id = 1"), "a")
	apply(from.url(), to.url(), "", route, "compares and repairs in a: public.big")
	stop()
	n.wait("p")
	requireTexts(t, "topic", n.topicChanges("orders"), source.texts(t, "SELECT 'orders INSERT ' || id FROM orders")...)

	execute(t, tg.sql.db, "TRUNCATE big") // only a delete without its row tells
	execute(t, source.db, "DELETE FROM big WHERE id = 9")
	awaitRows(t, tg.sql, "SELECT count(*) FROM big", "998")
}

// keepInserting adds a row to a table after each pause.
func keepInserting(t *testing.T, d *database, table string, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for id := -1; backoff.Sleep(ctx, pause) == nil; id-- {
			if _, err := d.db.Exec(fmt.Sprintf("INSERT INTO %s (id) VALUES (%d)", table, id)); err != nil {
				t.Error(err)
			}
		}
	})
	stop = func() { cancel(); writer.Wait() }
	t.Cleanup(stop)
	return stop
}
