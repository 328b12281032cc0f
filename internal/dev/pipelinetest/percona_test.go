package pipelinetest

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/network/backoff"
)

// TestPerconaSchemaChange runs pt-online-schema-change on a parent table and its child while both get writes.
func TestPerconaSchemaChange(t *testing.T) {
	testkit.Integration(t, "database servers")
	source := sourceServer(t, "mariadb")(t)
	tg, tool, n := newTarget(t, "postgres", source), unpack(t, "percona")+"/bin/pt-online-schema-change", startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, v int, price decimal(9,2))
		SELECT seq id, seq v, seq/7 price FROM seq_1_to_3000;
		CREATE TABLE items (id int PRIMARY KEY, o int, FOREIGN KEY (o) REFERENCES orders(id) ON DELETE CASCADE)
		SELECT id, id o FROM orders`)
	output(t, n.pipeline("create", "shop", "--from", source.url(), "--to", tg.url, "--wait"))
	const rebuild = "--alter-foreign-keys-method=rebuild_constraints"
	for i, args := range [][]string{
		{"orders", "ADD note varchar(9) NOT NULL DEFAULT 'new'", rebuild},
		{"items", "ADD token char(36) DEFAULT uuid()", "--no-drop-old-table"},
		{"items", "ADD never int", "--no-swap-tables"},
		{"items", "CHANGE token code char(36)", "--no-check-alter"},
		{"orders", "MODIFY price decimal(9,1)", rebuild},
		{"items", "ADD kind int DEFAULT 0, ADD UNIQUE (kind)", "--no-check-unique-key-change"}, // this loses rows
	} {
		t.Log(args)
		stop := keepOrdering(t, source)
		if i == 3 {
			n.Kill()
		}
		dsn := fmt.Sprintf("h=%s,P=%s,u=%s,p=%s,D=%s,t=%s",
			source.host, source.port, source.appUser, source.appSecret, source.name, args[0])
		output(t, exec.Command(tool, dsn, "--alter", args[1], args[2], "--execute", "--chunk-size=500", "--sleep=0.2",
			"--no-version-check", "--recursion-method=none"))
		if stop(); i == 3 {
			n.start()
		}
		n.prints("2 of 2 tables are equal", "verify", "shop")
		execute(t, source.db, "DROP TABLE IF EXISTS _items_old; DELETE FROM orders ORDER BY id DESC LIMIT 200")
		n.requireEqual("shop", source, tg)
	}
	for _, copied := range tg.sql.tables(t) {
		if copied.name != "orders" && copied.name != "items" && !strings.HasPrefix(copied.name, "millrace_") {
			t.Errorf("the target has the table %s", copied.name)
		}
	}
	execute(t, source.db, "CREATE TABLE _orders_new (id int PRIMARY KEY) SELECT 1 id")
	output(t, n.pipeline("wait", "shop"))
	n.awaitStatus("shop", "are not copied: "+source.name+"._orders_new") // the source reports once a second
	output(t, n.pipeline("table", "reload", "shop", "_orders_new"))
	n.requireEqual("shop", source, tg)
}

// keepOrdering writes until the returned function is called. It ignores errors, because the tool causes deadlocks.
func keepOrdering(t *testing.T, d *database) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for backoff.Sleep(ctx, 50*time.Millisecond) == nil {
			_, _ = d.db.Exec(`SET @o=floor(rand()*3000); UPDATE orders SET v=v+1 WHERE id=@o+1;
				DELETE FROM orders WHERE id=@o; INSERT INTO orders (id) VALUES (@o); INSERT INTO items (id, o) VALUES (-@o, @o)`)
		}
	})
	return func() { cancel(); writer.Wait() }
}
