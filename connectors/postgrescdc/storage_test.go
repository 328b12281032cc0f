package postgrescdc

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const (
	scatteredRows = 8000
	// The column pad makes the table large, and an update that leaves big alone does not log it.
	scatteredColumns = "(id text PRIMARY KEY, n int, pad char(400), big text)"
	singleHeap       = "CREATE TABLE a " + scatteredColumns
	threeHeaps       = singleHeap + " PARTITION BY RANGE (id); " +
		"CREATE TABLE a1 PARTITION OF a FOR VALUES FROM ('0') TO ('8'); " +
		"CREATE TABLE empty PARTITION OF a FOR VALUES FROM ('y') TO ('z'); " +
		"CREATE TABLE a2 PARTITION OF a FOR VALUES FROM ('8') TO ('g')"
	randomKey = "md5(i::text)"
)

// fillScattered fills the table a, whose first pages keep room for rows that move.
func fillScattered(run func(...string), key string) {
	run("ALTER TABLE a ALTER big SET STORAGE EXTERNAL", "CREATE TABLE z (id int PRIMARY KEY)",
		fmt.Sprintf(`INSERT INTO a SELECT %s, i, 'p', CASE WHEN i%%10=0 THEN repeat(md5(i::text), 70) END
			FROM generate_series(1, %d) i`, key, scatteredRows), "DELETE FROM a WHERE n<=1000 AND n%2=1")
}

// loadedCopy applies the events of the table a, like a sink that keeps the values which an update lacks.
type loadedCopy struct {
	rows   map[string]string
	reads  int
	offset map[string]any
	// orders has the kinds of order that the offsets have shown.
	orders map[string]bool
}

func newLoadedCopy() *loadedCopy {
	return &loadedCopy{rows: map[string]string{}, orders: map[string]bool{}}
}

func (r *loadedCopy) apply(s step) {
	r.offset = s.offset
	orders, _ := s.offset["snapshot_orders"].(map[string]any)
	if order, _ := orders["public.a"].(string); strings.HasSuffix(order, "storage order") {
		r.orders["storage"] = true
	} else if order != "" {
		r.orders["key"] = true
	}
	for _, e := range s.events {
		if e.Table != "a" {
			continue
		}
		if e.Op == "read" {
			r.reads++
		}
		e.After, _, _ = strings.Cut(e.After, "|extra=")
		row, lacks := strings.CutSuffix(e.After, "|big=ABSENT")
		if _, big, known := strings.Cut(r.rows[e.Key], "|big="); lacks && known {
			e.After = row + "|big=" + big
		}
		r.rows[e.Key] = e.After
		if e.Op == "delete" {
			delete(r.rows, e.Key)
		}
	}
}

// follow applies batches until done reports true.
func (r *loadedCopy) follow(t *testing.T, task *source, done func(step) bool) {
	t.Helper()
	for {
		s, err := poll(t, task, time.Until(testkit.Deadline(40*time.Second)))
		if err != nil {
			t.Fatal(err)
		}
		if r.apply(s); done(s) {
			return
		}
	}
}

// read applies batches until so many more rows have been read.
func (r *loadedCopy) read(t *testing.T, task *source, rows int) {
	t.Helper()
	end := r.reads + rows
	r.follow(t, task, func(step) bool { return r.reads >= end })
}

// finish ends the load and the log, and compares the rows with the server's that meet a condition.
func (r *loadedCopy) finish(t *testing.T, task *source, db *sql.DB, where string) {
	t.Helper()
	if !readAll(step{offset: r.offset}) {
		r.follow(t, task, readAll)
	}
	runner(t, db)("INSERT INTO z VALUES (1)")
	r.follow(t, task, sees("z"))
	rows, err := db.QueryContext(t.Context(), `SELECT format('id="%s"', id),
		format('id="%s"|n=i%s|pad="%s"|big=%s', id, n, pad, coalesce('"'||big||'"', 'NULL')) FROM a WHERE `+where)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	extra, wrong := maps.Clone(r.rows), 0
	for rows.Next() {
		var key, want string
		if err := rows.Scan(&key, &want); err != nil {
			t.Fatal(err)
		}
		if got := r.rows[key]; got != want {
			if wrong++; wrong == 1 {
				t.Errorf("row %s is %.80q with %d bytes, want %.80q with %d", key, got, len(got), want, len(want))
			}
		}
		delete(extra, key)
	}
	if err := rows.Err(); err != nil || wrong+len(extra) > 0 {
		t.Errorf("%d rows are wrong or missing, and %d are extra: %v", wrong, len(extra), err)
	}
}

func scatteredConfig(srv testkit.Postgres, db string, extra ...string) map[string]string {
	return config(srv, db, append([]string{"incremental.snapshot.chunk.size", "200", keyViaRoot, "true"}, extra...)...)
}

func TestOrderOfReads(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	for name, x := range map[string]struct {
		table, key, setup, where string
		config                   []string
		want                     string
	}{
		"random key, never analysed": {want: "storage"},
		"random key":                 {setup: "VACUUM ANALYZE a", want: "storage"},
		"mostly empty pages":         {setup: "DELETE FROM a WHERE n BETWEEN 1500 AND 6000", want: "storage"},
		"partitions":                 {table: threeHeaps, want: "storage"},
		"ascending key":              {key: "lpad(i::text, 9, '0')", want: "key"},
		"descending key":             {key: "lpad((99999-i)::text, 9, '0')", setup: "ANALYZE a", want: "key"},
		"random second column": {
			setup: "ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (pad, id)", want: "storage",
		},
		"row filter": {
			setup: "CREATE PUBLICATION p FOR TABLE a WHERE (id<'8'), z", where: "id<'8'",
			config: []string{keyPublication, "p", keyAutocreate, "disabled"}, want: "storage",
		},
		"user's choice":   {config: []string{keyReadOrder, "key"}, want: "key"},
		"skipped updates": {config: []string{"skipped.operations", "u"}, want: "key"},
		"skipped moves":   {config: []string{"skip.messages.without.change", "true"}, want: "key"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, dbName := srv.Database(t)
			run := runner(t, db)
			run(cmp.Or(x.table, singleHeap+" WITH (autovacuum_enabled=off)"))
			fillScattered(run, cmp.Or(x.key, randomKey))
			run(cmp.Or(x.setup, "SELECT"))
			r := newLoadedCopy()
			cfg := scatteredConfig(srv, dbName, append(x.config, "message.key.columns", "public.a:id")...)
			task := open(t, cfg, nil)
			r.finish(t, task, db, cmp.Or(x.where, "true"))
			if len(r.orders) != 1 || !r.orders[x.want] || r.reads != len(r.rows) {
				t.Errorf("%d reads of %d rows, in the orders %v", r.reads, len(r.rows), r.orders)
			}
		})
	}
}

// A ctid needs the privilege on the whole table.
func TestOrderWithColumnPrivileges(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	user, admin := strings.ReplaceAll(testkit.UniqueName("reader"), "-", "_"), handle(t, srv.URL)
	runner(t, admin)("CREATE ROLE " + user + " LOGIN REPLICATION PASSWORD 'reader'")
	t.Cleanup(func() { _, _ = admin.ExecContext(context.Background(), "DROP ROLE "+user) }) // after its database
	db, name := srv.Database(t)
	run := runner(t, db)
	run(singleHeap)
	fillScattered(run, randomKey)
	run("GRANT SELECT (id, n, pad, big) ON a TO "+user, "GRANT SELECT ON z TO "+user,
		"CREATE PUBLICATION p FOR TABLE a, z WITH (publish_via_partition_root)")
	cfg := scatteredConfig(srv, name, keyUser, user, keyPassword, "reader",
		keyPublication, "p", keyAutocreate, "disabled")
	r := newLoadedCopy()
	r.finish(t, open(t, cfg, nil), db, "true")
	if r.orders["storage"] {
		t.Error("the table is read in storage order")
	}
}

// keepMoving updates, deletes and inserts rows, changes keys, and frees pages, until stop is called.
func keepMoving(t *testing.T, db *sql.DB) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		// Each chunk waits for the log. So the writes must end, or a reader on a busy machine never finishes.
		for i := range 300 {
			for _, statement := range []string{
				"UPDATE a SET pad='moved' WHERE id=md5((8000-10*%d)::text)",
				"UPDATE a SET id=md5(id) WHERE id=md5((4000+10*%d)::text)",
				"DELETE FROM a WHERE id=md5((1001+2*%d)::text)",
				"INSERT INTO a VALUES (md5('new%d'), 0, 'new')",
			} {
				select {
				case <-done:
					return
				default:
					_, _ = db.ExecContext(t.Context(), fmt.Sprintf(statement, i)) // a deadlock with DDL is fine
				}
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}

// Rows move from unread pages into read ones, with large values that the log lacks.
func TestRowsMoveDuringLoad(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	const moveUnread = "UPDATE a SET n=n WHERE n>7000"
	for name, x := range map[string]struct {
		table, setup string
		// Each event happens after another 1,500 rows.
		events  []string
		restart bool
		byKey   bool
	}{
		"updates":               {events: []string{moveUnread}},
		"changed keys":          {events: []string{moveUnread + "; UPDATE a SET id=md5(id) WHERE n>7500"}},
		"restarts":              {events: []string{moveUnread, moveUnread}, restart: true},
		"rewrite":               {events: []string{"CLUSTER a USING by_pad"}},
		"rewrite while stopped": {events: []string{"CLUSTER a USING by_pad"}, restart: true},
		"sorted by key":         {events: []string{"CLUSTER a USING a_pkey"}, byKey: true},
		"repeated rewrites":     {events: []string{"VACUUM FULL a", "SELECT", "VACUUM FULL a"}, byKey: true},
		"dropped large column": {
			setup: "ALTER TABLE a ADD extra text, ALTER extra SET STORAGE EXTERNAL; " +
				"INSERT INTO a SELECT md5(id), n+1000, pad, big, big||'x' FROM a WHERE n>7000 AND big IS NOT NULL",
			events: []string{"UPDATE a SET n=n WHERE n>8000; ALTER TABLE a DROP extra"},
		},
		"partitions": {table: threeHeaps, events: []string{moveUnread, moveUnread}, restart: true},
		"rewrite of a partition": {
			table: threeHeaps, events: []string{"CREATE INDEX i ON a1 (n DESC); CLUSTER a1 USING i"},
		},
		"new partition": {table: threeHeaps, restart: true, events: []string{
			"CREATE TABLE a3 PARTITION OF a FOR VALUES FROM ('x') TO ('y'); UPDATE a SET id='x'||id WHERE n>7000",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db, dbName := srv.Database(t)
			run := runner(t, db)
			run(cmp.Or(x.table, singleHeap), "CREATE INDEX by_pad ON a (pad, n DESC)")
			fillScattered(run, randomKey)
			run(cmp.Or(x.setup, "SELECT"), "VACUUM a")
			cfg, r := scatteredConfig(srv, dbName), newLoadedCopy()
			task := open(t, cfg, nil)
			stop := keepMoving(t, db)
			for _, event := range x.events {
				if r.read(t, task, 1500); x.restart {
					_ = task.Close()
				}
				if run(event); x.restart {
					task = open(t, cfg, r.offset)
				}
			}
			r.follow(t, task, readAll)
			stop()
			if r.finish(t, task, db, "true"); !r.orders["storage"] || r.orders["key"] != x.byKey {
				t.Errorf("the orders are %v", r.orders)
			}
		})
	}
}

// Earlier releases stored only keys. Such a load continues by key, and repeats no row.
func TestLoadKeepsItsOrder(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	for first, want := range map[string]string{"key": "key", "auto": "storage"} {
		db, name := srv.Database(t)
		run := runner(t, db)
		run(singleHeap)
		fillScattered(run, randomKey)
		r := newLoadedCopy()
		task := open(t, scatteredConfig(srv, name, keyReadOrder, first), nil)
		r.read(t, task, 3000)
		_ = task.Close()
		r.finish(t, open(t, scatteredConfig(srv, name), r.offset), db, "true")
		if len(r.orders) != 1 || !r.orders[want] || r.reads != len(r.rows) {
			t.Errorf("%s: %d reads of %d rows, in the orders %v", first, r.reads, len(r.rows), r.orders)
		}
	}
}

// A standby has the same addresses, so a load continues after its promotion.
func TestStorageOrderAfterFailover(t *testing.T) {
	t.Parallel()
	old := testkit.PostgresInstance(t)
	next, restart := testkit.PostgresStandby(t, old, "wal_level = logical")
	runner(t, handle(t, old.URL))("CREATE DATABASE shop")
	db, standby := handle(t, old.WithDatabase("shop")), handle(t, next.URL)
	run := runner(t, db)
	run(singleHeap)
	fillScattered(run, randomKey)
	run("VACUUM a")
	cfg, r := scatteredConfig(old, "shop"), newLoadedCopy()
	task := open(t, cfg, nil)
	r.read(t, task, 3000)
	_ = task.Close()
	run("UPDATE a SET n=n WHERE n>7000", "CREATE DATABASE replayed")
	awaitValue(t, standby, "SELECT count(*) FROM pg_database WHERE datname='replayed'", "1")
	keepSlot(t, db, standby, cfg[keySlot])
	restart()
	promote(t, handle(t, next.URL))
	r.finish(t, open(t, scatteredConfig(next, "shop"), r.offset), handle(t, next.WithDatabase("shop")), "true")
	const updated = 500 // the load reads these again, because it cannot tell whether it has had them
	if r.orders["key"] || r.reads > len(r.rows)+updated {
		t.Errorf("%d reads of %d rows, in the orders %v", r.reads, len(r.rows), r.orders)
	}
}
