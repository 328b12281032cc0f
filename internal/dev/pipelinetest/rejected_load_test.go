package pipelinetest

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// MariaDB rejects the LOAD DATA of a transaction's last batch, and the driver closes the connection.
// The sink no longer holds the earlier batches, so the worker must read them again for the same task.
func TestRejectedLoadInLargeTransaction(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const rows = 20_000
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{startNode(t), source, newTarget(t, "mariadb", source)}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, price int, note text)",
		fmt.Sprintf("INSERT INTO orders SELECT n, 1, 'new' FROM generate_series(1, %d) n", rows))
	r.command("create", "copy", "--from", source.url(), "--to", r.tg.url)
	r.requireEqual("copy", r.source, r.tg)

	execute(t, r.tg.sql.db, "ALTER TABLE orders ADD CONSTRAINT positive_price CHECK (price > 0)")
	// The transaction has 40 MB. Its last 1,000 rows are invalid, so that a LOAD DATA includes one.
	r.write(fmt.Sprintf("UPDATE orders SET note = repeat(md5(id::text), 60), price = (id <= %d)::int", rows-1000))
	r.await("the constraint in the status", func() bool { return strings.Contains(string(r.status()), "positive_price") })
	r.awaitState("orders", "suspended")
	log := r.Log(math.MaxInt64)
	if switches := strings.Count(log, "writing with INSERT until the task restarts"); switches != 1 {
		t.Errorf("%d tasks have switched to INSERT, want 1:\n%s", switches, log)
	}

	execute(t, r.tg.sql.db, "ALTER TABLE orders DROP CONSTRAINT positive_price")
	r.awaitState("orders", "streaming")
	r.requireEqual("copy", r.source, r.tg)
}
