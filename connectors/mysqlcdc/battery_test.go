package mysqlcdc

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The battery of all connectors, on both servers. Poison is a statement in a log that should have rows.
func TestBattery(t *testing.T) {
	for kind, get := range map[string]func(testing.TB) testkit.Server{"mariadb": testkit.MariaDB, "mysql": testkit.MySQL} {
		t.Run(kind, func(t *testing.T) {
			connectortest.Source{
				Class: "mysql",
				Origin: func(t testing.TB, via func(string) string) connectortest.Origin {
					srv := get(t)
					db, name := testkit.Database(t, srv)
					exec := func(ctx context.Context, sql string, args ...any) error {
						_, err := db.ExecContext(ctx, sql, args...)
						return err
					}
					if err := exec(t.Context(), "CREATE TABLE orders (id INT PRIMARY KEY, v INT, filler LONGTEXT)"); err != nil {
						t.Fatal(err)
					}
					c := connectortest.Small(config(srv, name), "incremental.snapshot.chunk.size", "10", "max.batch.size", "7")
					c["database.hostname"], c["database.port"], _ = net.SplitHostPort(via(srv.Addr))
					return connectortest.Origin{
						Config: c,
						Write: func(ctx context.Context, items []connectortest.Item, text string) error {
							var rows []string
							for _, i := range items {
								rows = append(rows, fmt.Sprintf("(%d,%d,'%s')", i.Key, i.Version, text))
							}
							return exec(ctx, "INSERT INTO orders VALUES "+strings.Join(rows, ",")+" ON DUPLICATE KEY UPDATE v=VALUES(v), filler=VALUES(filler)")
						},
						Poison: func(ctx context.Context) error {
							return exec(ctx, "SET SESSION binlog_format=STATEMENT; UPDATE orders SET v=v; SET SESSION binlog_format=ROW")
						},
					}
				},
				Poison: "binlog_format",
				Wrong: []connectortest.Wrong{
					{Key: "snapshot.mode", Config: map[string]string{"snapshot.mode": "some"}, Says: "initial"},
					{Key: "topic.prefix", Config: map[string]string{"topic.prefix": ""}, Says: "topic.prefix"},
					{
						Key: "database.hostname", Config: map[string]string{"database.hostname": "nowhere.invalid"},
						Says: "Unknown host",
					},
					{Key: "database.password", Config: map[string]string{"database.password": "wrong-secret"}, Login: true, Says: "refuses"},
				},
			}.Run(t)
		})
	}
}
