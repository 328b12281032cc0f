package takeover

import (
	"context"
	"crypto/rand"
	"database/sql"
	"strconv"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// connect opens one session. Its queries return up to two columns.
func connect(t *testing.T, driver, address string) Query {
	t.Helper()
	db, err := sql.Open(driver, address)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = conn.Close(), db.Close() })
	return func(ctx context.Context, statement string) (out [][]string, _ error) {
		rows, err := conn.QueryContext(ctx, statement)
		if err != nil {
			return nil, err
		}
		defer rows.Close()
		columns, _ := rows.Columns()
		for rows.Next() {
			var first, second string
			if err := rows.Scan([]any{&first, &second}[:len(columns)]...); err != nil {
				return nil, err
			}
			out = append(out, []string{first, second})
		}
		return out, rows.Err()
	}
}

func run(t *testing.T, query Query, statement string) [][]string {
	t.Helper()
	rows, err := query(context.WithoutCancel(t.Context()), statement)
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// createUser returns the name of a new user without privileges. It is also the password.
func createUser(t *testing.T, admin Query, passwordClause string) string {
	t.Helper()
	name := "u" + strings.ToLower(rand.Text())
	run(t, admin, "CREATE USER "+name+" "+passwordClause+" '"+name+"'")
	t.Cleanup(func() { run(t, admin, "DROP USER "+name) })
	return name
}

func checkOnlyOlderEnd(t *testing.T, open func(Owner) Query, endOlder func(Owner, context.Context, Query)) {
	t.Helper()
	const epoch = 1_800_000_000_000
	cluster := rand.Text()
	owner := func(cluster, connector string, task int, epoch uint64) Owner {
		return OwnerOf(connectors.TaskContext{
			ClusterID: cluster, Connector: connector, Task: task, Epoch: epoch, Logger: testkit.Logger(t),
		})
	}
	sessions := map[string]struct {
		query Query
		ends  bool
	}{
		"the previous epoch": {open(owner(cluster, "c", 0, epoch-1)), true},
		"the first epoch":    {open(owner(cluster, "c", 0, 1)), true},
		"the same epoch":     {open(owner(cluster, "c", 0, epoch)), false},
		"a newer epoch":      {open(owner(cluster, "c", 0, epoch+1)), false},
		"another task":       {open(owner(cluster, "c", 1, 1)), false},
		"another connector":  {open(owner(cluster, "d", 0, 1)), false},
		"another cluster":    {open(owner(cluster+"2", "c", 0, 1)), false},
		"no mark":            {open(Owner{}), false},
	}
	now := owner(cluster, "c", 0, epoch)
	endOlder(now, t.Context(), open(now))
	for name, s := range sessions {
		if _, err := s.query(t.Context(), "SELECT 1"); (err != nil) != s.ends {
			t.Errorf("%s: should end: %v; its query returns %v", name, s.ends, err)
		}
	}
}

func TestPostgres(t *testing.T) {
	t.Parallel()
	server := testkit.PostgreSQL(t)
	user := createUser(t, connect(t, "pgx", server.URL), "PASSWORD")
	address := "postgres://" + user + ":" + user + "@" + server.Addr + "/postgres"
	t.Run("direct", func(t *testing.T) {
		checkOnlyOlderEnd(t, func(o Owner) Query {
			query := connect(t, "pgx", address)
			pid, _ := strconv.ParseUint(run(t, query, "SELECT pg_backend_pid()")[0][0], 10, 32)
			o.MarkPostgres(t.Context(), query, uint32(pid))
			return query
		}, Owner.EndOlderPostgres)
	})
	t.Run("pooled", func(t *testing.T) {
		checkOnlyOlderEnd(t, func(o Owner) Query {
			query := connect(t, "pgx", address)
			if mark := o.MarkPostgres(t.Context(), query, 0); mark != "" {
				run(t, query, "BEGIN")
				run(t, query, mark)
			}
			return query
		}, Owner.EndOlderPostgres)
	})
}

func TestMySQL(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB) testkit.Server{
		"mariadb": testkit.MariaDB, "mysql": testkit.MySQL,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := start(t)
			user := createUser(t, connect(t, "mysql", server.DSN), "IDENTIFIED BY")
			checkOnlyOlderEnd(t, func(o Owner) Query {
				query := connect(t, "mysql", user+":"+user+"@tcp("+server.Addr+")/")
				o.MarkMySQL(t.Context(), func(_ context.Context, statement string) error {
					run(t, query, statement)
					return nil
				})
				return query
			}, Owner.EndOlderMySQL)
		})
	}
}
