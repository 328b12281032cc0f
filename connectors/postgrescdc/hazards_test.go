package postgrescdc

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// confirmed is where a slot stands.
func confirmed(t *testing.T, db *sql.DB, slot string) lsn {
	t.Helper()
	var text string
	if err := db.QueryRowContext(t.Context(), "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name=$1", slot).Scan(&text); err != nil {
		t.Fatal(err)
	}
	at, err := parseLSN(text)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// TestConfirmedWhenDurable: the slot stands still, whatever was read and polled, until an offset is durable; then it moves to the end of the last
// transaction that this offset has whole (I2).
func TestConfirmedWhenDurable(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)")
	task := open(t, config(srv, name, "snapshot.mode", "no_data", "max.batch.size", "10", "status.update.interval.ms", "100"), nil)
	first := confirmed(t, db, "s_"+name)
	run("INSERT INTO a SELECT i, 'one' FROM generate_series(1,5) i", "INSERT INTO a SELECT i, 'two' FROM generate_series(100,199) i", "INSERT INTO a VALUES (1000,'three')")
	steps := until(t, task, func(s step) bool { return strings.Contains(fmt.Sprint(s.events), "three") })
	time.Sleep(500 * time.Millisecond) // several status updates
	if now := confirmed(t, db, "s_"+name); now != first {
		t.Fatalf("the slot has moved from %s to %s before any offset was durable", first, now)
	}
	within := 0
	for _, s := range steps {
		commit, _, err := number(s.offset, "lsn_commit")
		if err != nil {
			t.Fatal(err)
		}
		if s.offset["millrace_txn"] != nil {
			within++
		}
		if err := task.Committed(t.Context(), s.raw); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 5*time.Second, "the slot at the durable offset", func() error {
			switch now := confirmed(t, db, "s_"+name); {
			case now < lsn(commit) && lsn(commit) > first:
				return fmt.Errorf("it stands at %s, %s is durable", now, lsn(commit))
			case now > max(first, lsn(commit)):
				t.Fatalf("it stands at %s, only %s is durable", now, lsn(commit))
			}
			return nil
		})
	}
	if within < 5 {
		t.Errorf("only %d offsets lie within the big transaction", within)
	}
}

// TestSlotOfInitialOnly: a connector that does not follow the log leaves no slot behind, which would fill the server's disk; but it keeps it until all that it has read is durable.
func TestSlotOfInitialOnly(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	runner(t, db)("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a SELECT generate_series(1,100)")
	slots := func() (n int) {
		t.Helper()
		if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_replication_slots WHERE slot_name=$1", "s_"+name).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	gone := func() {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, "no slot", func() error {
			if n := slots(); n != 0 {
				return fmt.Errorf("%d", n)
			}
			return nil
		})
	}
	cfg := config(srv, name, "snapshot.mode", "initial_only")
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	time.Sleep(200 * time.Millisecond)
	if slots() != 1 {
		t.Fatal("the slot is gone, and nothing is durable yet")
	}
	last := steps[len(steps)-1]
	if err := task.Committed(t.Context(), last.raw); err != nil {
		t.Fatal(err)
	}
	gone()
	_ = task.Close()

	// One that died between the two drops it when it starts again, but not one that somebody has made since.
	for _, made := range []bool{false, true} {
		if made {
			runner(t, db)("INSERT INTO a VALUES (1000)", "SELECT pg_create_logical_replication_slot('s_"+name+"', 'pgoutput')")
		} else {
			task := open(t, cfg, nil)
			steps := until(t, task, snapshotDone)
			last = steps[len(steps)-1]
			_ = task.Close()
		}
		task := open(t, cfg, last.offset)
		if !made {
			gone()
		} else if time.Sleep(300 * time.Millisecond); slots() != 1 {
			t.Error("a slot of somebody else's was dropped")
		}
		_ = task.Close()
	}
	runner(t, db)("SELECT pg_drop_replication_slot('s_" + name + "')")
}

// TestIdle: while other tables and databases of the server write, the offset moves on without records, so that the slot does not keep the log.
func TestIdle(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	busy, _ := srv.Database(t)
	run, elsewhere := runner(t, db), runner(t, busy)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE beat (id INT PRIMARY KEY, at timestamptz)", "INSERT INTO beat VALUES (1, now())")
	task := open(t, config(srv, name, "snapshot.mode", "no_data", "heartbeat.interval.ms", "300", "heartbeat.action.query", "UPDATE beat SET at=now()", "table.include.list", "public.a"), nil)
	elsewhere("CREATE TABLE b (id INT)", "INSERT INTO b SELECT generate_series(1,10000)")
	var last uint64
	for moves, polls := 0, 0; moves < 4; polls++ {
		if polls == 30 {
			t.Fatalf("the offset has moved %d times in %d heartbeats", moves, polls)
		}
		s, err := poll(t, task, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		at, _, _ := number(s.offset, "lsn_commit")
		if at < last {
			t.Errorf("the offset goes back from %s to %s", lsn(last), lsn(at))
		}
		if at > last {
			moves++
		}
		last = at
	}
	elsewhere("INSERT INTO b SELECT generate_series(1,1000)")
	if stuck, err := task.Backlog(t.Context()); err != nil || stuck {
		t.Errorf("an idle stream counts as stuck: %v, %v", stuck, err)
	}
	run("UPDATE beat SET at=NULL")
	until(t, task, func(step) bool { // the heartbeat's query still runs
		var ran bool
		if err := db.QueryRowContext(t.Context(), "SELECT at IS NOT NULL FROM beat").Scan(&ran); err != nil {
			t.Fatal(err)
		}
		return ran
	})
}

// TestIdentities: what each replica identity tells of rows as they were, and big values that did not change.
func TestIdentities(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	for _, table := range []string{"d", "f", "i"} {
		run(fmt.Sprintf("CREATE TABLE %s (id INT PRIMARY KEY, u INT NOT NULL UNIQUE, v INT, big TEXT)", table), fmt.Sprintf("ALTER TABLE %s ALTER big SET STORAGE EXTERNAL", table))
	}
	run("ALTER TABLE f REPLICA IDENTITY FULL", "ALTER TABLE i REPLICA IDENTITY USING INDEX i_u_key", "CREATE TABLE z (a INT PRIMARY KEY)")
	task := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	for _, table := range []string{"d", "f", "i"} {
		run(fmt.Sprintf("INSERT INTO %s VALUES (1,10,100,repeat('x',3000))", table), fmt.Sprintf("UPDATE %s SET v=101", table), fmt.Sprintf("UPDATE %s SET id=2, u=20", table))
	}
	run("INSERT INTO z VALUES (1)")
	events := flat(until(t, task, sees("z")))
	for _, table := range []string{"d", "f", "i"} {
		run(fmt.Sprintf("BEGIN; UPDATE %s SET id=3, u=30; DELETE FROM %[1]s; COMMIT", table)) // what the create lacks is gone when it is told of
	}
	run("INSERT INTO z VALUES (2)")
	long := strings.Repeat("x", 3000)
	var got []string
	for _, e := range append(events, flat(until(t, task, sees("z")))...) {
		got = append(got, strings.ReplaceAll(fmt.Sprintf("%s [%s] %s %s", e.Table, e.Key, e.Op, strings.Join([]string{e.Before, e.After}, " -> ")), long, "BIG"))
	}
	want := []string{
		`d [id=i1] create - -> id=i1|u=i10|v=i100|big="BIG"`,
		`d [id=i1] update - -> id=i1|u=i10|v=i101|big=ABSENT`,
		`d [id=i1] delete id=i1|u=ABSENT|v=ABSENT|big=ABSENT -> -`,
		`d [id=i2] create - -> id=i2|u=i20|v=i101|big="BIG"`,
		`f [id=i1] create - -> id=i1|u=i10|v=i100|big="BIG"`,
		`f [id=i1] update id=i1|u=i10|v=i100|big="BIG" -> id=i1|u=i10|v=i101|big="BIG"`,
		`f [id=i1] delete id=i1|u=i10|v=i101|big="BIG" -> -`,
		`f [id=i2] create - -> id=i2|u=i20|v=i101|big="BIG"`,
		`i [u=i10] create - -> id=i1|u=i10|v=i100|big="BIG"`,
		`i [u=i10] update - -> id=i1|u=i10|v=i101|big=ABSENT`,
		`i [u=i10] delete id=ABSENT|u=i10|v=ABSENT|big=ABSENT -> -`,
		`i [u=i20] create - -> id=i2|u=i20|v=i101|big="BIG"`,
		`z [a=i1] create - -> a=i1`,
		`d [id=i2] delete id=i2|u=ABSENT|v=ABSENT|big=ABSENT -> -`,
		`d [id=i3] delete id=i3|u=ABSENT|v=ABSENT|big=ABSENT -> -`,
		`f [id=i2] delete id=i2|u=i20|v=i101|big="BIG" -> -`,
		`f [id=i3] create - -> id=i3|u=i30|v=i101|big="BIG"`,
		`f [id=i3] delete id=i3|u=i30|v=i101|big="BIG" -> -`,
		`i [u=i20] delete id=ABSENT|u=i20|v=ABSENT|big=ABSENT -> -`,
		`i [u=i30] delete id=ABSENT|u=i30|v=ABSENT|big=ABSENT -> -`,
		`z [a=i2] create - -> a=i2`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// A create that was an update has the values of all columns. If its row is gone, it is left out
// with the row's later updates, also if an inheriting table has the same key.
func TestBigValuesOfMovedRows(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, t TEXT NOT NULL, b BYTEA NOT NULL, j JSONB NOT NULL, l TEXT[] NOT NULL)", "ALTER TABLE a ALTER t SET STORAGE EXTERNAL, ALTER b SET STORAGE EXTERNAL, ALTER j SET STORAGE EXTERNAL, ALTER l SET STORAGE EXTERNAL",
		"CREATE TABLE p (id INT PRIMARY KEY, t TEXT)", "ALTER TABLE p ALTER t SET STORAGE EXTERNAL", "CREATE TABLE heir () INHERITS (p)", "CREATE TABLE z (a INT PRIMARY KEY)",
		"INSERT INTO a VALUES (1, repeat('x',3000), repeat('x',3000)::bytea, to_jsonb(repeat('x',3000)), ARRAY[repeat('x',3000)])", "INSERT INTO p VALUES (1, repeat('x',3000)), (2, repeat('y',3000))", "INSERT INTO heir VALUES (11, 'another')",
		"CREATE PUBLICATION s_"+name+" FOR TABLE a, TABLE ONLY p WHERE (id > 10), z")
	task := open(t, config(srv, name, "snapshot.mode", "no_data", keyAutocreate, "disabled", "table.include.list", `public\.(a|p|z)`), nil)
	// The updates fill several batches.
	run("BEGIN; UPDATE a SET id=2;"+strings.Repeat("UPDATE a SET id=id;", 600)+"DELETE FROM a; COMMIT",
		"BEGIN; UPDATE ONLY p SET id=id+10; DELETE FROM ONLY p WHERE id=11; COMMIT", "INSERT INTO z VALUES (1)")
	var got []string
	for _, e := range flat(until(t, task, sees("z"))) {
		if e.Op != "delete" {
			got = append(got, e.After)
		}
	}
	want := []string{"id=i12|t=\"" + strings.Repeat("y", 3000) + `"`, "a=i1"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// TestBigTransaction: 200 MB of one transaction pass through little memory, in batches that can be gone on from (I8).
func TestBigTransaction(t *testing.T) {
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)", "CREATE TABLE z (a INT PRIMARY KEY)")
	runtime.GC() // what earlier tests have left
	runtime.GC() // and what pools kept over the first one
	task := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	run("INSERT INTO a SELECT i, repeat(md5(i::text), 320) FROM generate_series(1,20000) i", "INSERT INTO z VALUES (1)")
	var peak uint64
	rows, bytes, within := 0, 0, 0
	for done := false; !done; {
		ctx, cancel := testkit.Context(t, 60*time.Second)
		b, err := task.Poll(ctx)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		rows += len(b.Records)
		if b.Within {
			within++
		} else if rows > 20000 {
			done = true
		}
		if rows%5 == 0 {
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			peak = max(peak, m.HeapInuse)
		}
		bytes += 10 << 10 * len(b.Records)
		b.Release()
	}
	t.Logf("%d rows in %d batches, at most %d MB of heap", rows, within, peak>>20)
	if within < 40 || peak > 120<<20 {
		t.Errorf("%d batches within the transaction, %d MB of heap", within, peak>>20)
	}
}

// TestRefusals: what is wrong with the server or the user is said with its way out, before anything begins.
func TestRefusals(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE b (id INT PRIMARY KEY)", "CREATE TABLE nokey (x INT)", "CREATE TABLE late (id INT PRIMARY KEY DEFERRABLE)",
		"CREATE TABLE parted (id INT PRIMARY KEY) PARTITION BY RANGE (id)", "CREATE TABLE part PARTITION OF parted FOR VALUES FROM (0) TO (9)", "ALTER TABLE part REPLICA IDENTITY NOTHING")
	user := "u" + name
	run("CREATE ROLE "+user+" LOGIN PASSWORD 'p'", "CREATE PUBLICATION half FOR TABLE a", "CREATE PUBLICATION inserts FOR ALL TABLES WITH (publish='insert')")
	t.Cleanup(func() {
		for _, s := range []string{"DROP OWNED BY " + user, "DROP ROLE " + user} {
			if _, err := db.ExecContext(context.Background(), s); err != nil {
				t.Error(err)
			}
		}
	})
	keyed := []string{"table.include.list", "public.[ab]"}
	for what, c := range map[string]struct {
		config []string
		key    string
		text   string
	}{
		"password":       {[]string{"database.password", "no"}, keyUser, "refuses user"},
		"password, TLS":  {[]string{"database.password", "no", "database.sslmode", "prefer"}, keyUser, "refuses user"},
		"host":           {[]string{"database.port", "1"}, keyHost, ":1 (connection refused); check the host and the port"},
		"unknown host":   {[]string{"database.hostname", "nowhere.invalid"}, keyHost, "Unknown host"},
		"database":       {[]string{"database.dbname", "nowhere"}, keyDatabase, "no database"},
		"no publication": {[]string{"publication.autocreate.mode", "disabled"}, keyPublication, "CREATE PUBLICATION"},
		"lacks a table":  {[]string{"publication.name", "half", "publication.autocreate.mode", "disabled"}, keyPublication, `ADD TABLE "public"."b"`},
		"inserts only":   {[]string{"publication.name", "inserts"}, keyPublication, "leaves out"},
		"replication":    {[]string{"database.user", user, "database.password", "p"}, keyUser, "ALTER ROLE"},
		"select":         {[]string{"database.user", user, "database.password", "p"}, keyUser, "GRANT SELECT"},
		"no key":         {[]string{"table.include.list", "public.nokey"}, keyTableInclude, "REPLICA IDENTITY FULL"},
		"late key":       {[]string{"table.include.list", "public.late"}, keyTableInclude, "REPLICA IDENTITY FULL"},
		"partitions":     {[]string{"table.include.list", "public.parted", keyViaRoot, "true"}, keyTableInclude, `on "public"."part" would fail`},
		"others' tables": {[]string{"publication.autocreate.mode", "all_tables"}, keyAutocreate, `"public"."late", "public"."nokey", "public"."part"`},
		"no TLS":         {[]string{"database.sslmode", "require"}, keySSLMode, "does not support TLS"},
	} {
		t.Run(what, func(t *testing.T) {
			p := validate(t.Context(), config(srv, name, append(slices.Clone(keyed), c.config...)...))
			for _, one := range p {
				if one.Key == c.key && strings.Contains(one.Message, c.text) {
					return
				}
			}
			t.Errorf("%v", p)
		})
	}
	if p := validate(t.Context(), config(srv, name, keyed...)); len(p) > 0 {
		t.Errorf("a good config: %v", p)
	}
	task := open(t, config(srv, name, keyed...), nil)
	testkit.Eventually(t, 10*time.Second, "refusal of a slot that is taken", func() error {
		other, err := tryOpen(t, config(srv, name, keyed...), nil)
		defer other.Close()
		if !connectors.IsRetriable(err) || !strings.Contains(err.Error(), "reads slot") {
			return fmt.Errorf("error is %w", err)
		}
		return nil
	})
	_ = task.Close()
}

// TestSlotLost: a slot that is gone, was made anew or was invalidated, and a server that is another one, stop the task with the way out; with
// when_needed all is read anew.
func TestSlotLost(t *testing.T) {
	t.Parallel()
	options := []string{"max_slot_wal_keep_size = 1MB", "wal_keep_size = 0", "max_wal_size = 32MB", "min_wal_size = 32MB"}
	srv := testkit.PostgresInstance(t, options...)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)", "INSERT INTO a VALUES (1,'x')")
	cfg := config(srv, name)
	slot := "s_" + name
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	offset := steps[len(steps)-1].offset
	_ = task.Close()
	refused := func(what, text string, offset map[string]any) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, what, func() error {
			again, err := tryOpen(t, cfg, offset)
			_ = again.Close()
			if err == nil || !strings.Contains(err.Error(), text) || !strings.Contains(err.Error(), "when_needed") {
				return fmt.Errorf("error is %w", err)
			}
			return nil
		})
	}
	foreign := maps.Clone(offset)
	foreign["system_id"] = "123"
	refused("another server", "is not the server of the stored offset", foreign)
	ahead := maps.Clone(offset)
	ahead["lsn_commit"] = float64(1 << 50)
	refused("a promoted standby that lacks changes", "lacks changes", ahead)
	drop := func() {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, "a slot that is free", func() error {
			_, err := db.ExecContext(t.Context(), "SELECT pg_drop_replication_slot($1)", slot)
			return err
		})
	}
	drop()
	refused("a slot that was dropped", "no longer has slot", offset)
	run("INSERT INTO a VALUES (2,'missed')", "SELECT pg_create_logical_replication_slot('"+slot+"', 'pgoutput')")
	refused("a slot that was made anew", "was created again", offset)
	drop()
	cfg["snapshot.mode"] = "when_needed"
	task = open(t, cfg, offset)
	steps = until(t, task, snapshotDone)
	if n := len(flat(steps)); n != 2 {
		t.Errorf("when_needed: %d rows", n)
	}
	offset = steps[len(steps)-1].offset
	_ = task.Close()
	cfg["snapshot.mode"] = "initial"
	testkit.Eventually(t, 30*time.Second, "a slot that the server gives up", func() error {
		run("INSERT INTO a SELECT i, repeat(md5(random()::text), 100) FROM generate_series((SELECT max(id)+1 FROM a), (SELECT max(id)+3000 FROM a)) i", "SELECT pg_switch_wal()", "CHECKPOINT")
		var status string
		if err := db.QueryRowContext(t.Context(), "SELECT wal_status FROM pg_replication_slots WHERE slot_name=$1", slot).Scan(&status); err != nil || status != "lost" {
			return fmt.Errorf("it is %s (%w)", status, err)
		}
		return nil
	})
	refused("a slot that was given up", "max_slot_wal_keep_size", offset)
	cfg["snapshot.mode"] = "when_needed"
	task = open(t, cfg, offset)
	until(t, task, snapshotDone)
}

// TestLateCommit: a commit that waits for a synchronous standby is in the log already and not to be seen yet. A task that begins then must not read its row as it
// was before.
func TestLateCommit(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgresInstance(t, "synchronous_commit = on")
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)", "INSERT INTO a VALUES (1,'old')")
	cfg := config(srv, name, "snapshot.mode", "no_data")
	task := open(t, cfg, nil)
	run("ALTER SYSTEM SET synchronous_standby_names='nobody'", "SELECT pg_reload_conf()")
	time.Sleep(500 * time.Millisecond) // until all of the server knows
	var waits sync.WaitGroup
	waits.Go(func() {
		if _, err := db.ExecContext(t.Context(), "UPDATE a SET v='new'"); err != nil {
			t.Error(err)
		}
	})
	steps := until(t, task, sees("a"))
	_ = task.Close()
	task = open(t, cfg, steps[len(steps)-1].offset)
	if err := task.Signal(t.Context(), "execute-snapshot", `{"data-collections":["public.a"]}`); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
		if s, err := poll(t, task, time.Until(end)); err == nil && len(s.events) > 0 {
			t.Errorf("read before the commit is visible: %v", s.events)
		}
	}
	run("ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()")
	waits.Wait()
	if got := flat(until(t, task, sees("a"))); got[0].Op != "read" || !strings.Contains(got[0].After, "new") {
		t.Errorf("read after it: %v", got)
	}
}

// TestServerRestart: a server that restarts, and connections that are cut, cost no change and double none.
func TestServerRestart(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgresInstance(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v INT)")
	cfg := config(srv, name, "snapshot.mode", "no_data", "max.batch.size", "7")
	task := open(t, cfg, nil)
	const n = 600
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; i < n; {
			if _, err := db.ExecContext(context.Background(), fmt.Sprintf("INSERT INTO a SELECT i, i FROM generate_series(%d,%d) i", i, i+19)); err == nil {
				i += 20
			}
			time.Sleep(20 * time.Millisecond)
		}
	})
	cuts := 0
	var got []event
	var offset map[string]any
	for len(got) < n {
		s, err := poll(t, task, 20*time.Second)
		if err != nil {
			if !connectors.IsRetriable(err) {
				t.Fatalf("after %d rows and %d cuts: %v", len(got), cuts, err)
			}
			_ = task.Close() // as the worker does
			testkit.Eventually(t, 20*time.Second, "the next attempt", func() error {
				task, err = tryOpen(t, cfg, offset)
				return err
			})
			continue
		}
		offset = s.offset
		if err := task.Committed(t.Context(), s.raw); err != nil {
			t.Fatal(err)
		}
		got = append(got, s.events...)
		if len(got)/100 > cuts {
			if cuts++; cuts == 3 {
				wg.Go(func() { testkit.RestartPostgres(t) })
				continue
			}
			_, _ = db.ExecContext(t.Context(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type='walsender'")
		}
	}
	wg.Wait()
	for i, e := range got {
		if want := fmt.Sprintf("v=i%d", i); !strings.HasSuffix(e.After, want) {
			t.Fatalf("event %d is %v", i, e)
		}
	}
	t.Logf("%d rows, %d cuts", len(got), cuts)
}

// TestWrongServer: a server that logs too little is refused with what to set.
func TestWrongServer(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgresInstance(t, "wal_level = replica", "max_replication_slots = 0")
	db, name := srv.Database(t)
	runner(t, db)("CREATE TABLE a (id INT PRIMARY KEY)")
	text := fmt.Sprint(validate(t.Context(), config(srv, name)))
	for _, want := range []string{"wal_level=replica", "ALTER SYSTEM SET wal_level='logical'", "max_replication_slots"} {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q", text, want)
		}
	}
	if task, err := tryOpen(t, config(srv, name), nil); err == nil {
		_ = task.Close()
		t.Error("the task runs")
	}
}

// TestGoesOnFromDebezium: Debezium's form of an offset within a transaction leads to the same rest of it as ours.
func TestGoesOnFromDebezium(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE z (a INT PRIMARY KEY)")
	cfg := config(srv, name, "max.batch.size", "1", "snapshot.mode", "no_data")
	task := open(t, cfg, nil)
	run("INSERT INTO a VALUES (0)", "BEGIN; INSERT INTO a VALUES (1); INSERT INTO a SELECT generate_series(10,19); INSERT INTO a VALUES (30); COMMIT", "INSERT INTO a VALUES (40)", "INSERT INTO z VALUES (1)")
	all := until(t, task, sees("z"))
	want := flat(all)
	_ = task.Close()
	n, within := 0, 0
	for _, s := range all[:len(all)-1] {
		n += len(s.events)
		theirs := map[string]any{}
		for _, k := range []string{"lsn", "lsn_proc", "lsn_commit", "txId", "ts_usec"} {
			theirs[k] = s.offset[k]
		}
		if s.offset["millrace_txn"] != nil {
			within++
		}
		again := open(t, cfg, theirs)
		rest := flat(until(t, again, sees("z")))
		_ = again.Close()
		if diff := cmp.Diff(want[n:], rest); diff != "" {
			t.Errorf("from %v:\n%s", theirs, diff)
		}
	}
	if within < 10 {
		t.Errorf("only %d offsets lie within the transaction", within)
	}
}

// TestPoison: a change that can't be decoded stops the task, with its place; what came before it is handed on, with an offset that does not
// count it.
func TestPoison(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v INT)")
	cfg := config(srv, name, "snapshot.mode", "no_data")
	task := open(t, cfg, nil)
	if err := task.stream.snap.Do(t.Context(), func() {
		lookup := task.stream.lookup
		task.stream.schema.lookup = func(ctx context.Context, m *relationMsg) (*catalogTable, []record.Column, error) {
			cat, columns, err := lookup(ctx, m)
			columns[1].Family = record.FamilyBoolean // its numbers are none
			return cat, columns, err
		}
	}); err != nil {
		t.Fatal(err)
	}
	run("BEGIN; INSERT INTO a VALUES (1,1),(2,2),(3,33),(4,4); COMMIT")
	var got []event
	var offset map[string]any
	for {
		s, err := poll(t, task, 10*time.Second)
		if err != nil {
			if !strings.Contains(err.Error(), "column v") || !strings.Contains(err.Error(), "public.a") {
				t.Errorf("error is %v", err)
			}
			break
		}
		got, offset = append(got, s.events...), s.offset
	}
	_ = task.Close()
	if len(got) != 2 {
		t.Fatalf("%v", got)
	}
	task = open(t, cfg, offset)
	got = flat(until(t, task, func(s step) bool { return strings.Contains(fmt.Sprint(s.events), "v=i4") })) // in one batch or two
	if len(got) != 2 || !strings.HasSuffix(got[0].After, "v=i33") {
		t.Errorf("it goes on with %v", got)
	}
}

// TestDiagnose: doctor's remarks on a server and tables that are not as they should be.
func TestDiagnose(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE n (x INT)", "ALTER TABLE n REPLICA IDENTITY FULL")
	found, err := diagnose(t.Context(), config(srv, name, "status.update.interval.ms", "50000"))
	if err != nil {
		t.Fatal(err)
	}
	text := fmt.Sprint(found)
	for _, want := range []string{"without primary key: public.n", "default replica identity: public.a", "max_slot_wal_keep_size is not set", "wal_sender_timeout"} {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q", text, want)
		}
	}
}

// TestNoLeak: a closed task leaves no goroutine.
func TestNoLeak(t *testing.T) {
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	tables(runner(t, db))
	testkit.LeakCheck(t)
	task := open(t, config(srv, name), nil)
	until(t, task, snapshotDone)
	if err := task.Close(); err != nil {
		t.Error(err)
	}
}

// TestNothingCaptured: a filter that matches no table is no error, since tables may come; but it is said.
func TestNothingCaptured(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	runner(t, db)("CREATE TABLE a (id INT PRIMARY KEY)")
	cfg := config(srv, name, "table.include.list", "public\\.missing")
	var log bytes.Buffer
	task := &source{}
	if err := task.Open(t.Context(), connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: cfg, Logger: slog.New(slog.NewTextHandler(&log, nil))},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
	}); err != nil {
		t.Fatal(err)
	}
	if err := task.Close(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "captures no table") {
		t.Errorf("the log says: %s", log.String())
	}
}
