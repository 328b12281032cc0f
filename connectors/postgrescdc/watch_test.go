package postgrescdc

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// replica runs tasks as a worker does, and keeps a copy of column v of each table.
type replica struct {
	t    *testing.T
	db   *sql.DB
	run  func(...string)
	user string
	cfg  map[string]string
	task *source
	// stored holds offset and notes as JSON, by partition.
	stored map[string][]byte
	// rows holds v by table and id. Rows without a key get a number of their own.
	rows   map[string]map[string]string
	reads  map[string]int
	tables []*record.Table // of the streamed changes

	mu       sync.Mutex // guards: findings
	findings map[string][]connectors.Finding
}

// newReplica prepares a database and the user of the guide, who owns nothing.
func newReplica(t *testing.T, srv testkit.Postgres, extra ...string) *replica {
	t.Helper()
	db, name := srv.Database(t)
	r := &replica{
		t: t, db: db, run: runner(t, db), stored: map[string][]byte{}, rows: map[string]map[string]string{},
		reads: map[string]int{},
	}
	r.user = rights(t, r.run, name)
	r.run("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO " + r.user)
	own := []string{keyUser, r.user, keyPassword, "p", keyAutocreate, "disabled", keyPublication, "pub"}
	r.cfg = config(srv, name, append(own, extra...)...)
	return r
}

func (r *replica) start() {
	r.t.Helper()
	task := &source{}
	r.task, r.findings = task, map[string][]connectors.Finding{}
	r.t.Cleanup(func() { _ = task.Close() })
	err := task.Open(r.t.Context(), connectors.SourceContext{
		Connector: "c", Config: r.cfg, Logger: testkit.Logger(r.t),
		Findings: func(check string, findings []connectors.Finding) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.findings[check] = findings
		},
		Offset: func(_ context.Context, partition map[string]any) (position map[string]any, err error) {
			if raw := r.stored[fmt.Sprint(partition)]; raw != nil {
				err = json.Unmarshal(raw, &position)
			}
			return position, err
		},
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.settle()
}

// settle returns when the task has applied a survey, delivered all earlier changes, and ended its snapshots.
func (r *replica) settle() {
	r.t.Helper()
	if err := r.trySettle(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) trySettle() error {
	ctx, cancel := testkit.Context(r.t, time.Minute)
	defer cancel()
	st, watcher := r.task.stream, r.task.watcher
	polling, stop := context.WithCancel(ctx)
	var settleErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer stop()
		var text string
		err := r.db.QueryRowContext(ctx, "SELECT pg_current_wal_flush_lsn()").Scan(&text)
		settleErr = errors.Join(err, watcher.catchUp(ctx))
		end, _ := parseLSN(text)
		for idle := false; !idle && settleErr == nil; time.Sleep(10 * time.Millisecond) {
			settleErr = st.snap.Do(ctx, func() {
				at := st.snap.Describe()
				if idle = st.at >= end && !st.inTxn && !at.Active && len(at.Requests) == 0; idle {
					_ = st.Flush(ctx, true)
				}
			})
		}
	})
	for {
		b, err := r.task.Poll(polling)
		if err != nil && polling.Err() != nil && len(st.out.C) > 0 {
			continue
		}
		if err != nil {
			cancel()
			if wg.Wait(); settleErr != nil {
				return fmt.Errorf("poll: %w; settle: %w", err, settleErr)
			}
			return nil
		}
		r.take(b)
	}
}

func (r *replica) take(b *connectors.Batch) {
	defer b.Release()
	for _, rec := range b.Records {
		ev := rec.Value.(*record.ChangeEvent)
		name := ev.Table.Name
		if r.rows[name] == nil || ev.Op == record.OpTruncate {
			r.rows[name] = map[string]string{}
		}
		value := func(row record.Row, column string) string {
			at := slices.IndexFunc(ev.Table.Columns, func(c record.Column) bool { return c.Name == column })
			switch {
			case at < 0 || row[at].Kind == record.KindNull:
				return ""
			case row[at].Kind == record.KindInt:
				return strconv.FormatInt(row[at].Int(), 10)
			}
			return string(row[at].B)
		}
		if ev.Op == record.OpRead {
			r.reads[name]++
		} else {
			r.tables = append(r.tables, ev.Table)
		}
		switch {
		case ev.Op == record.OpTruncate:
		case ev.Op == record.OpDelete:
			delete(r.rows[name], value(ev.Before, "id"))
		case len(ev.Table.RecordKey()) == 0:
			r.rows[name][strconv.Itoa(len(r.rows[name])+1)] = value(ev.After, "v")
		default:
			r.rows[name][value(ev.After, "id")] = value(ev.After, "v")
		}
	}
	for _, o := range append(b.Notes, b.Offset) {
		raw, err := json.Marshal(o.Position)
		if err != nil {
			r.t.Fatal(err)
		}
		r.stored[fmt.Sprint(o.Partition)] = raw
	}
	if err := r.task.Committed(r.t.Context(), b.Offset); err != nil {
		r.t.Fatal(err)
	}
}

// found returns the findings of a table, or with "" those of the server, as one text.
func (r *replica) found(table string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var text string
	for _, list := range r.findings {
		for _, f := range list {
			if strings.TrimPrefix(f.Table, "public.") == table {
				text += f.Message + "; " + f.Fix + "\n"
			}
		}
	}
	return text
}

// source returns the rows of a table as the server has them.
func (r *replica) source(table string) map[string]string {
	r.t.Helper()
	var raw []byte
	var rows map[string]string
	query := "SELECT coalesce(json_object_agg(id, coalesce(to_json(t)->>'v', '')), '{}') FROM " + table + " t"
	if err := errors.Join(r.db.QueryRowContext(r.t.Context(), query).Scan(&raw), json.Unmarshal(raw, &rows)); err != nil {
		r.t.Fatal(err)
	}
	return rows
}

// migration is a change of a table. In the statements, @ stands for the table's name, and x_ starts names that the
// filter excludes.
type migration struct {
	// create prepares the table; empty means plainTable. A publication that lists its tables gets it unless unlisted.
	create   string
	unlisted bool
	// change runs one statement after the other.
	change []string
	// finding is a part of the expected finding. Without one, the copy must equal the table.
	finding string
	// quiet means that the connector must read no rows.
	quiet bool
}

const (
	plainRows   = "; INSERT INTO @ VALUES (1,1),(2,2)"
	plainTable  = "CREATE TABLE @ (id int PRIMARY KEY, v int)" + plainRows
	keylessOne  = "CREATE TABLE @ (id int, v int); ALTER TABLE @ REPLICA IDENTITY FULL" + plainRows
	stagedTable = "CREATE TABLE x_@ (id int PRIMARY KEY, v int); INSERT INTO x_@ VALUES (11,11)"
	partedTable = "CREATE TABLE @ (id int PRIMARY KEY, v int) PARTITION BY RANGE (id); " +
		"CREATE TABLE x_@_0 PARTITION OF @ FOR VALUES FROM (0) TO (10)" + plainRows
	attach = "ALTER TABLE @ ATTACH PARTITION x_@ FOR VALUES FROM (10) TO (20)"
)

var migrations = map[string]migration{
	"converted": {change: []string{"UPDATE @ SET v=7", "ALTER TABLE @ ALTER v TYPE int USING v*100"}},
	"key_converted": {
		change: []string{"ALTER TABLE @ ALTER id TYPE bigint USING id+10"}, finding: "converted values in column id",
	},
	"column_swap": {change: []string{
		"ALTER TABLE @ ADD w bigint; UPDATE @ SET w=v*100; ALTER TABLE @ DROP v; ALTER TABLE @ RENAME w TO v",
	}},
	"column_again": {change: []string{"ALTER TABLE @ DROP v", "ALTER TABLE @ ADD v int"}},
	"column_renamed": {
		create: strings.Replace(plainTable, "v int", "w int", 1),
		change: []string{"INSERT INTO @ VALUES (3,3)", "ALTER TABLE @ RENAME w TO v"},
	},
	"volatile": {
		create: strings.Replace(plainTable, "v int", "w int", 1),
		change: []string{"ALTER TABLE @ ADD v int DEFAULT random()*1000"},
	},
	"enum": {
		create: "CREATE TYPE e_@ AS ENUM ('a'); CREATE DOMAIN d_@ AS e_@; CREATE TABLE @ (id int PRIMARY KEY, v d_@); " +
			"INSERT INTO @ VALUES (1,'a')",
		change: []string{"ALTER TYPE e_@ RENAME VALUE 'a' TO 'b'"},
	},
	"enum_restored": {
		create: "CREATE TYPE e_@ AS ENUM ('a'); CREATE TABLE @ (id int PRIMARY KEY, v e_@)",
		change: []string{
			"ALTER TYPE e_@ RENAME VALUE 'a' TO 'b'; INSERT INTO @ VALUES (1,'b'); ALTER TYPE e_@ RENAME VALUE 'b' TO 'a'",
		},
	},
	"harmless": {quiet: true, change: []string{
		"ALTER TABLE @ ADD n text DEFAULT 'x', ALTER v SET NOT NULL", "CREATE INDEX ON @ (v)", "INSERT INTO @ VALUES (3,3)",
	}},
	"vacuumed":  {quiet: true, change: []string{"VACUUM FULL @"}},
	"truncated": {quiet: true, change: []string{"TRUNCATE @"}},
	"replaced": {
		create:  plainTable + ";" + stagedTable,
		change:  []string{"DROP TABLE @; ALTER TABLE x_@ RENAME TO @; PUBLISH"},
		finding: "replaced by another table",
	},
	"renamed_in": {create: stagedTable, unlisted: true, change: []string{"ALTER TABLE x_@ RENAME TO @; PUBLISH"}},
	"renamed_back": {
		change:  []string{"ALTER TABLE @ RENAME TO x_@", "UPDATE x_@ SET v=9", "ALTER TABLE x_@ RENAME TO @"},
		finding: "may keep rows",
	},
	"created": {create: "SELECT", unlisted: true, change: []string{plainTable, "SELECT; PUBLISH"}},
	"staged": {
		create: "SELECT", unlisted: true, change: []string{stagedTable + "; ALTER TABLE x_@ RENAME TO @; PUBLISH"},
	},
	"attached": {create: partedTable, change: []string{stagedTable + ";" + attach}},
	"attached_empty": {create: partedTable, quiet: true, change: []string{
		"CREATE TABLE x_@ (id int PRIMARY KEY, v int);" + attach,
	}},
	"partition_added": {create: partedTable, quiet: true, change: []string{
		"CREATE TABLE x_@ PARTITION OF @ FOR VALUES FROM (10) TO (20); INSERT INTO @ VALUES (11,11)",
	}},
	"detached": {
		create: partedTable, change: []string{"ALTER TABLE @ DETACH PARTITION x_@_0"}, finding: "rows of a partition",
	},
	"partition_truncated": {create: partedTable, change: []string{"TRUNCATE x_@_0"}, finding: "rows of a partition"},
	"partition_refilled": {create: partedTable, finding: "rows of a partition", change: []string{
		"TRUNCATE x_@_0; INSERT INTO @ VALUES (3,3)", "VACUUM FULL x_@_0",
	}},
	"partition_vacuumed": {create: partedTable, quiet: true, change: []string{"VACUUM FULL x_@_0"}},
	"empty_partition_dropped": {
		create: partedTable + "; CREATE TABLE x_@ PARTITION OF @ DEFAULT", quiet: true,
		change: []string{"DROP TABLE x_@"},
	},
	"filled_partition_dropped": {
		create: partedTable + "; CREATE TABLE x_@ PARTITION OF @ DEFAULT", finding: "rows of a partition",
		change: []string{"INSERT INTO @ VALUES (11,11)", "DROP TABLE x_@"},
	},
	"keyless": {
		create: keylessOne, quiet: true, change: []string{"ALTER TABLE @ RENAME v TO w"}, finding: "would double its rows",
	},
	"keyless_gets_key": {
		create: keylessOne, quiet: true, change: []string{"ALTER TABLE @ ADD n serial PRIMARY KEY"},
		finding: "would double its rows",
	},
	"keyless_created": {create: "SELECT", unlisted: true, change: []string{keylessOne + "; PUBLISH"}},
}

// After each migration, the copy equals the table, or a finding names the cause. No row change follows the DDL.
func TestMigrations(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	const filtered = "filtered" // the connector maintains the publication
	modes := map[string]bool{"": false, "FOR ALL TABLES": true, "FOR TABLES IN SCHEMA public": false, filtered: false}
	for publication, stopped := range modes {
		t.Run(fmt.Sprintf("%s, stopped=%v", publication, stopped), func(t *testing.T) {
			t.Parallel()
			r := newReplica(t, srv, keyTableExclude, `public\.x_.*`, "unlogged.deletes.mode", "report")
			run := func(table, sql string) {
				publish := ""
				if publication == "" {
					publish = "ALTER PUBLICATION pub ADD TABLE @"
				}
				r.run(strings.ReplaceAll(strings.ReplaceAll(sql, "PUBLISH", publish), "@", table))
			}
			if publication == filtered {
				r.run("GRANT " + quoteName(srv.User) + " TO " + r.user) // the owner of the tables
				r.cfg[keyAutocreate], r.cfg[keyViaRoot] = filtered, "true"
				delete(r.cfg, keyPublication)
			} else {
				r.run("CREATE PUBLICATION pub " + publication + " WITH (publish_via_partition_root)")
			}
			for table, m := range migrations {
				if m.create == "" {
					m.create = plainTable
				}
				if !m.unlisted {
					m.create += "; PUBLISH"
				}
				run(table, m.create)
			}
			r.start()
			before := maps.Clone(r.reads)
			if stopped {
				_ = r.task.Close()
			}
			for table, m := range migrations {
				for _, sql := range m.change {
					run(table, sql)
				}
			}
			if stopped {
				r.start()
			}
			r.settle()
			check := func() {
				for table, m := range migrations {
					want, got, found := r.source(table), r.rows[table], r.found(table)
					if m.finding != "" && !m.quiet { // the copy may have more rows
						got = maps.Clone(got)
						maps.DeleteFunc(got, func(id, _ string) bool { _, ok := want[id]; return !ok })
					}
					if (m.finding == "" || !m.quiet) && !maps.Equal(want, got) {
						t.Errorf("%s: the copy has %v, want %v", table, got, want)
					}
					if !strings.Contains(found, m.finding) || m.finding == "" && found != "" {
						t.Errorf("%s: findings %q, want %q", table, found, m.finding)
					}
					if m.quiet && r.reads[table] != before[table] {
						t.Errorf("%s was read again", table)
					}
				}
			}
			check()
			if strings.HasPrefix(publication, "FOR") && r.reads["created"] > 0 {
				t.Error("the connector read a table whose rows are all in the log")
			}

			before = maps.Clone(r.reads)
			_ = r.task.Close()
			r.start()
			if check(); !maps.Equal(before, r.reads) {
				t.Errorf("a restart read rows again: %v, before %v", r.reads, before)
			}
		})
	}
}

// A transaction can commit between the position of a survey and its reading of the catalog. If the survey kept the
// table's earlier name, the next one would report changes under another name.
func TestSurveyForgetsVisibleSightings(t *testing.T) {
	t.Parallel()
	visible, err := parseVisibility("10:12:10")
	if err != nil {
		t.Fatal(err)
	}
	k := newKnownTables()
	k.sight(&relationMsg{id: 1, schema: "public", name: "running"}, false, 100, 10)
	k.sight(&relationMsg{id: 2, schema: "public", name: "committed"}, false, 100, 11)
	if k.prune(&survey{from: 100, visible: visible}); k.Sightings[1] == nil || k.Sightings[2] != nil {
		t.Errorf("the sightings are %v, want only that of the running transaction", k.Sightings)
	}
}

// Each problem appears in the findings of a running task and in doctor, and goes with its fix. The copy is right then.
func TestFindings(t *testing.T) {
	t.Parallel()
	r := newReplica(t, testkit.PostgreSQL(t))
	problems := map[string]struct{ cause, finding, fix string }{
		"revoked": {
			"REVOKE SELECT ON @ FROM USER; ALTER TABLE @ ALTER v TYPE int USING v+1", "GRANT SELECT",
			"GRANT SELECT ON @ TO USER",
		},
		"columns": {
			"REVOKE SELECT ON @ FROM USER; GRANT SELECT (id) ON @ TO USER", "columns v", "GRANT SELECT (v) ON @ TO USER",
		},
		"secured": {"ALTER TABLE @ ENABLE ROW LEVEL SECURITY", "BYPASSRLS", "ALTER TABLE @ DISABLE ROW LEVEL SECURITY"},
		"nothing": {"ALTER TABLE @ REPLICA IDENTITY NOTHING", "no replica identity", "ALTER TABLE @ REPLICA IDENTITY FULL"},
		"deferred": {
			"ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (id) DEFERRABLE, REPLICA IDENTITY FULL", "deferrable",
			"ALTER TABLE @ DROP CONSTRAINT @_pkey, ADD PRIMARY KEY (id)",
		},
		"unpublished": {
			"ALTER PUBLICATION pub DROP TABLE @; UPDATE @ SET v=8", "ADD TABLE", "ALTER PUBLICATION pub ADD TABLE @",
		},
		"unlogged": {
			"ALTER PUBLICATION pub DROP TABLE @; ALTER TABLE @ SET UNLOGGED", "SET LOGGED",
			"ALTER TABLE @ SET LOGGED; ALTER PUBLICATION pub ADD TABLE @",
		},
		"filtered": {
			"ALTER PUBLICATION pub DROP TABLE @; ALTER PUBLICATION pub ADD TABLE @ WHERE (id>1); UPDATE @ SET v=8", "row filter",
			"ALTER PUBLICATION pub DROP TABLE @; ALTER PUBLICATION pub ADD TABLE @",
		},
	}
	run := func(table, sql string) { r.run(strings.NewReplacer("@", table, "USER", r.user).Replace(sql)) }
	r.run("CREATE PUBLICATION pub")
	for table := range problems {
		run(table, plainTable+"; ALTER PUBLICATION pub ADD TABLE @")
	}
	r.start()
	for table, p := range problems {
		run(table, p.cause)
	}
	r.settle()
	diagnoses, err := diagnose(t.Context(), r.cfg)
	if err != nil {
		t.Fatal(err)
	}
	for table, p := range problems {
		names := func(d connectors.Diagnosis) bool {
			return strings.Contains(d.Message, table) && strings.Contains(d.Message+d.Fix, p.finding)
		}
		if !strings.Contains(r.found(table), p.finding) || !slices.ContainsFunc(diagnoses, names) {
			t.Errorf("%s: want %q in the findings %q and in %v", table, p.finding, r.found(table), diagnoses)
		}
		run(table, p.fix)
	}
	r.settle()
	equal := func() {
		t.Helper()
		for table := range problems {
			if want := r.source(table); !maps.Equal(want, r.rows[table]) {
				t.Errorf("%s: the copy has %v, want %v", table, r.rows[table], want)
			}
		}
	}
	equal()

	r.run("ALTER PUBLICATION pub SET (publish='insert')", "UPDATE secured SET v=9")
	if r.settle(); !strings.Contains(r.found(""), "leaves out some kinds of changes") {
		t.Errorf("findings of the publication: %q", r.found(""))
	}
	r.run("ALTER PUBLICATION pub SET (publish='insert, update, delete, truncate')")
	r.settle()
	equal()

	// Only the user knows when the copies have lost their extra rows.
	if err := r.task.Signal(t.Context(), "execute-snapshot", `{"data-collections":[".*"]}`); err != nil {
		t.Fatal(err)
	}
	r.settle()
	for _, table := range append(slices.Collect(maps.Keys(problems)), "") {
		if found := r.found(table); found != "" {
			t.Errorf("%q keeps the findings %q", table, found)
		}
	}
}

// A table that another session removes from the publication, just after the connector has added it, is not dropped.
func TestTableIsUnpublishedAtOnce(t *testing.T) {
	t.Parallel()
	r := newReplica(t, testkit.PostgreSQL(t), keyAutocreate, "filtered")
	r.run("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1); CREATE PUBLICATION pub",
		"ALTER TABLE t OWNER TO "+r.user, "ALTER PUBLICATION pub OWNER TO "+r.user)
	r.start()
	r.run("ALTER PUBLICATION pub DROP TABLE t; UPDATE t SET v=2",
		`CREATE FUNCTION unpublish() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
			IF EXISTS (SELECT FROM pg_publication_rel) THEN ALTER PUBLICATION pub DROP TABLE t; END IF;
		END $$`,
		"CREATE EVENT TRIGGER unpublish ON ddl_command_end EXECUTE PROCEDURE unpublish()")
	const want = "another session has removed table public.t"
	if err := r.trySettle(); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("the check of the tables returned %v, want %q", err, want)
	}
	r.run("DROP EVENT TRIGGER unpublish")
	if r.settle(); !maps.Equal(r.source("t"), r.rows["t"]) {
		t.Errorf("the copy has %v, want %v", r.rows["t"], r.source("t"))
	}
}

// Changes have the nullability, defaults and key of their time, whatever the catalog has when they are read.
func TestOldChangesKeepTheirDefinition(t *testing.T) {
	t.Parallel()
	r := newReplica(t, testkit.PostgreSQL(t))
	r.run("CREATE TABLE a (id int PRIMARY KEY, v int DEFAULT 1); ALTER TABLE a REPLICA IDENTITY FULL",
		"CREATE TABLE b (id int PRIMARY KEY, v int NOT NULL); ALTER TABLE b REPLICA IDENTITY FULL",
		"CREATE PUBLICATION pub FOR TABLE a, b")
	r.start()
	_ = r.task.Close()
	r.run("INSERT INTO a VALUES (1,1)", "INSERT INTO b VALUES (1,1)", "DROP TABLE b",
		"ALTER TABLE a ALTER v SET NOT NULL, ALTER v SET DEFAULT 2, DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (id, v)")
	r.start()
	r.run("INSERT INTO a VALUES (2,2)")
	r.settle()
	r.run("ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (id); ALTER TABLE a ALTER v DROP NOT NULL; " +
		"INSERT INTO a VALUES (3,NULL); UPDATE a SET v=3 WHERE id=3; ALTER TABLE a ALTER v SET NOT NULL")
	r.settle()
	var got []string
	for _, table := range r.tables[:4] {
		v := table.Columns[1]
		got = append(got, fmt.Sprintf("%s key=%v nullable=%v default=%s", table.Name, table.Key, v.Nullable, v.Default))
	}
	want := []string{
		"a key=[0] nullable=true default=1", "b key=[0] nullable=false default=",
		"a key=[0 1] nullable=false default=2", "a key=[0] nullable=true default=2",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Without exactly-once support, the notes can be stored without their offset, which has the request for a snapshot.
func TestNotesWithoutOffset(t *testing.T) {
	t.Parallel()
	r := newReplica(t, testkit.PostgreSQL(t))
	r.run(strings.ReplaceAll(plainTable, "@", "a"), "CREATE PUBLICATION pub FOR TABLE a")
	r.start()
	r.run("ALTER TABLE a ALTER v TYPE int USING v+1")
	r.settle()
	_ = r.task.Close()
	offset := fmt.Sprint(r.task.stream.set.Partition())
	r.stored[offset] = []byte(strings.Replace(string(r.stored[offset]), "tables_revision", "lost", 1))
	clear(r.rows)
	if r.start(); !maps.Equal(r.source("a"), r.rows["a"]) {
		t.Errorf("the copy has %v", r.rows["a"])
	}
}
