package systest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// guardedTable is a table in a database, with the keys that reach it.
type guardedTable struct {
	db           *sql.DB
	source, sink map[string]string
	topic        string
}

// guardedTables returns a MariaDB and a PostgreSQL table. The configs have no password.
func guardedTables(t *testing.T) (my, pg guardedTable) {
	t.Helper()
	table := func(db *sql.DB, class, name, schema, addr, user, password string) guardedTable {
		file := filepath.Join(t.TempDir(), "password")
		_, err := db.Exec("CREATE TABLE items (id int PRIMARY KEY)")
		if err := errors.Join(err, os.WriteFile(file, []byte(password), 0o600)); err != nil {
			t.Fatal(err)
		}
		host, port, _ := net.SplitHostPort(addr)
		return guardedTable{db: db, topic: class + "." + schema + ".items", source: map[string]string{
			"connector.class": class, "topic.prefix": class, "table.include.list": schema + ".items",
			"database.hostname": host, "database.port": port, "database.user": user, "password.file": file,
		}, sink: map[string]string{
			"connector.class": "sql", "connection.url": class + "://" + addr + "/" + name, "connection.user": user,
			"password.file": file, "table.name.format": "copy", "insert.mode": "insert", // a repeated row would fail
		}}
	}
	m, p := testkit.MariaDB(t), testkit.PostgreSQL(t)
	db, name := testkit.Database(t, m)
	my = table(db, "mysql", name, name, m.Addr, m.User, m.Password)
	db, name = p.Database(t)
	pg = table(db, "postgres", name, "public", p.Addr, p.User, p.Password)
	pg.source["database.dbname"], pg.source["slot.name"] = name, name
	my.sink["topics"], pg.sink["topics"] = pg.topic, my.topic
	return my, pg
}

func (g guardedTable) insert(t *testing.T, id int) {
	t.Helper()
	if _, err := g.db.Exec(fmt.Sprintf("INSERT INTO items VALUES (%d)", id)); err != nil {
		t.Fatal(err)
	}
}

func (g guardedTable) awaitCopy(t *testing.T, rows int) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the copy is complete", func() error {
		var n int
		if err := g.db.QueryRow("SELECT count(*) FROM copy").Scan(&n); err != nil || n != rows {
			return fmt.Errorf("%d of %d rows: %w", n, rows, err)
		}
		return nil
	})
}

// Both sources, both dialects of the sink and verify use OpenSSH. The tunnels die while rows are written.
func TestTunnelsDieUnderLoad(t *testing.T) {
	t.Parallel()
	tunnel := testkit.Bastion(t)
	link := connectortest.NewProxy(t, tunnel["ssh.host"])
	tunnel["ssh.host"] = link.Addr()
	my, pg := guardedTables(t)
	_, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	configs := map[string]map[string]string{"my": my.source, "pg": pg.source, "to-my": my.sink, "to-pg": pg.sink}
	my.insert(t, 0)
	pg.insert(t, 0)
	link.Down()
	for name, config := range configs {
		maps.Copy(config, tunnel)
		if _, err := c.Create(t.Context(), name, config); err == nil || !strings.Contains(err.Error(), "SSH tunnel") {
			t.Fatalf("%s without its bastion: %v", name, err)
		}
	}
	link.Up()
	for name, config := range configs {
		create(t.Context(), t, c, name, config)
	}
	for id := 1; id <= 201; id++ {
		switch id % 100 {
		case 1:
			my.awaitCopy(t, id)
			pg.awaitCopy(t, id)
		case 50:
			link.Down()
		case 70:
			link.Up()
		}
		my.insert(t, id)
		pg.insert(t, id)
	}
	millrace(t.Context(), t, c, "verify", "table", "--source", "my", "--sink", "to-pg")
}

// The real Vault drops the leased users of a source and a sink while rows are written.
func TestVaultLeasesExpireUnderLoad(t *testing.T) {
	t.Parallel()
	my, pg := guardedTables(t)
	address, prefix := startVault(t)
	my.source["database.user"], my.sink["connection.user"] = "${vault:db/creds/r:username}", "${vault:db/creds/r:username}"
	my.source["database.password"] = "${vault:db/creds/r:password}"
	my.sink["connection.password"] = "${vault:db/creds/r:password}"
	pg.sink["connection.password"], my.sink["topics"] = "${vault:secret/data/pg:password}", my.topic
	_, c := nodes(t, 1, "--brokers", embeddedBroker(t), "--vault-address", address, "--vault-token", "test")
	my.insert(t, 0)
	for name, config := range map[string]map[string]string{"my": my.source, "to-my": my.sink, "to-pg": pg.sink} {
		delete(config, "password.file")
		create(t.Context(), t, c, name, config)
	}
	my.awaitCopy(t, 1)
	var first string
	if err := my.db.QueryRow("SELECT user FROM mysql.user WHERE user LIKE ?", prefix+"%").Scan(&first); err != nil {
		t.Fatal(err)
	}
	rows := 1
	testkit.Eventually(t, time.Minute, "the first user and its connections are gone", func() error {
		my.insert(t, rows)
		rows++
		var n int
		err := my.db.QueryRow(`SELECT (SELECT count(*) FROM mysql.user WHERE user = ?) +
			(SELECT count(*) FROM information_schema.processlist WHERE user = ?)`, first, first).Scan(&n)
		if err != nil || n > 0 {
			return fmt.Errorf("%d remain: %w", n, err)
		}
		return nil
	})
	my.insert(t, rows)
	my.awaitCopy(t, rows+1)
	pg.awaitCopy(t, rows+1)
}

// startVault returns the address of a Vault that leases MariaDB users, and the prefix of their names.
func startVault(t *testing.T) (address, prefix string) {
	t.Helper()
	addr, prefix := testkit.FreePort(t), testkit.UniqueName("v")
	ctx, stop := context.WithCancel(context.WithoutCancel(t.Context()))
	testkit.Background(t, exec.CommandContext(ctx, testkit.Package(t, "vault")+"/bin/vault", "server", "-dev",
		"-dev-no-store-token", "-dev-root-token-id=test", "-dev-listen-address="+addr))
	t.Cleanup(stop)
	vault := api.NewClient("http://" + addr + "/v1")
	vault.Token = "test"
	put := func(path string, body map[string]any) {
		testkit.Eventually(t, time.Minute, path, func() error { return vault.Do(ctx, http.MethodPut, path, body, nil) })
	}
	put("/secret/data/pg", map[string]any{"data": map[string]string{"password": testkit.PostgreSQL(t).Password}})
	put("/sys/mounts/db", map[string]any{"type": "database"})
	put("/db/config/my", map[string]any{
		"plugin_name": "mysql-database-plugin", "connection_url": testkit.MariaDB(t).DSN, "allowed_roles": "r",
		"username_template": prefix + "{{random 4}}",
	})
	put("/db/roles/r", map[string]any{
		"db_name": "my", "default_ttl": "15s", "max_ttl": "30s",
		"creation_statements": "CREATE USER '{{name}}'@'%' IDENTIFIED BY '{{password}}'; GRANT ALL ON *.* TO '{{name}}'@'%'",
	})
	t.Cleanup(func() { put("/sys/leases/revoke-prefix/db", map[string]any{}) })
	return "http://" + addr, prefix
}
