package postgrescdc

import (
	"context"
	"database/sql"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// rowIDs are the ids of the rows that came, in order.
func rowIDs(steps ...step) (out []int) {
	for _, e := range flat(steps) {
		var id int
		if _, err := fmt.Sscanf(e.Key, "id=i%d", &id); err == nil { // else a heartbeat
			out = append(out, id)
		}
	}
	return out
}

func untilID(t *testing.T, task *source, id int) []step {
	t.Helper()
	return until(t, task, func(s step) bool { return slices.Contains(rowIDs(s), id) })
}

// handle connects to a database for the time of the test.
func handle(t *testing.T, url string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return db
}

// keepSlot gives a standby the primary's slot, as Patroni does for servers before PostgreSQL 17; later ones can do so by themselves.
func keepSlot(t *testing.T, primary, standby *sql.DB, slot string) {
	t.Helper()
	var state []byte
	if err := primary.QueryRowContext(t.Context(), "SELECT pg_read_binary_file('pg_replslot/"+slot+"/state')").Scan(&state); err != nil {
		t.Fatal(err)
	}
	runner(t, standby)(fmt.Sprintf(`COPY (SELECT '%s') TO PROGRAM 'mkdir -m 700 pg_replslot/%[2]s && base64 -d > pg_replslot/%[2]s/state'`, base64.StdEncoding.EncodeToString(state), slot))
}

func promote(t *testing.T, standby *sql.DB) {
	t.Helper()
	var done bool
	if err := standby.QueryRowContext(context.Background(), "SELECT pg_promote()").Scan(&done); err != nil || !done {
		t.Errorf("promoted: %v, %v", done, err)
	}
}

// TestFailover: standbys that have the connector's slot are promoted. One that had all of the old primary's log is followed without a change lost or doubled,
// while rows are written. One that lacks changes that were delivered is refused, though its own log is further by then; without the slot, too.
func TestFailover(t *testing.T) {
	t.Parallel()
	old := testkit.PostgresInstance(t)
	late, restartLate := testkit.PostgresStandby(t, old)
	next, restartNext := testkit.PostgresStandby(t, old, "wal_level = logical")
	const name = "shop" // goes with the server
	runner(t, handle(t, old.URL))("CREATE DATABASE " + name)
	proxy := connectortest.NewProxy(t, old.Addr)
	cfg := config(old, name, "snapshot.mode", "no_data", "table.include.list", "public.a", "max.batch.size", "3", "heartbeat.interval.ms", "100")
	cfg["database.port"] = testkit.Server{Addr: proxy.Addr()}.Port()
	there := config(late, name, "snapshot.mode", "no_data", "table.include.list", "public.a", "heartbeat.interval.ms", "100")
	db := handle(t, strings.Replace(old.WithDatabase(name), old.Addr, proxy.Addr(), 1)) // wherever the primary is
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE other (x INT)")
	task := open(t, cfg, nil)
	run("INSERT INTO a SELECT generate_series(1,5)")
	got := untilID(t, task, 5)
	lateAdmin, nextAdmin := handle(t, late.URL), handle(t, next.URL)
	keepSlot(t, db, lateAdmin, cfg[keySlot])
	keepSlot(t, db, nextAdmin, cfg[keySlot])
	restartLate()
	restartNext()

	// The late one gets nothing from here on: first what does not concern the connector, then what it delivers.
	var end string
	if err := db.QueryRowContext(t.Context(), "SELECT pg_current_wal_insert_lsn()").Scan(&end); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "the late standby has the slot and the rows", func() error {
		var reached bool
		err := lateAdmin.QueryRowContext(t.Context(), "SELECT pg_last_wal_replay_lsn() >= $1 FROM pg_replication_slots", end).Scan(&reached)
		if err == nil && !reached {
			err = errors.New("it is behind")
		}
		return err
	})
	runner(t, lateAdmin)("ALTER SYSTEM SET primary_conninfo=''", "SELECT pg_reload_conf()")
	testkit.Eventually(t, 10*time.Second, "it is cut off", func() error {
		var n int
		err := lateAdmin.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_stat_wal_receiver").Scan(&n)
		if err == nil && n > 0 {
			err = errors.New("it still receives")
		}
		return err
	})
	run("INSERT INTO other SELECT generate_series(1,10000)")
	if err := db.QueryRowContext(t.Context(), "SELECT pg_current_wal_insert_lsn()").Scan(&end); err != nil {
		t.Fatal(err)
	}
	beyond, err := parseLSN(end)
	if err != nil {
		t.Fatal(err)
	}
	got = append(got, until(t, task, func(s step) bool {
		at, _, _ := number(s.offset, "lsn_commit")
		return lsn(at) >= beyond
	})...)
	idle := got[len(got)-1].offset
	run("INSERT INTO a SELECT generate_series(6,10)")
	got = append(got, untilID(t, task, 10)...)
	ahead := got[len(got)-1].offset

	if _, err := tryOpen(t, there, idle); !connectors.IsRetriable(err) || !strings.Contains(err.Error(), "is a standby") {
		t.Errorf("a standby that may be promoted soon: %v", err)
	}
	promote(t, lateAdmin)
	onLate := runner(t, handle(t, late.WithDatabase(name)))
	onLate("INSERT INTO a SELECT generate_series(101,105)", "INSERT INTO other SELECT generate_series(1,50000)", "INSERT INTO a VALUES (106)")
	if _, err := tryOpen(t, there, ahead); err == nil || connectors.IsRetriable(err) ||
		!strings.Contains(err.Error(), "lacks changes that Millrace has delivered") ||
		!strings.Contains(err.Error(), "when_needed") {
		t.Errorf("a server that lacks changes: %v", err)
	}
	branch := open(t, there, idle)
	steps := untilID(t, branch, 106)
	if ids := rowIDs(steps...); !slices.Equal(ids, []int{101, 102, 103, 104, 105, 106}) {
		t.Errorf("the late one's rows after the failover: %v", ids)
	}
	_ = branch.Close()
	if _, err := tryOpen(t, cfg, steps[len(steps)-1].offset); err == nil ||
		!strings.Contains(err.Error(), "from before a failover") {
		t.Errorf("back at the old primary: %v", err)
	}
	testkit.Eventually(t, 10*time.Second, "a slot that is free", func() error {
		_, err := lateAdmin.ExecContext(t.Context(), "SELECT pg_drop_replication_slot($1)", there[keySlot])
		return err
	})
	_, err = tryOpen(t, there, idle)
	for _, want := range []string{
		"no longer has slot", "slot.failover=true", "changes after",
		time.Now().UTC().Format("(2006-01-02T"), "when_needed",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("without the slot: %v; want it to say %q", err, want)
		}
	}

	// The other one takes over while rows are written, and the name leads there.
	const rows = 400
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() {
		for id := 11; id <= rows && t.Context().Err() == nil; time.Sleep(2 * time.Millisecond) {
			if _, err := db.ExecContext(t.Context(), "INSERT INTO a VALUES ($1) ON CONFLICT DO NOTHING", id); err == nil {
				id++
			}
		}
	})
	others.Go(func() {
		time.Sleep(100 * time.Millisecond)
		testkit.StopPostgres(t)
		promote(t, nextAdmin)
		proxy.Lead(next.Addr)
	})
	follow := func(wants int) {
		t.Helper()
		for len(rowIDs(got...)) < wants {
			s, err := poll(t, task, 20*time.Second)
			if err != nil {
				if !connectors.IsRetriable(err) {
					t.Fatalf("after %d rows: %v", len(rowIDs(got...)), err)
				}
				_ = task.Close() // as the worker does
				testkit.Eventually(t, 20*time.Second, "the next attempt", func() error {
					task, err = tryOpen(t, cfg, got[len(got)-1].offset)
					return err
				})
				continue
			}
			if err := task.Committed(t.Context(), s.raw); err != nil {
				t.Fatal(err)
			}
			got = append(got, s)
		}
	}
	follow(rows)
	for i, id := range rowIDs(got...) {
		if id != i+1 {
			t.Fatalf("row %d comes as number %d", id, i+1)
		}
	}

	// A slot that is lost under a task that runs.
	_ = task.Close()
	cfg[keySnapshotMode] = "when_needed"
	task = open(t, cfg, got[len(got)-1].offset)
	proxy.Down()
	testkit.Eventually(t, 10*time.Second, "a slot that is free", func() error {
		_, err := nextAdmin.ExecContext(t.Context(), "SELECT pg_drop_replication_slot($1)", cfg[keySlot])
		return err
	})
	proxy.Up()
	follow(2 * rows)
}
