package postgrescdc

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// both reads a database's rows and then the same workload's changes; what is read and what is streamed must be of the same tables and columns.
func both(t *testing.T, cfg map[string]string, before, after func()) (read, streamed []string) {
	t.Helper()
	before()
	task := open(t, cfg, nil)
	list := func(steps []step, op string) []string {
		var out []string
		for _, e := range flat(steps) {
			if e.Op == op && e.Table != "z" {
				out = append(out, e.Table+" "+e.After)
			}
		}
		slices.Sort(out)
		return out
	}
	read = list(until(t, task, snapshotDone), "read")
	after()
	return read, list(until(t, task, sees("z")), "create")
}

// TestPartitions: rows of partitions are those of the partitions, or of the table above them, read and streamed alike.
func TestPartitions(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	for root, want := range map[string][]string{"false": {"p1 id=i1|v=\"x\"", "p2 id=i11|v=\"y\""}, "true": {"p id=i11|v=\"y\"", "p id=i1|v=\"x\""}} {
		t.Run("via root="+root, func(t *testing.T) {
			db, name := srv.Database(t)
			run := runner(t, db)
			read, streamed := both(t, config(srv, name, "publish.via.partition.root", root), func() {
				run("CREATE TABLE p (id INT PRIMARY KEY, v TEXT) PARTITION BY RANGE (id)", "CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (10)",
					"CREATE TABLE p2 PARTITION OF p FOR VALUES FROM (10) TO (20)", "CREATE TABLE z (a INT PRIMARY KEY)", "INSERT INTO p VALUES (1,'x'),(11,'y')")
			}, func() {
				run("TRUNCATE p", "INSERT INTO p VALUES (1,'x'),(11,'y')", "INSERT INTO z VALUES (1)")
			})
			slices.Sort(want)
			if diff := cmp.Diff(want, read); diff != "" {
				t.Errorf("read: %s", diff)
			}
			if diff := cmp.Diff(want, streamed); diff != "" {
				t.Errorf("streamed: %s", diff)
			}
		})
	}
}

// TestPublicationsOfParts: what a publication leaves out of a table, columns and rows, the snapshot leaves out too; inheritance is no partition.
func TestPublicationsOfParts(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	read, streamed := both(t, config(srv, name, "publication.autocreate.mode", "disabled", "publication.name", "Parts", "table.include.list", "public\\.(a|b|c|z)"), func() {
		run("CREATE TABLE a (id INT PRIMARY KEY, secret TEXT, v TEXT)", "CREATE TABLE b (id INT PRIMARY KEY, v INT)", "CREATE TABLE c (LIKE b INCLUDING ALL) INHERITS (b)", "CREATE TABLE z (a INT PRIMARY KEY)",
			`CREATE PUBLICATION "Parts" FOR TABLE a (id, v), TABLE ONLY b WHERE (id > 10), TABLE c, TABLE z`)
		for _, s := range []string{"a VALUES (1,'s','x')", "b VALUES (5,5),(15,15)", "c VALUES (6,6),(16,16)"} {
			run("INSERT INTO " + s)
		}
	}, func() {
		run("INSERT INTO a VALUES (2,'s','x')", "INSERT INTO b VALUES (4,4),(25,25)", "INSERT INTO c VALUES (3,3),(26,26)", "INSERT INTO z VALUES (1)")
	})
	if diff := cmp.Diff([]string{`a id=i1|v="x"`, "b id=i15|v=i15", "c id=i16|v=i16", "c id=i6|v=i6"}, read); diff != "" {
		t.Errorf("read: %s", diff)
	}
	if diff := cmp.Diff([]string{`a id=i2|v="x"`, "b id=i25|v=i25", "c id=i26|v=i26", "c id=i3|v=i3"}, streamed); diff != "" {
		t.Errorf("streamed: %s", diff)
	}
}

// TestFewRights: a user who may replicate and read, and owns nothing, needs a publication of an owner's and no more.
func TestFewRights(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	user := "u" + name
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE n (x INT)", "ALTER TABLE n REPLICA IDENTITY FULL", "INSERT INTO a VALUES (1),(2)", "INSERT INTO n VALUES (1)",
		"CREATE ROLE "+user+" LOGIN REPLICATION PASSWORD 'p'", "GRANT SELECT ON a, n TO "+user)
	t.Cleanup(func() { run("DROP OWNED BY "+user, "DROP ROLE "+user) })
	cfg := config(srv, name, "database.user", user, "database.password", "p")
	text := fmt.Sprint(validate(t.Context(), cfg))
	if !strings.Contains(text, "GRANT CREATE ON DATABASE") || !strings.Contains(text, "GRANT OWNER_ROLE") {
		t.Errorf("filtered: %s", text)
	}
	cfg["publication.autocreate.mode"] = "all_tables"
	if text := fmt.Sprint(validate(t.Context(), cfg)); !strings.Contains(text, "Only a superuser") {
		t.Errorf("all_tables: %s", text)
	}
	cfg["publication.autocreate.mode"] = "disabled"
	run("CREATE PUBLICATION s_" + name + " FOR TABLE a, n")
	task := open(t, cfg, nil)
	if n := len(flat(until(t, task, snapshotDone))); n != 3 {
		t.Errorf("%d rows", n)
	}
	run("INSERT INTO a VALUES (3)")
	until(t, task, sees("a"))
}

// TestRowSecurity: a policy that hides rows from the user ends the read, for the log has all; the heartbeat's query may write where policies let it.
func TestRowSecurity(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	user := "u" + name
	run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1),(2)", "CREATE ROLE "+user+" LOGIN REPLICATION PASSWORD 'p'", "GRANT SELECT ON a TO "+user,
		"ALTER TABLE a ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON a USING (id=1)", "CREATE PUBLICATION s_"+name+" FOR TABLE a",
		"CREATE TABLE beat (at TIMESTAMPTZ)", "GRANT INSERT ON beat TO "+user, "ALTER TABLE beat ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON beat WITH CHECK (true)")
	t.Cleanup(func() { run("DROP OWNED BY "+user, "DROP ROLE "+user) })
	cfg := config(srv, name, "database.user", user, "database.password", "p", keyAutocreate, "disabled", "table.include.list", `public\.a`)
	task := open(t, cfg, nil)
	var err error
	for rows := 0; err == nil; {
		var s step
		if s, err = poll(t, task, 20*time.Second); len(s.events) > 0 || snapshotDone(s) {
			rows += len(s.events)
			t.Fatalf("the snapshot goes on with %d rows", rows)
		}
	}
	if !strings.Contains(err.Error(), "BYPASSRLS") || stateOf(err) != statePrivilege || connectors.IsRetriable(err) {
		t.Errorf("the task ends with %v", err)
	}
	_ = task.Close()

	cfg["snapshot.mode"], cfg[keyHeartbeat], cfg[cdc.KeyBeatQuery] = "no_data", "100", "INSERT INTO beat VALUES (now())"
	task = open(t, cfg, nil)
	until(t, task, func(s step) bool { return len(s.events) > 0 })
	_ = task.Close()

	// One that is to join is refused, or left out, before its first read can fail.
	run("CREATE TABLE b (id INT PRIMARY KEY)", "GRANT SELECT ON b TO "+user, "ALTER TABLE b ENABLE ROW LEVEL SECURITY", "CREATE POLICY p ON b USING (true)")
	cfg["table.include.list"] = `public\.(a|b)`
	if problems := fmt.Sprint(validate(t.Context(), cfg)); !strings.Contains(problems, `Row-level security may hide rows of "public"."b"`) {
		t.Errorf("a further table: %s", problems)
	}
	cfg["table.include.list"] = `public\.a`

	run("ALTER ROLE " + user + " BYPASSRLS")
	cfg["snapshot.mode"] = "initial"
	task = open(t, cfg, nil)
	if n := len(flat(until(t, task, snapshotDone))); n < 2 {
		t.Errorf("%d rows", n)
	}
}

// TestWaitsForWriters: a new connector waits for transactions that write, however long they take: the worker hears that it is well, and people whom it waits for.
func TestWaitsForWriters(t *testing.T) {
	// Not parallel: it changes sessionParams, which every connection reads.
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)")
	limit := sessionParams["lock_timeout"]
	sessionParams["lock_timeout"] = "500" // less than the wait
	defer func() { sessionParams["lock_timeout"] = limit }()
	write := func() *sql.Tx {
		tx, err := db.BeginTx(t.Context(), nil)
		if err == nil {
			_, err = tx.ExecContext(t.Context(), "SELECT txid_current()")
		}
		if err != nil {
			t.Fatal(err)
		}
		return tx
	}
	var moved atomic.Int64
	calls := func(n int64) {
		t.Helper()
		from := moved.Load()
		testkit.Eventually(t, 60*time.Second, "the worker hears of the wait", func() error {
			if now := moved.Load(); now < from+n {
				return fmt.Errorf("%d times", now-from)
			}
			return nil
		})
	}
	first := write()
	task, opened := &source{}, make(chan error, 1)
	var shown atomic.Bool
	tc := connectors.TaskContext{
		Connector: "c", Config: config(srv, name), Logger: slog.New(slog.DiscardHandler), Moved: func() { moved.Add(1) },
		Findings: func(_ string, list []connectors.Finding) {
			if len(list) > 0 && strings.Contains(list[0].Fix, "pg_prepared_xacts") {
				shown.Store(true)
			}
		},
	}
	go func() {
		opened <- task.Open(t.Context(), connectors.SourceContext{
			TaskContext: tc,
			Offset:      func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
		})
	}()
	calls(1) // the publication is there
	second := write()
	if err := first.Commit(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 60*time.Second, "the slot waits", func() error {
		var n int
		if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_stat_activity WHERE datname=$1 AND wait_event_type='Lock' AND query LIKE 'CREATE_REPLICATION_SLOT%'", name).Scan(&n); err != nil || n == 0 {
			return fmt.Errorf("%d do (%w)", n, err)
		}
		return nil
	})
	calls(6) // one a second
	if err := second.Commit(); err != nil {
		t.Fatal(err)
	}
	if err := <-opened; err != nil {
		t.Error(err)
	}
	_ = task.Close()
	if !shown.Load() {
		t.Error("no finding has the query for the open transactions")
	}
}

// TestPartitionsMissed: a filter that names a partitioned table and none of its partitions captures nothing of it. Who makes the connector is told; one that runs goes on.
func TestPartitionsMissed(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE p (id INT PRIMARY KEY) PARTITION BY RANGE (id)")
	cfg := config(srv, name, "table.include.list", `public\.(a|p)`)
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	_ = task.Close()

	run("CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (10) PARTITION BY RANGE (id)", "CREATE TABLE p1a PARTITION OF p1 FOR VALUES FROM (0) TO (10)")
	const says = "match the partitions too"
	for list, bad := range map[string]bool{`public\.(a|p)`: true, `public\.(a|p|p1)`: true, `public\.(a|p|p1a)`: false, `public\.a`: false, "": false} {
		cfg := config(srv, name, "table.include.list", list, "publication.name", "new")
		problems := validate(t.Context(), cfg)
		if len(problems) > 0 != bad || bad && (problems[0].Key != keyTableInclude || !strings.Contains(problems[0].Message, says)) {
			t.Errorf("%q: %v", list, problems)
		}
		cfg[keyViaRoot] = "true"
		if problems := validate(t.Context(), cfg); len(problems) > 0 {
			t.Errorf("%q, by the root: %v", list, problems)
		}
	}
	if problems := validate(t.Context(), config(srv, name, "schema.include.list", "public", "table.exclude.list", `public\.p1.*`, "publication.name", "new")); len(problems) > 0 {
		t.Errorf("left out on purpose: %v", problems)
	}
	run("CREATE SCHEMA parts", "ALTER TABLE p1a SET SCHEMA parts")
	if problems := validate(t.Context(), config(srv, name, "schema.include.list", "public", "publication.name", "new")); len(problems) != 1 || problems[0].Key != keySchemaInclude || !strings.Contains(problems[0].Message, says) {
		t.Errorf("in a schema that is left out: %v", problems)
	}
	task, log, err := logged(t, cfg, steps[len(steps)-1].offset)
	if err != nil {
		t.Fatal(err)
	}
	run("INSERT INTO a VALUES (1)")
	until(t, task, sees("a"))
	_ = task.Close()
	if strings.Count(log.String(), says) != 1 {
		t.Errorf("the log says: %s", log)
	}
}

// TestSharedPublication: who gives the publication a name may have others use it, too. Their tables stay in it.
func TestSharedPublication(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE b (id INT PRIMARY KEY)", "CREATE TABLE c (id INT PRIMARY KEY)", "CREATE PUBLICATION all_of_us FOR TABLE a, b")
	for _, table := range []string{"a", "c"} {
		task := open(t, config(srv, name, "publication.name", "all_of_us", "table.include.list", `public\.`+table), nil)
		until(t, task, snapshotDone)
		_ = task.Close()
		testkit.Eventually(t, 10*time.Second, "the server lets go of the slot", func() error {
			_, err := db.ExecContext(t.Context(),
				"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database=current_database()")
			return err
		})
	}
	var tables string
	if err := db.QueryRowContext(t.Context(), "SELECT string_agg(tablename, ',' ORDER BY tablename) FROM pg_publication_tables WHERE pubname='all_of_us'").Scan(&tables); err != nil || tables != "a,b,c" {
		t.Errorf("the publication has %s, %v", tables, err)
	}
}

// TestOtherKey: with all columns in the log as a row's identity, another primary key is noticed by the catalog.
func TestOtherKey(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, tenant INT NOT NULL)", "ALTER TABLE a REPLICA IDENTITY FULL")
	task := open(t, config(srv, name), nil)
	until(t, task, snapshotDone)
	run("INSERT INTO a VALUES (1,1)")
	until(t, task, sees("a"))
	run("ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (tenant, id)", "INSERT INTO a VALUES (1,2)")
	steps := until(t, task, sees("a"))
	if got := flat(steps); !strings.Contains(got[len(got)-1].Key, "tenant") {
		t.Errorf("the key is %s", got[len(got)-1].Key)
	}
}

// TestPublicationOfOthers: tables join a publication that somebody else has made, and what it has stays as it is; where that can't be, the connector says so and changes nothing.
func TestPublicationOfOthers(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	user := rights(t, run, name)
	create := func(table string) {
		run("CREATE TABLE "+table+" (id INT PRIMARY KEY, v INT, hidden INT)", "ALTER TABLE "+table+" OWNER TO "+user, "INSERT INTO "+table+" VALUES (1,2,3)")
	}
	create("a")
	create("b")
	pub := "s_" + name
	run("CREATE PUBLICATION "+pub+" FOR TABLE a (id, v), b", "ALTER PUBLICATION "+pub+" OWNER TO "+user)
	cfg := config(srv, name, "database.user", user, "database.password", "p")
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	_ = task.Close()
	// more opens the task anew and returns what comes until the table does, and what the log says.
	more := func(table string) (events, log string) {
		t.Helper()
		task, text, err := logged(t, cfg, steps[len(steps)-1].offset)
		if err != nil {
			t.Fatal(err)
		}
		steps = until(t, task, durable(t, task, sees(table)))
		_ = task.Close()
		return fmt.Sprint(flat(steps)), text.String()
	}
	create("c")
	run("INSERT INTO a VALUES (5,6,7)")
	if events, _ := more("c"); !strings.Contains(events, "id=i5|v=i6]") && !strings.Contains(events, "id=i5|v=i6 ") {
		t.Errorf("once a table has joined: %s", events)
	}

	run("ALTER PUBLICATION " + pub + " OWNER TO CURRENT_USER")
	create("d")
	if problems := fmt.Sprint(validate(t.Context(), cfg)); !strings.Contains(problems, "is not its owner") {
		t.Errorf("who changes the connector is told: %s", problems)
	}
	run("INSERT INTO b VALUES (5,6,7)")
	if _, log := more("b"); strings.Count(log, "is not its owner") != 1 {
		t.Errorf("of a publication of another role's the log says: %s", log)
	}

	run("ALTER PUBLICATION " + pub + " OWNER TO " + user)
	cfg["table.include.list"] = `public\.(a|d)`
	if _, _, err := logged(t, cfg, steps[len(steps)-1].offset); err == nil ||
		!strings.Contains(err.Error(), "column lists") {
		t.Errorf("where the lists would go: %v", err)
	}
}

// TestSlotCopy: a second connector reads a copy of the first one's slot. It gets the same changes, leaves the slot where it is, and nothing on the server;
// once the slot has moved on behind its back, it says so.
func TestSlotCopy(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE TABLE z (a INT PRIMARY KEY)")
	first := open(t, config(srv, name, "snapshot.mode", "no_data", keyStatus, "100"), nil)
	run("INSERT INTO a VALUES (1), (2)", "INSERT INTO z VALUES (1)")
	own := until(t, first, sees("z"))
	stands := confirmed(t, db, "s_"+name)

	copied := config(srv, name, "snapshot.mode", "no_data", keySlotCopy, "true", keyAutocreate, "disabled")
	second := open(t, copied, nil)
	steps := until(t, second, sees("z"))
	if diff := cmp.Diff(flat(own), flat(steps)); diff != "" {
		t.Errorf("the copy's reader got (-first +second):\n%s", diff)
	}
	if err := second.Committed(t.Context(), steps[len(steps)-1].raw); err != nil {
		t.Fatal(err)
	}
	_ = second.Close()
	testkit.Eventually(t, 5*time.Second, "the copy is gone", func() error {
		var slots int
		if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_replication_slots WHERE database=$1", name).Scan(&slots); err != nil || slots != 1 {
			return fmt.Errorf("%d slots, %w", slots, err)
		}
		return nil
	})
	if now := confirmed(t, db, "s_"+name); now != stands {
		t.Errorf("the slot has moved from %s to %s", stands, now)
	}

	run("INSERT INTO a VALUES (3)", "INSERT INTO z VALUES (2)")
	later := until(t, first, sees("z"))
	if err := first.Committed(t.Context(), later[len(later)-1].raw); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Second, "the slot moves on", func() error {
		if now := confirmed(t, db, "s_"+name); now <= stands {
			return fmt.Errorf("it stands at %s", now)
		}
		return nil
	})
	again, err := tryOpen(t, copied, steps[len(steps)-1].offset)
	if err == nil {
		_, err = poll(t, again, 10*time.Second)
	}
	if err == nil || !strings.Contains(err.Error(), "Millrace may have missed") {
		t.Errorf("a reader whose slot has moved on: %v", err)
	}
	if problems := fmt.Sprint(validate(t.Context(), config(srv, name, keySlotCopy, "true", keySlot, "nowhere"))); !strings.Contains(problems, "no slot nowhere to copy") {
		t.Errorf("a slot that is not there: %s", problems)
	}
}

// rights makes a user who owns what is created for it, and may replicate and publish.
func rights(t *testing.T, run func(...string), name string) (user string) {
	t.Helper()
	user = "u" + name
	run("CREATE ROLE "+user+" LOGIN REPLICATION PASSWORD 'p'", "GRANT CREATE ON DATABASE "+name+" TO "+user)
	t.Cleanup(func() { run("DROP OWNED BY "+user+" CASCADE", "DROP ROLE "+user) })
	return user
}

// logged opens a task whose log can be read once it is closed.
func logged(t *testing.T, cfg map[string]string, offset map[string]any) (task *source, log *bytes.Buffer, err error) {
	t.Helper()
	task, log = &source{}, &bytes.Buffer{}
	logger := slog.New(slog.NewTextHandler(log, nil))
	var told sync.Map
	findings := func(_ string, list []connectors.Finding) { // as the worker logs them
		for _, f := range list {
			if _, had := told.LoadOrStore(f, true); !had {
				logger.Warn("finding", "problem", f.Message, "fix", f.Fix)
			}
		}
	}
	err = task.Open(t.Context(), connectors.SourceContext{
		Connector: "c", Config: cfg, Logger: logger, Findings: findings,
		Offset: func(context.Context, map[string]any) (map[string]any, error) { return offset, nil },
	})
	t.Cleanup(func() { _ = task.Close() })
	return task, log, err
}

// TestTablesOfOthers: a table that others create and that can't be captured does not stop a connector that has run: it says so, and captures the others.
func TestTablesOfOthers(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	for what, c := range map[string]struct {
		mode, publish string // publish: what an owner has run
		bad, says     string
		changes       bool // they come all the same
	}{
		"no key":           {"filtered", "", "CREATE TABLE bad (id INT); ALTER TABLE bad OWNER TO %s", "REPLICA IDENTITY FULL", false},
		"not to be read":   {"filtered", "", "CREATE TABLE bad (id INT PRIMARY KEY)", "GRANT SELECT", false},
		"not published":    {"disabled", "CREATE PUBLICATION %s FOR TABLE a, z", "CREATE TABLE bad (id INT PRIMARY KEY); ALTER TABLE bad OWNER TO %s", "ADD TABLE", false},
		"all, not read":    {"all_tables", "CREATE PUBLICATION %s FOR ALL TABLES", "CREATE TABLE bad (id INT PRIMARY KEY)", "GRANT SELECT", true},
		"schema, not read": {"disabled", "CREATE PUBLICATION %s FOR TABLES IN SCHEMA public", "CREATE TABLE bad (id INT PRIMARY KEY)", "GRANT SELECT", true},
	} {
		t.Run(what, func(t *testing.T) {
			db, name := srv.Database(t)
			run := runner(t, db)
			user := rights(t, run, name)
			create := func(table string) {
				run("CREATE TABLE "+table+" (id INT PRIMARY KEY)", "ALTER TABLE "+table+" OWNER TO "+user, "INSERT INTO "+table+" VALUES (1)")
			}
			create("a")
			create("z")
			if c.publish != "" {
				run(fmt.Sprintf(c.publish, "s_"+name))
			}
			cfg := config(srv, name, "database.user", user, "database.password", "p", keyAutocreate, c.mode)
			task := open(t, cfg, nil)
			steps := until(t, task, snapshotDone)
			_ = task.Close()

			run(strings.ReplaceAll(c.bad, "%s", user))
			if problems := fmt.Sprint(validate(t.Context(), cfg)); !strings.Contains(problems, c.says) || !strings.Contains(problems, `"public"."bad"`) {
				t.Errorf("who changes the connector is told: %s", problems)
			}
			if c.mode == "filtered" {
				create("down")
			}
			task, log, err := logged(t, cfg, steps[len(steps)-1].offset)
			if err != nil {
				t.Fatal(err)
			}
			came := map[string]bool{}
			see := func(table string) {
				t.Helper()
				until(t, task, durable(t, task, func(s step) bool {
					for _, e := range s.events {
						came[e.Table] = true
					}
					return came[table]
				}))
			}
			if c.mode == "filtered" {
				see("down")
				create("up")
				go func() {
					if err := task.watcher.catchUp(t.Context()); err != nil {
						t.Error(err)
					}
				}()
				see("up")
			}
			run("INSERT INTO bad VALUES (1)", "INSERT INTO z VALUES (2)")
			see("z")
			if came["bad"] != c.changes {
				t.Errorf("changes of the table: %v", came["bad"])
			}
			_ = task.Close()
			if text := log.String(); strings.Count(text, c.says) != 1 || !strings.Contains(text, `bad`) {
				t.Errorf("the log says: %s", text)
			}
		})
	}
}

// TestCapturedTableRefused: a table that is captured is never left out for what has become of it. One that may not be read any more stops the start.
func TestCapturedTableRefused(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	user := rights(t, run, name)
	for _, table := range []string{"a", "b"} {
		run("CREATE TABLE "+table+" (id INT PRIMARY KEY)", "ALTER TABLE "+table+" OWNER TO "+user)
	}
	cfg := config(srv, name, "database.user", user, "database.password", "p")
	task := open(t, cfg, nil)
	steps := until(t, task, snapshotDone)
	_ = task.Close()
	offset := steps[len(steps)-1].offset

	run("ALTER TABLE a DROP CONSTRAINT a_pkey", "CREATE TABLE c (id INT PRIMARY KEY)", "ALTER TABLE c OWNER TO "+user, "INSERT INTO c VALUES (1)")
	task, log, err := logged(t, cfg, offset)
	if err != nil {
		t.Fatal(err)
	}
	until(t, task, durable(t, task, sees("c"))) // the publication has changed
	run("INSERT INTO a VALUES (1)")
	until(t, task, sees("a"))
	_ = task.Close()
	if !strings.Contains(log.String(), "All UPDATE and DELETE statements on") {
		t.Errorf("of a key that is gone the log says: %s", log)
	}

	run("REVOKE SELECT ON b FROM " + user)
	if _, _, err := logged(t, cfg, offset); err == nil || !strings.Contains(err.Error(), "GRANT SELECT") || connectors.IsRetriable(err) {
		t.Errorf("a captured table that may not be read any more: %v", err)
	}
}

// TestTableGoes: a table that is dropped between the look at the catalog and the change of the publication is no reason to stop.
func TestTableGoes(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY)", "CREATE SCHEMA s")
	// while drops a table when f waits for it.
	while := func(drop string, f func() error) error {
		t.Helper()
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = tx.Rollback() }()
		if _, err := tx.ExecContext(t.Context(), drop); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- f() }()
		testkit.Eventually(t, 20*time.Second, "the change of the publication waits", func() error {
			var n int
			if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM pg_stat_activity WHERE datname=$1 AND wait_event_type='Lock' AND query LIKE '%PUBLICATION%'", name).Scan(&n); err != nil || n == 0 {
				return fmt.Errorf("%d do (%w)", n, err)
			}
			return nil
		})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		return <-ended
	}
	cfg := config(srv, name)
	run("CREATE TABLE b (id INT PRIMARY KEY)")
	if err := while("DROP TABLE b", func() error { _, err := tryOpen(t, cfg, nil); return err }); !connectors.IsRetriable(err) {
		t.Errorf("at the start: %v", err)
	}
	task := open(t, cfg, nil)
	until(t, task, snapshotDone)
	run("CREATE TABLE s.b (id INT PRIMARY KEY)")
	ctx, stop := context.WithCancel(t.Context())
	var polls sync.WaitGroup
	polls.Go(func() {
		for ctx.Err() == nil {
			if s, err := poll(t, task, 100*time.Millisecond); err == nil {
				_ = task.Committed(t.Context(), s.raw)
			}
		}
	})
	err := while("DROP SCHEMA s CASCADE", func() error { return task.watcher.catchUp(t.Context()) })
	stop()
	polls.Wait()
	if !connectors.IsRetriable(err) {
		t.Errorf("while it runs: %v", err)
	}
}
