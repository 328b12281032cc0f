package postgrescdc

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// truth reads a table (id, v) as events show it.
func truth(t *testing.T, db *sql.DB, table string) map[string]string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), "SELECT id, v FROM "+table)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	out := map[string]string{}
	for rows.Next() {
		var id int
		var v string
		if err := rows.Scan(&id, &v); err != nil {
			t.Fatal(err)
		}
		out[fmt.Sprintf("id=i%d", id)] = fmt.Sprintf("id=i%d|v=%q", id, v)
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return out
}

// replay keeps a table's state by events.
func replay(state map[string]string, table string, events []event) {
	for _, e := range events {
		if e.Table != table {
			continue
		}
		if e.Op == "delete" {
			delete(state, e.Key)
		} else {
			state[e.Key] = e.After
		}
	}
}

// writers change tables a (id, v) and b (k1, k2, v) until stopped.
func writers(t *testing.T, db *sql.DB, rows int) (stop func()) {
	var end atomic.Bool
	var wg sync.WaitGroup
	for w := range 3 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(w), 1))
			for i := 0; !end.Load() && t.Context().Err() == nil; i++ {
				id := rng.IntN(rows + 500)
				for _, s := range []string{
					fmt.Sprintf("INSERT INTO a VALUES (%d,'w%d') ON CONFLICT (id) DO UPDATE SET v='w%d'", id, i%1000, i%1000),
					fmt.Sprintf("DELETE FROM a WHERE id=%d", rng.IntN(rows)),
					fmt.Sprintf("UPDATE a SET id=id+100000 WHERE id=%d", rng.IntN(rows)),
					fmt.Sprintf("UPDATE b SET v='w%d' WHERE k2=%d", i%1000, rng.IntN(rows)),
					fmt.Sprintf("DELETE FROM b WHERE k2=%d", rng.IntN(rows)),
				} {
					_, _ = db.ExecContext(t.Context(), s) // a deadlock is fine, and so is a key that is there
				}
			}
		})
	}
	return func() {
		end.Store(true)
		wg.Wait()
	}
}

// TestSnapshotUnderLoad: while writers go on and the task is killed again and again, each event continues the state that the events before it
// have made; in the end it is the table's. Rows of tables without a key come at least once.
func TestSnapshotUnderLoad(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	tables(run)
	const rows = 6000
	run("ALTER TABLE a REPLICA IDENTITY FULL", "ALTER TABLE b REPLICA IDENTITY FULL",
		fmt.Sprintf("INSERT INTO a SELECT i, 's' FROM generate_series(0,%d) i", rows-1), fmt.Sprintf("INSERT INTO b SELECT i/7, i, 's' FROM generate_series(0,%d) i", rows-1),
		"CREATE INDEX ON b (k2)", "INSERT INTO n VALUES (1),(1),(2)")
	stop := writers(t, db, rows)
	state := map[string]map[string]string{"a": {}, "b": {}}
	apply := func(e event) {
		m := state[e.Table]
		if m == nil {
			return
		}
		old, has := m[e.Key]
		switch e.Op {
		case "read":
			// A row that came by the stream before its chunk was read is read once more, never with another state.
			if has && old != e.After {
				t.Errorf("read of an older state: %v, have %s", e, old)
			}
			m[e.Key] = e.After
		case "create":
			if has {
				t.Errorf("%s of a row that is there: %v, have %s", e.Op, e, old)
			}
			m[e.Key] = e.After
		case "update":
			if has && old != e.Before {
				t.Errorf("update does not continue the row: have %s, event %v", old, e)
			}
			m[e.Key] = e.After
		case "delete":
			if has && old != e.Before {
				t.Errorf("delete does not continue the row: have %s, event %v", old, e)
			}
			delete(m, e.Key)
		}
	}
	cfg := config(srv, name, "incremental.snapshot.chunk.size", "300")
	var offset map[string]any
	keyless, kills, done := 0, 0, false
	for deadline := testkit.Deadline(60 * time.Second); !done; {
		if time.Now().After(deadline) {
			t.Fatal("the snapshot does not end")
		}
		task := open(t, cfg, offset)
		for n := 3 + rand.IntN(20); n > 0 || kills >= 8; n-- {
			s, err := poll(t, task, 20*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range s.events {
				apply(e)
				if e.Table == "n" && e.Op == "read" {
					keyless++
				}
			}
			offset = s.offset
			if done = snapshotDone(s); done {
				break
			}
		}
		_ = task.Close()
		kills++
	}
	stop()
	run("INSERT INTO z VALUES (1)")
	task := open(t, cfg, offset)
	for _, s := range until(t, task, sees("z")) {
		for _, e := range s.events {
			apply(e)
		}
	}
	t.Logf("%d kills, %d rows of a, %d of b", kills, len(state["a"]), len(state["b"]))
	if kills < 5 || keyless < 3 {
		t.Errorf("%d kills, %d rows of the table without a key", kills, keyless)
	}
	if diff := cmp.Diff(truth(t, db, "a"), state["a"]); diff != "" {
		t.Errorf("a: table(-) and events(+) differ:\n%.3000s", diff)
	}
	var want int
	if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM b").Scan(&want); err != nil || want != len(state["b"]) {
		t.Errorf("b has %d rows, the events make %d (%v)", want, len(state["b"]), err)
	}
}

// TestReadOnDemand: tables are read anew on a signal, by REST's way and by the signal table, while writers go on and the task is killed
// again and again; in the end the state by key is the table's, and rows that never changed have come.
func TestReadOnDemand(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "CREATE TABLE n (x INT)", "ALTER TABLE n REPLICA IDENTITY FULL", "CREATE TABLE sig (id VARCHAR(42) PRIMARY KEY, type VARCHAR(32), data TEXT)",
		"INSERT INTO a SELECT i, 's' FROM generate_series(0,3999) i", "INSERT INTO n VALUES (1),(2)", "CREATE TABLE b (k1 INT, k2 INT, v TEXT)")
	cfg := config(srv, name, "snapshot.mode", "no_data", "incremental.snapshot.chunk.size", "100", "signal.data.collection", "public.sig", "table.include.list", "public\\.[an]")
	task := open(t, cfg, nil)
	run("INSERT INTO a VALUES (9000,'x')")
	steps := until(t, task, sees("a"))
	state := map[string]string{}
	replay(state, "a", flat(steps))
	if len(state) != 1 {
		t.Fatalf("no_data reads rows: %v", state)
	}
	for _, bad := range [][2]string{{"execute-snapshot", `{"data-collections":["nowhere.at_all"]}`}, {"execute-snapshot", "{"}, {"execute-snapshot", ""}, {"dance", ""}} {
		if err := task.Signal(t.Context(), bad[0], bad[1]); err == nil {
			t.Errorf("signal %v is taken", bad)
		}
	}
	stop := writers(t, db, 4000)
	var reads, keyless, kills int
	take := func(s step) {
		for _, e := range s.events {
			if e.Table == "sig" {
				t.Errorf("an event of the signal table, which is not captured: %v", e)
			}
			if e.Op == "read" && e.Table == "a" {
				reads++
			}
			if e.Op == "read" && e.Table == "n" {
				keyless++
			}
		}
		replay(state, "a", s.events)
	}
	offset := steps[len(steps)-1].offset
	finish := func() {
		deadline := testkit.Deadline(30 * time.Second)
		for begun := false; !begun || offset["snapshot_requested"] != nil; {
			for n := 3 + rand.IntN(12); n > 0 || kills >= 5; n-- {
				if time.Now().After(deadline) {
					t.Fatalf("the read does not end: %v", offset)
				}
				s, err := poll(t, task, 20*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				take(s)
				offset = s.offset
				begun = begun || offset["snapshot_requested"] != nil
				if begun && offset["snapshot_requested"] == nil {
					return
				}
			}
			_ = task.Close()
			kills++
			task = open(t, cfg, offset)
		}
	}
	run(`INSERT INTO sig VALUES ('1','execute-snapshot','{"data-collections": [".*[.]a", ".*[.]n"], "type": "incremental"}')`)
	finish()
	if reads < 500 || keyless < 2 || kills < 1 {
		t.Errorf("signal table: %d rows of a, %d of n, %d kills", reads, keyless, kills)
	}
	// By REST's way, with a condition.
	reads, kills = 0, 5
	go func() {
		if err := task.Signal(t.Context(), "execute-snapshot", `{"data-collections":[".*[.]a"],"additional-conditions":[{"data-collection":".*[.]a","filter":"id < 100"}]}`); err != nil {
			t.Error(err)
		}
	}()
	finish()
	if reads > 100 {
		t.Errorf("with a condition: %d rows", reads)
	}
	stop()
	run("INSERT INTO n VALUES (77)")
	for _, s := range until(t, task, sees("n")) {
		take(s)
	}
	if want := truth(t, db, "a"); !maps.Equal(want, state) {
		t.Errorf("the replayed state has %d rows and differs from the table's %d", len(state), len(want))
	}
}

// TestTablesJoin: rows of tables that a changed filter brings in, or that are created while the connector runs, are read while the log is
// followed, and the publication has them.
func TestTablesJoin(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "CREATE TABLE b (LIKE a INCLUDING ALL)", "INSERT INTO b SELECT i, 's' FROM generate_series(0,1199) i", "INSERT INTO a VALUES (1,'one')")
	cfg := config(srv, name, "table.include.list", "public\\.a", "incremental.snapshot.chunk.size", "100")
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	_ = task.Close()
	cfg["table.include.list"] = "public\\.[aby]"
	task = open(t, cfg, steps[len(steps)-1].offset)
	join := func(table string, rows int) {
		t.Helper()
		state := map[string]string{}
		until(t, task, durable(t, task, func(s step) bool {
			replay(state, table, s.events)
			return len(state) >= rows
		}))
		if want := truth(t, db, table); !maps.Equal(want, state) {
			t.Errorf("%s joined with %d rows of %d", table, len(state), len(want))
		}
	}
	join("b", 1200)
	run("CREATE TABLE y (LIKE a INCLUDING ALL)", "INSERT INTO y SELECT i, 's' FROM generate_series(0,699) i")
	written := make(chan error, 1)
	go func() {
		err := task.watcher.catchUp(t.Context()) // what its goroutine does from time to time
		if err == nil {
			_, err = db.ExecContext(t.Context(), "UPDATE y SET v='t' WHERE id<10; INSERT INTO y VALUES (1000,'new')")
		}
		written <- err
	}()
	join("y", 701)
	if err := <-written; err != nil {
		t.Error(err)
	}
}

// TestJoinInterrupted: the rows of a table that joins are read though the task ends when the publication has the table and nothing more has happened: it waits for a
// transaction that has written to the table before.
func TestJoinInterrupted(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))")
	cfg := config(srv, name)
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	_ = task.Close()
	run("CREATE TABLE y (LIKE a INCLUDING ALL)", "INSERT INTO y SELECT i, 's' FROM generate_series(1,100) i")
	tx, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tx.Rollback() }()
	if _, err := tx.ExecContext(t.Context(), "INSERT INTO y VALUES (1000,'late')"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		task = open(t, cfg, steps[len(steps)-1].offset)
		if steps[len(steps)-1].offset["snapshot_requested"] == nil {
			steps = until(t, task, durable(t, task, func(s step) bool { return s.offset["snapshot_requested"] != nil }))
		}
		testkit.Eventually(t, 10*time.Second, "the publication has the table", func() error {
			var n int
			if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_publication_tables WHERE pubname=$1 AND tablename='y'", "s_"+name).Scan(&n); err != nil || n == 0 {
				return fmt.Errorf("%d (%w)", n, err)
			}
			return nil
		})
		time.Sleep(100 * time.Millisecond)
		_ = task.Close()
	}
	task = open(t, cfg, steps[len(steps)-1].offset)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	state := map[string]string{}
	replay(state, "y", flat(until(t, task, readAll)))
	if want := truth(t, db, "y"); !maps.Equal(want, state) {
		t.Errorf("%d rows of %d", len(state), len(want))
	}
}

// TestJoinUnderKills: tables are created and written to, in transactions of all lengths, while tasks begin and are killed again and again. All rows of all tables come.
func TestJoinUnderKills(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	runner(t, db)("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "INSERT INTO a SELECT i, 's' FROM generate_series(1,3000) i")
	cfg := config(srv, name, "incremental.snapshot.chunk.size", "100")
	state := map[string]map[string]string{"a": {}}
	task := open(t, cfg, nil)
	first, err := poll(t, task, 20*time.Second) // PostgreSQL 15 can make a slot that it can't read when a table is created in that moment
	if err != nil {
		t.Fatal(err)
	}
	_ = task.Close()
	offset := first.offset
	replay(state["a"], "a", first.events)
	const tables = 12
	var writers sync.WaitGroup
	for i := range tables {
		writers.Go(func() {
			time.Sleep(time.Duration(i) * 300 * time.Millisecond)
			table := fmt.Sprintf("y%d", i)
			for _, s := range []string{
				"CREATE TABLE " + table + " (LIKE a INCLUDING ALL); INSERT INTO " + table + " SELECT i, 's' FROM generate_series(1,50) i",
				fmt.Sprintf("BEGIN; INSERT INTO %s SELECT i, 'late' FROM generate_series(51,100) i; UPDATE %[1]s SET v='u' WHERE id<5; SELECT pg_sleep(%f); COMMIT", table, rand.Float64()),
				"INSERT INTO " + table + " VALUES (101,'last')",
			} {
				if _, err := db.ExecContext(t.Context(), s); err != nil {
					t.Error(err)
				}
			}
		})
	}
	kills := 0
	missing := func() (out []string) {
		for i := range tables {
			if table := fmt.Sprintf("y%d", i); len(state[table]) < 101 {
				out = append(out, fmt.Sprintf("%s has %d", table, len(state[table])))
			}
		}
		return out
	}
	for began := time.Now(); len(missing()) > 0; kills++ {
		if time.Since(began) > 2*time.Minute {
			t.Fatalf("%v after %d kills", missing(), kills)
		}
		task = open(t, cfg, offset)
		life := 400 + int(time.Since(began).Milliseconds()/8) // grows, so that slow machines make progress
		for end := time.Now().Add(time.Duration(rand.IntN(life)) * time.Millisecond); ; {
			s, err := poll(t, task, time.Until(end))
			if errors.Is(err, context.DeadlineExceeded) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := task.Committed(t.Context(), s.raw); err != nil {
				t.Fatal(err)
			}
			offset = s.offset
			for _, e := range s.events {
				if state[e.Table] == nil {
					state[e.Table] = map[string]string{}
				}
				replay(state[e.Table], e.Table, []event{e})
			}
		}
		_ = task.Close()
	}
	writers.Wait()
	t.Logf("%d kills", kills)
	for table, rows := range state {
		if want := truth(t, db, table); !maps.Equal(want, rows) {
			t.Errorf("%s: %d rows of %d, or others", table, len(rows), len(want))
		}
	}
}

// TestBigRows: rows that are much bigger than the first guess make smaller chunks, and a chunk that grows too big is cut.
func TestBigRows(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT)", "INSERT INTO a SELECT i, 's' FROM generate_series(0,299) i", "ANALYZE a", // the server's guess is: small rows
		"INSERT INTO a SELECT i, repeat('x', 1000000) FROM generate_series(300,359) i")
	task := open(t, config(srv, name), nil)
	total, biggest := 0, 0
	for {
		s, err := poll(t, task, 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		size := 0
		for _, e := range s.events {
			total++
			size += len(e.After)
		}
		biggest = max(biggest, size)
		if snapshotDone(s) {
			break
		}
	}
	if total != 360 {
		t.Errorf("%d rows of 360", total)
	}
	if biggest > 3*snapshot.ChunkBytes {
		t.Errorf("a chunk of %d bytes", biggest)
	}
}

// TestSnapshotModes: how much is read when, and by which SELECT.
func TestSnapshotModes(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "INSERT INTO a SELECT i, 's' FROM generate_series(0,9) i")
	count := func(offset map[string]any, patience time.Duration, extra ...string) (int, map[string]any) {
		task := open(t, config(srv, name, extra...), offset)
		defer task.Close()
		n := 0
		for {
			s, err := poll(t, task, patience)
			if err != nil {
				return n, offset
			}
			offset = s.offset
			for _, e := range s.events {
				if e.Op == "read" {
					n++
				}
			}
			if snapshotDone(s) {
				return n, offset
			}
		}
	}
	n, offset := count(nil, time.Minute, "snapshot.mode", "always")
	if n != 10 {
		t.Errorf("always: %d rows", n)
	}
	if n, offset = count(offset, time.Minute, "snapshot.mode", "always"); n != 10 {
		t.Errorf("always, again: %d rows", n)
	}
	if n, _ := count(offset, 2*time.Second, "snapshot.mode", "initial"); n != 0 {
		t.Errorf("initial, with an offset: %d rows", n)
	}
	if n, _ := count(nil, time.Minute, "snapshot.select.statement.overrides", "public.a", "snapshot.select.statement.overrides.public.a", "SELECT * FROM a WHERE id >= 7;"); n != 3 {
		t.Errorf("override: %d rows", n)
	}
}

// TestSnapshotKeys: chunks go along keys of all types, and stop and go on within them.
func TestSnapshotKeys(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	keys := map[string]string{
		"k_text": "(chr(33 + i % 90) || '''\\\"' || i)::text", "k_uuid": "md5(i::text)::uuid", "k_ts": "timestamptz '2024-01-01+00' + i * interval '1.5 s'", "k_num": "(i / 7.0)::numeric",
		"k_bytea": `decode(md5(i::text), 'hex')`, "k_date": "date '2024-01-01' - i", "k_bool": "i", "k_dbl": "(i / 7.0)::double precision", "k_inet": "inet '10.0.0.0' + i", `K "q".x`: "i",
	}
	for table, expr := range keys {
		run(fmt.Sprintf("CREATE TABLE %s AS SELECT %s AS id, (i %% 2 = 0) AS flag, 's' AS v FROM generate_series(1,250) i", quoteName(table), expr),
			fmt.Sprintf("ALTER TABLE %s ADD PRIMARY KEY (flag, id)", quoteName(table)))
	}
	cfg := config(srv, name, "incremental.snapshot.chunk.size", "40", "snapshot.max.threads", "1")
	var offset map[string]any
	seen := map[string]map[string]int{}
	for done := false; !done; {
		task := open(t, cfg, offset)
		for range 5 { // a kill each few chunks
			s, err := poll(t, task, 20*time.Second)
			if err != nil {
				t.Fatal(err)
			}
			offset = s.offset
			for _, e := range s.events {
				if seen[e.Table] == nil {
					seen[e.Table] = map[string]int{}
				}
				seen[e.Table][e.Key]++
			}
			if done = snapshotDone(s); done {
				break
			}
		}
		_ = task.Close()
	}
	for table := range keys {
		if len(seen[table]) != 250 || slices.Max(slices.Collect(maps.Values(seen[table]))) != 1 {
			t.Errorf("%s: %d keys of 250, or some twice", table, len(seen[table]))
		}
	}
}

// readAll says that the initial snapshot has ended, and what was asked for beside it.
func readAll(s step) bool { return snapshotDone(s) && s.offset["snapshot_requested"] == nil }

// TestTablesChangeInSnapshot: while the initial snapshot goes on, a column goes, a table goes, and one that is not read yet gets another name.
func TestTablesChangeInSnapshot(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	for table, n := range map[string]int{"a": 2000, "m": 300, "z": 300} {
		run(fmt.Sprintf("CREATE TABLE %s (id INT PRIMARY KEY, v VARCHAR(20), w INT)", table), fmt.Sprintf("INSERT INTO %s SELECT i, 's' FROM generate_series(1,%d) i", table, n))
	}
	task := open(t, config(srv, name, "snapshot.max.threads", "1", "incremental.snapshot.chunk.size", "100"), nil)
	if _, err := poll(t, task, 20*time.Second); err != nil {
		t.Fatal(err)
	}
	run("ALTER TABLE a DROP w", "DROP TABLE m", "ALTER TABLE z RENAME TO c")
	keys := map[string]map[string]bool{"a": {}, "c": {}}
	for _, e := range flat(until(t, task, readAll)) {
		if keys[e.Table] != nil {
			keys[e.Table][e.Key] = true
		}
	}
	if a, c := len(keys["a"]), len(keys["c"]); a < 1900 || c != 300 { // the first chunks of a were polled before
		t.Errorf("%d rows of a, %d of c", a, c)
	}
}

// TestTablesJoinInSnapshot: a table that the filter brings in while the initial snapshot is under way is read, also where its name stands before those that are done.
func TestTablesJoinInSnapshot(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	for table, n := range map[string]int{"a": 200, "m": 100, "z": 3000} {
		run(fmt.Sprintf("CREATE TABLE %s (id INT PRIMARY KEY, v VARCHAR(20))", table), fmt.Sprintf("INSERT INTO %s SELECT i, 's' FROM generate_series(1,%d) i", table, n))
	}
	cfg := config(srv, name, "table.include.list", "public\\.[mz]", "snapshot.max.threads", "1", "incremental.snapshot.chunk.size", "100")
	task := open(t, cfg, nil)
	steps := until(t, task, func(s step) bool { return s.offset["snapshot_through"] == "public.m" })
	_ = task.Close()
	cfg["table.include.list"] = "public\\.[amz]"
	state := map[string]string{}
	task = open(t, cfg, steps[len(steps)-1].offset)
	until(t, task, durable(t, task, func(s step) bool {
		replay(state, "a", s.events)
		return readAll(s) && len(state) > 0
	}))
	if want := truth(t, db, "a"); !maps.Equal(want, state) {
		t.Errorf("a joined with %d rows of %d", len(state), len(want))
	}
}

// TestBigValuesDuringSnapshot: the log lacks big values that an update leaves alone. While a table is read such an update can come before its row, or in its place: nobody
// would ever get the value (I2). So what comes first of a row is whole.
func TestBigValuesDuringSnapshot(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	const rows = 2000
	run("CREATE TABLE a (id INT PRIMARY KEY, v INT, big TEXT)", "CREATE TABLE z (a INT PRIMARY KEY)", "ALTER TABLE a ALTER big SET STORAGE EXTERNAL",
		fmt.Sprintf("INSERT INTO a SELECT i, 0, repeat(chr(97+i%%26), 3000) FROM generate_series(1,%d) i", rows))
	ctx, stop := context.WithCancel(t.Context())
	written := make(chan error, 1)
	go func() {
		var err error
		// Each chunk waits for the log. So the writes must end, or a reader on a busy machine never finishes.
		for n := 1; n <= 500 && ctx.Err() == nil && err == nil; n++ {
			_, err = db.ExecContext(t.Context(), fmt.Sprintf("UPDATE a SET v=%d WHERE id%%50=%d", n, n%50))
			if n == 30 && err == nil { // rows that go, and get another key, meanwhile
				_, err = db.ExecContext(t.Context(), "DELETE FROM a WHERE id%100=7; UPDATE a SET id=id+10000 WHERE id%100=8")
			}
			time.Sleep(20 * time.Millisecond)
		}
		written <- err
	}()
	task := open(t, config(srv, name, "incremental.snapshot.chunk.size", "50"), nil)
	last, whole, partial := map[string]string{}, map[string]bool{}, 0
	take := func(s step) {
		for _, e := range s.events {
			if e.Table != "a" {
				continue
			}
			switch absent := strings.Contains(e.After, "big=ABSENT"); {
			case e.Op == "delete":
				delete(whole, e.Key)
				delete(last, e.Key)
				continue
			case absent && !whole[e.Key]:
				t.Fatalf("%s of %s comes first, and is not whole: %s", e.Op, e.Key, e.After)
			case absent:
				partial++
			default:
				whole[e.Key] = true
			}
			last[e.Key], _, _ = strings.Cut(e.After, "|big=")
		}
	}
	for done := false; !done; {
		s, err := poll(t, task, 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		take(s)
		done = snapshotDone(s)
	}
	stop()
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	run("UPDATE a SET v=-1 WHERE id%2=0", "INSERT INTO z VALUES (1)")
	for _, s := range until(t, task, sees("z")) {
		take(s)
	}
	if partial == 0 {
		t.Error("no update lacked the value: the test shows nothing")
	}
	found, err := db.QueryContext(t.Context(), "SELECT 'i'||id, 'id=i'||id||'|v=i'||v FROM a")
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	n := 0
	for ; found.Next(); n++ {
		var key, want string
		if err := found.Scan(&key, &want); err != nil {
			t.Fatal(err)
		}
		if got := last["id="+key]; got != want && last[key] != want {
			t.Fatalf("row %s is %q at the end, want %q", key, got+last[key], want)
		}
	}
	if err := found.Err(); err != nil || n != len(last) {
		t.Errorf("%d rows, and %d were told of: %v", n, len(last), err)
	}
}

// TestBigValuesOfDroppedColumn: where the column is no more when an update is to be completed, the table is read anew, and the task goes on.
func TestBigValuesOfDroppedColumn(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	const rows = 1000
	run("CREATE TABLE a (id INT PRIMARY KEY, v INT, big TEXT)", "ALTER TABLE a ALTER big SET STORAGE EXTERNAL", fmt.Sprintf("INSERT INTO a SELECT i, 0, repeat('x', 3000) FROM generate_series(1,%d) i", rows))
	task := open(t, config(srv, name, "incremental.snapshot.chunk.size", "10"), nil)
	run("UPDATE a SET v=1 WHERE id>900; ALTER TABLE a DROP COLUMN big")
	last := map[string]string{}
	for done := false; !done; {
		s, err := poll(t, task, 20*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range s.events {
			last[e.Key] = e.After
		}
		done = snapshotDone(s)
	}
	if len(last) != rows || !strings.Contains(last["id=i901"]+last["i901"], "v=i1") {
		t.Errorf("%d rows of %d; the last that was changed: %q", len(last), rows, last["id=i901"]+last["i901"])
	}
}

// TestReadsRenamedTables: a table that gets another name has another topic, to which its rows come, too.
func TestReadsRenamedTables(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "INSERT INTO a VALUES (1,'one'),(2,'two')")
	task := open(t, config(srv, name), nil)
	until(t, task, snapshotDone)
	run("ALTER TABLE a RENAME TO b", "INSERT INTO b VALUES (3,'three')")
	state := map[string]string{}
	until(t, task, durable(t, task, func(s step) bool {
		replay(state, "b", s.events)
		return len(state) == 3
	}))
	if want := truth(t, db, "b"); !maps.Equal(want, state) {
		t.Errorf("b has %v, want %v", state, want)
	}
}
