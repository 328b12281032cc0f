package mysqlcdc

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// openError is what Open says to an offset.
func openError(t *testing.T, cfg map[string]string, offset map[string]any) error {
	t.Helper()
	task, offsets := newTested(offset)
	err := task.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: cfg, Logger: testkit.Logger(t), Report: func(map[string]string) {}},
		Offset:      offsets,
	})
	_ = task.Close()
	return err
}

// TestFailover: a connector that is pointed at a replica of its server goes on by GTID, also in the middle of a transaction, with nothing
// lost or doubled.
func TestFailover(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			old := testkit.Instance(t, kind, "server_id=11")
			next := testkit.Instance(t, kind, "server_id=12", "log_slave_updates=ON")
			promote := testkit.Replicate(t, old, next)
			db, name := testkit.Database(t, old)
			run := session(t, db)
			run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(2000))", "CREATE TABLE b (id INT PRIMARY KEY)")
			before := config(old, name, "max.batch.size", "3", "snapshot.mode", "no_data")
			after := config(next, name, "max.batch.size", "3", "snapshot.mode", "no_data")
			task := open(t, before, nil)
			run("INSERT INTO a VALUES (0,'x')", "BEGIN")
			want := []string{"a 0"}
			for i := 1; i < 30; i++ {
				run(fmt.Sprintf("INSERT INTO a VALUES (%d,REPEAT('y',2000)), (%d,'')", i, i+100), fmt.Sprintf("INSERT INTO b VALUES (%d)", i))
				want = append(want, fmt.Sprintf("a %d", i), fmt.Sprintf("a %d", i+100), fmt.Sprintf("b %d", i))
			}
			run("COMMIT")
			var got []string
			take := func(s step) {
				for _, e := range s.events {
					got = append(got, e.Table+" "+strings.TrimPrefix(e.Key, "id=i"))
				}
			}
			var offset map[string]any
			for len(got) < len(want)/2 {
				s, err := poll(t, task, 20*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				take(s)
				offset = s.offset
			}
			if offset["event"] == nil {
				t.Fatalf("the offset is not within the transaction: %v", offset)
			}
			_ = task.Close()
			promote()
			there, err := sql.Open("mysql", next.WithDatabase(name))
			if err != nil {
				t.Fatal(err)
			}
			defer there.Close()
			run = session(t, there)
			run("INSERT INTO a VALUES (1000,'on the new one')", "INSERT INTO b VALUES (1000)")
			want = append(want, "a 1000", "b 1000")
			task = open(t, after, offset)
			for len(got) < len(want) {
				s, err := poll(t, task, 20*time.Second)
				if err != nil {
					t.Fatalf("after %v: %v", got, err)
				}
				take(s)
				offset = s.offset
			}
			if strings.Join(got, ",") != strings.Join(want, ",") {
				t.Errorf("got  %v\nwant %v", got, want)
			}
			// Back to the old server, which lacks what the new one has since written.
			if err := openError(t, before, offset); err == nil || !strings.Contains(err.Error(), "lacks transactions") ||
				!connectors.IsRetriable(err) {
				t.Errorf("a server that lags: %v", err)
			}
			cut := map[string]any{"file": offset["file"], "pos": offset["pos"], "server_uuid": "another"}
			if err := openError(t, after, cut); kind == "mysql" &&
				(err == nil || !strings.Contains(err.Error(), "Use GTIDs for failover")) {
				t.Errorf("a place of another server: %v", err)
			}
			cut = map[string]any{"gtids": offset["gtids"], "server_uuid": "another", "event": 1.0, "row": 0.0, "millrace_txn": "t", "row_event_size": 4096.0}
			if err := openError(t, after, cut); err == nil || !strings.Contains(err.Error(), "binlog_row_event_max_size=4096") {
				t.Errorf("a server that cuts row events otherwise: %v", err)
			}
		})
	}
}

// A failover that loses a delivered commit starts a new snapshot, but a lagging replica does not.
func TestFailoverLosesCommit(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mariadb", "mysql"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			old := testkit.Instance(t, kind, "server_id=11")
			next := testkit.Instance(t, kind, "server_id=12", "log_slave_updates=ON")
			promote := testkit.Replicate(t, old, next)
			db, name := testkit.Database(t, old)
			run := session(t, db)
			run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1)")
			promote()
			run("INSERT INTO a VALUES (2)")
			task := open(t, config(old, name), nil)
			steps := until(t, task, snapshotDone)
			_ = task.Close()
			offset, after := steps[len(steps)-1].offset, config(next, name, "snapshot.mode", "when_needed")
			there, err := sql.Open("mysql", next.WithDatabase(name))
			if err != nil {
				t.Fatal(err)
			}
			defer there.Close()
			run = session(t, there)
			run("SET GLOBAL read_only=ON")
			if err := openError(t, after, offset); !connectors.IsRetriable(err) {
				t.Errorf("a replica: %v", err)
			}
			run("SET GLOBAL read_only=OFF")
			for want := 1; want <= 2; want++ { // on MariaDB, the insert takes the number of the lost commit
				task = open(t, after, offset)
				if got := flat(until(t, task, snapshotDone)); len(got) != want || got[0].Op != "read" {
					t.Errorf("the snapshot has %v, want %d rows", got, want)
				}
				_ = task.Close()
				run(fmt.Sprintf("INSERT INTO a VALUES (%d)", want+10))
			}
		})
	}
}

// TestGTIDsComeLater: a connector that has begun by file and position takes over the GTIDs at the beginning of the next log, and goes on by them with nothing lost or doubled.
func TestGTIDsComeLater(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			srv, loaded := testkit.MariaDB(t), "DO 1"
			if kind == "mysql" { // as a dump does that is loaded: no log names them
				srv, loaded = testkit.Instance(t, kind), "SET GLOBAL gtid_purged='+3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5'"
			}
			db, name := testkit.Database(t, srv)
			run := session(t, db)
			run(loaded, "CREATE TABLE a (id INT PRIMARY KEY)")
			cfg := config(srv, name)
			task := open(t, cfg, nil)
			steps := until(t, task, snapshotDone)
			_ = task.Close()
			offset := steps[len(steps)-1].offset
			delete(offset, "gtids")
			task = open(t, cfg, offset)
			run("INSERT INTO a VALUES (1)", "FLUSH BINARY LOGS", "INSERT INTO a VALUES (2)")
			var keys []string
			for _, s := range keysUntil(t, task, "id=i2", &keys) {
				offset = s.offset
			}
			_ = task.Close()
			if offset["gtids"] == nil {
				t.Fatalf("no GTIDs: %v", offset)
			}
			run("INSERT INTO a VALUES (3)")
			delete(offset, "file") // as another server would have it
			delete(offset, "pos")
			keysUntil(t, open(t, cfg, offset), "id=i3", &keys)
			if got := strings.Join(keys, " "); got != "id=i1 id=i2 id=i3" {
				t.Errorf("got %s", got)
			}
		})
	}
}

// TestPurged: where the log to go on from is gone the connector says so, and with when_needed it reads all anew.
func TestPurged(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, option string }{{"mysql", "server_id=21"}, {"mysql", "gtid_mode=OFF"}, {"mariadb", "server_id=21"}} {
		t.Run(c.kind+" "+c.option, func(t *testing.T) {
			t.Parallel()
			options := []string{c.option}
			if c.option == "gtid_mode=OFF" {
				options = append(options, "enforce_gtid_consistency=OFF")
			}
			srv := testkit.Instance(t, c.kind, options...)
			db, name := testkit.Database(t, srv)
			run := session(t, db)
			run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1)")
			task := open(t, config(srv, name), nil)
			steps := until(t, task, snapshotDone)
			_ = task.Close()
			offset := steps[len(steps)-1].offset
			run("INSERT INTO a VALUES (2)", "FLUSH BINARY LOGS", "INSERT INTO a VALUES (3)", "FLUSH BINARY LOGS", "INSERT INTO a VALUES (4)")
			// MariaDB keeps what a replica reads, and takes until the next heartbeat to see that ours is gone.
			testkit.Eventually(t, 30*time.Second, "the log is purged", func() error {
				logs := binlogs(t, db)
				run("PURGE BINARY LOGS TO '" + logs[len(logs)-1] + "'")
				if n := len(binlogs(t, db)); n > 1 {
					return fmt.Errorf("%d logs are there", n)
				}
				return nil
			})
			err := openError(t, config(srv, name), offset)
			if err == nil || !strings.Contains(err.Error(), "snapshot.mode=when_needed") || connectors.IsRetriable(err) {
				t.Fatalf("purged: %v", err)
			}
			t.Log(err)
			got := flat(until(t, open(t, config(srv, name, "snapshot.mode", "when_needed"), offset), snapshotDone))
			if len(got) != 4 || got[3].Op != "read" {
				t.Errorf("when_needed: %v", got)
			}
		})
	}
}

// TestPurgedUnderTask: a log that goes while the task has no connection ends it for good, unless the mode reads all anew: that is for the next task to do.
func TestPurgedUnderTask(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			srv := testkit.Instance(t, kind)
			db, name := testkit.Database(t, srv)
			run := session(t, db)
			run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1)")
			tasks := map[string]*tested{}
			offsets := map[string]map[string]any{}
			proxy := connectortest.NewProxy(t, srv.Addr)
			host, port, _ := strings.Cut(proxy.Addr(), ":")
			cfg := func(mode string) map[string]string {
				return config(srv, name, "snapshot.mode", mode, "database.hostname", host, "database.port", port)
			}
			for _, mode := range []string{"initial", "when_needed"} {
				tasks[mode] = open(t, cfg(mode), nil)
				steps := until(t, tasks[mode], snapshotDone)
				offsets[mode] = steps[len(steps)-1].offset
			}
			proxy.Down()
			run("INSERT INTO a VALUES (2)", "FLUSH BINARY LOGS", "INSERT INTO a VALUES (3)", "FLUSH BINARY LOGS", "INSERT INTO a VALUES (4)")
			testkit.Eventually(t, 30*time.Second, "the log is purged", func() error {
				var reader string // MariaDB keeps what it reads, and has not seen that it is gone
				if db.QueryRow("SELECT id FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'").Scan(&reader) == nil {
					_, _ = db.Exec("KILL " + reader)
				}
				logs := binlogs(t, db)
				run("PURGE BINARY LOGS TO '" + logs[len(logs)-1] + "'")
				if n := len(binlogs(t, db)); n > 1 {
					return fmt.Errorf("%d logs are there", n)
				}
				return nil
			})
			proxy.Up()
			for mode, passes := range map[string]bool{"initial": false, "when_needed": true} {
				var err error
				for err == nil {
					_, err = poll(t, tasks[mode], 30*time.Second)
				}
				if !errors.As(err, new(*purgedError)) || connectors.IsRetriable(err) != passes {
					t.Errorf("%s: %v", mode, err)
				}
			}
			if got := flat(until(t, open(t, cfg("when_needed"), offsets["when_needed"]), snapshotDone)); len(got) != 4 {
				t.Errorf("read anew: %v", got)
			}
		})
	}
}

// binlogs lists the server's binlogs.
func binlogs(t *testing.T, db *sql.DB) []string {
	t.Helper()
	rows, err := db.Query("SHOW BINARY LOGS")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	columns, err := rows.Columns()
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for rows.Next() {
		values := make([]any, len(columns))
		for i := range values {
			values[i] = new(any)
		}
		var name string
		values[0] = &name
		if err := rows.Scan(values...); err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return names
}

// TestServerIDClash: of two connectors that are the same replica to the server the older stops, and names the key.
func TestServerIDClash(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE a (id INT PRIMARY KEY)")
		cfg := config(srv, name, "snapshot.mode", "no_data")
		var own string
		if err := db.QueryRow("SELECT @@server_id").Scan(&own); err != nil {
			t.Fatal(err)
		}
		if err := openError(t, config(srv, name, "database.server.id", own), nil); err == nil ||
			!strings.Contains(err.Error(), "The server itself uses this id") {
			t.Errorf("the server's own id: %v", err)
		}
		first := open(t, cfg, nil)
		run("INSERT INTO a VALUES (1)")
		until(t, first, sees("a"))
		second := open(t, cfg, nil) // the same name too: to the server it is the same replica
		run("INSERT INTO a VALUES (2)")
		until(t, second, sees("a"))
		for i := 3; ; i++ {
			run(fmt.Sprintf("INSERT INTO a VALUES (%d)", i))
			_, err := poll(t, first, 20*time.Second)
			if err == nil && i < 100 {
				continue
			}
			if err == nil || !strings.Contains(err.Error(), "database.server.id") {
				t.Errorf("after %d rows: %v", i, err)
			}
			return
		}
	})
}

// TestClustersShareServer: connectors of one name in two clusters are two replicas, so that each sees all changes.
func TestClustersShareServer(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE a (id INT PRIMARY KEY)")
		cfg := config(srv, name, "snapshot.mode", "no_data")
		delete(cfg, "database.server.id")
		one, other := openIn(t, "one", cfg, nil), openIn(t, "other", cfg, nil)
		for i := range 3 {
			run(fmt.Sprintf("INSERT INTO a VALUES (%d)", i))
			until(t, one, sees("a"))
			until(t, other, sees("a"))
		}
	})
}

// TestGoesOnByPlace: MySQL is asked for the log from a place where that is certain to be the GTIDs', for to find it by
// them it reads a whole file. What was written meanwhile comes once.
func TestGoesOnByPlace(t *testing.T) {
	t.Parallel()
	srv := testkit.Instance(t, "mysql", "server_id=22")
	db, name := testkit.Database(t, srv)
	run := session(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1)")
	task := open(t, config(srv, name), nil)
	steps := until(t, task, snapshotDone)
	offset := steps[len(steps)-1].offset
	for n := 2; n < 6; n += 2 {
		_ = task.Close()
		if n > 2 { // else nothing has happened
			run(fmt.Sprintf("INSERT INTO a VALUES (%d)", n))
		}
		var asked atomic.Int64
		through := before(t, srv, "binlog.0000", func() { asked.Add(1) })
		task = open(t, config(through, name), offset)
		run(fmt.Sprintf("INSERT INTO a VALUES (%d)", n+1))
		seen := 0
		for _, s := range until(t, task, func(s step) bool {
			seen += len(s.events)
			return slices.ContainsFunc(s.events, func(e event) bool { return e.After == fmt.Sprintf("id=i%d", n+1) })
		}) {
			offset = s.offset
		}
		if want := n / 2; seen != want {
			t.Errorf("%d events come, want %d", seen, want)
		}
		if int(asked.Load()) < n/2 { // the second time it asks what comes next there, too
			t.Error("the log is asked for without a place")
		}
	}
}
