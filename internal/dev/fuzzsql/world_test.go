package fuzzsql

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

var bin string // the product as users get it

func TestMain(m *testing.M) {
	os.Exit(func() int {
		if bin = os.Getenv(testkit.BuiltVariable); bin != "" || !testkit.IntegrationOn() {
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "millrace-fuzzsql-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		bin = filepath.Join(dir, "millrace")
		// as make build does
		cmd := exec.Command("go", "build", "-tags", "grpcnotrace", "-o", bin, testkit.Main)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "build millrace: %v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
}

// world is a node and a broker that many scripts share. The broker outlives the node, which is killed now and then.
type world struct {
	id     int
	node   *fleet.Node
	client *api.Client
	kafka  kafka.Config
	admin  *kafka.Admin
	calm   atomic.Int32 // so many scripts wait for long: the node stays up
	// targets are the servers that sinks write to.
	targets []*server
}

func newWorld(t *testing.T) *world {
	t.Helper()
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	w := &world{id: os.Getpid(), kafka: kafka.Config{Brokers: []string{b.Addr()}, ClientID: "fuzzsql"}}
	if w.admin, err = kafka.NewAdmin(t.Context(), w.kafka); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.admin.Close() })
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: []string{
		"--brokers", b.Addr(),
		"--lease-ms", "20000",
	}} // a busy machine must not take its tasks away
	t.Cleanup(f.Close)
	if w.node, err = f.Add("node"); err == nil {
		err = w.node.Start()
	}
	if err == nil {
		err = w.node.WaitReady(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	w.client = api.NewClient(w.node.REST)
	return w
}

// ask tries until the node answers: it may just have been killed.
func (w *world) ask(f func(ctx context.Context, c *api.Client) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	for {
		err := f(ctx, w.client)
		if err == nil || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// killEvery kills the node and starts it again until ctx ends, each time after it has used about so much processor
// time. On a busy machine that takes longer: the tasks must get on between two kills.
func (w *world) killEvery(ctx context.Context, used time.Duration) error {
	for limit := used; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(100 * time.Millisecond):
		}
		if cpu, err := cpuTime(w.node.PID()); err != nil {
			return err
		} else if w.calm.Load() > 0 || cpu < limit {
			continue
		}
		w.node.Kill()
		err := w.node.Start()
		if err == nil {
			err = w.node.WaitReady(ctx)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		limit = used/2 + rand.N(used)
	}
}

// cpuTime returns the processor time that a process has used.
func cpuTime(pid int) (time.Duration, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:])) // from the third on
	var user, system int64
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		return 0, err
	}
	return time.Duration(user+system) * (time.Second / 100), nil // Linux tells it in hundredths
}

// myServer is a MySQL or MariaDB as the scripts use it.
func myServer(t *testing.T, name string, s testkit.Server) *server {
	t.Helper()
	admin, err := sql.Open("mysql", s.DSN)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.Close() })
	maria := s.Kind == "mariadb"
	const setup = "SET SESSION time_zone='+00:00', innodb_lock_wait_timeout=1, lock_wait_timeout=10, sql_mode='"
	return &server{
		name: name,
		config: map[string]string{
			"connector.class": "mysql", "database.hostname": s.Host(), "database.port": s.Port(),
			"database.user": s.User, "database.password": s.Password,
		},
		open: func(ctx context.Context, name string) (*sql.DB, error) {
			if _, err := admin.ExecContext(ctx, "CREATE DATABASE "+name+" CHARACTER SET utf8mb4"); err != nil {
				return nil, err
			}
			return sql.Open("mysql", s.WithDatabase(name))
		},
		drop:   func(name string) { myDrop(admin, name) },
		setup:  [sessions]string{setup + "'", setup + "ANSI_QUOTES'", setup + "'"},
		values: myValues,
		tables: myTables,
		make:   func(r *rand.Rand, loaded bool) dialect { return newMySQL(r, maria, loaded) },
		url:    s.Kind + "://" + s.User + ":" + s.Password + "@" + s.Addr,
		quote:  func(name string) string { return "`" + doubled(name, "`") + "`" },
	}
}

// myDrop removes a database, and the transactions that a script has left prepared.
func myDrop(admin *sql.DB, name string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for s := range sessions {
		_, _ = admin.ExecContext(ctx, "XA ROLLBACK "+xid(name, s))
	}
	_, _ = admin.ExecContext(ctx, "DROP DATABASE IF EXISTS "+name)
}

func xid(run string, session int) string { return fmt.Sprintf("'%s-%d'", run, session) }

func myValues(ctx context.Context, c *sql.Conn, table string) ([]shown, error) {
	fields, err := list(ctx, c, "SELECT column_name FROM information_schema.columns "+
		"WHERE table_schema=DATABASE() AND table_name='"+
		doubled(strings.ReplaceAll(unquoted(table), `\`, `\\`), "'")+"' ORDER BY ordinal_position") // invisible ones, too
	if err != nil {
		return nil, err
	}
	for i, name := range fields {
		fields[i] = "`" + doubled(name, "`") + "`"
	}
	rows, err := c.QueryContext(ctx, "SELECT "+strings.Join(fields, ",")+" FROM "+table+" LIMIT 0")
	if err != nil {
		return nil, err
	}
	types, err := rows.ColumnTypes()
	if err = errors.Join(err, rows.Close()); err != nil {
		return nil, err
	}
	var out []shown
	for _, t := range types {
		col := shown{name: t.Name(), expr: "`" + doubled(t.Name(), "`") + "`"}
		switch t.DatabaseTypeName() {
		case "FLOAT":
			col.expr, col.typ = "("+col.expr+"*1e0)", "float"
		case "DOUBLE":
			col.typ = "double"
		case "YEAR":
			col.expr = "CONCAT(" + col.expr + ")" // the driver makes 0 of 0000
		case "BIT", "TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT", "DECIMAL", "UNSIGNED TINYINT",
			"UNSIGNED SMALLINT", "UNSIGNED MEDIUMINT", "UNSIGNED INT", "UNSIGNED BIGINT":
			col.expr = "(" + col.expr + "+0)" // without what ZEROFILL shows
		case "BINARY", "VARBINARY", "BLOB", "GEOMETRY", "VECTOR":
			col.expr, col.typ = "HEX("+col.expr+")", "bytes"
		}
		out = append(out, col)
	}
	return out, nil
}

func myTables(ctx context.Context, c *sql.Conn) ([]string, error) {
	return list(ctx, c, "SELECT CONCAT('`', REPLACE(table_name, '`', '``'), '`') FROM information_schema.tables "+
		"WHERE table_schema=DATABASE()")
}

func list(ctx context.Context, c *sql.Conn, query string) (out []string, err error) {
	rows, err := c.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var s string
		if err := rows.Scan(&s); err != nil {
			return nil, err
		}
		out = append(out, s)
	}
	return out, rows.Err()
}

func doubled(name, quote string) string { return strings.ReplaceAll(name, quote, quote+quote) }

// unquoted is the name in a quoted one.
func unquoted(name string) string {
	quote := name[:1]
	if !strings.Contains("`\"", quote) {
		return name
	}
	return strings.ReplaceAll(name[1:len(name)-1], quote+quote, quote)
}
