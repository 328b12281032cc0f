// What is checked here is checked on a real PostgreSQL: that rows read and rows streamed are the same, and that whatever ends a task, the next
// one goes on without a gap and without a change twice.
package postgrescdc

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	sinktables "github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// config captures a database; the slot is of its name, so that it goes with it.
func config(srv testkit.Postgres, db string, extra ...string) map[string]string {
	c := map[string]string{
		"database.hostname": srv.Host(), "database.port": srv.Port(), "database.user": srv.User, "database.password": srv.Password, "database.dbname": db,
		"database.sslmode": "disable", "topic.prefix": "t", "slot.name": "s_" + db,
	}
	for i := 0; i < len(extra); i += 2 {
		c[extra[i]] = extra[i+1]
	}
	return c
}

// event is a change made comparable.
type event struct {
	Table, Op, Key string
	Before, After  string
}

func (e event) String() string { return fmt.Sprintf("%s %s %s->%s", e.Table, e.Op, e.Before, e.After) }

func show(t *record.Table, row record.Row) string {
	if row == nil {
		return "-"
	}
	var out []string
	for i, d := range row {
		var v string
		switch d.Kind {
		case record.KindNull:
			v = "NULL"
		case record.KindInt:
			v = fmt.Sprintf("i%d", d.Int())
		case record.KindUint:
			v = fmt.Sprintf("u%d", d.Uint())
		case record.KindFloat32:
			v = fmt.Sprintf("f%v", d.Float32())
		case record.KindFloat64:
			v = fmt.Sprintf("d%v", d.Float64())
		case record.KindText:
			v = fmt.Sprintf("%q", d.B)
		case record.KindBytes:
			v = fmt.Sprintf("x%x", d.B)
		default:
			v = "ABSENT"
		}
		out = append(out, t.Columns[i].Name+"="+v)
	}
	return strings.Join(out, "|")
}

func keyOf(t *record.Table, row record.Row) string {
	var out []string
	for _, k := range t.RecordKey() {
		out = append(out, show(&record.Table{Columns: t.Columns[k : k+1]}, row[k:k+1]))
	}
	return strings.Join(out, ",")
}

// step is a batch: its events and the offset after them, as it would come back from storage.
type step struct {
	events []event
	offset map[string]any
	raw    connectors.Offset
}

func tryOpen(t *testing.T, cfg map[string]string, offset map[string]any) (*source, error) {
	t.Helper()
	task := &source{}
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	err := task.Open(ctx, connectors.SourceContext{
		TaskContext: connectors.TaskContext{Connector: "c", Config: cfg, Logger: testkit.Logger(t), Report: func(map[string]string) {}},
		Offset:      func(context.Context, map[string]any) (map[string]any, error) { return offset, nil },
	})
	t.Cleanup(func() { _ = task.Close() })
	return task, err
}

func open(t *testing.T, cfg map[string]string, offset map[string]any) *source {
	t.Helper()
	task, err := tryOpen(t, cfg, offset)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return task
}

func poll(t *testing.T, task *source, wait time.Duration) (step, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	b, err := task.Poll(ctx)
	if err != nil {
		return step{}, err
	}
	defer b.Release()
	s := step{raw: b.Offset}
	for _, r := range b.Records {
		ev, ok := r.Value.(*record.ChangeEvent)
		if !ok {
			s.events = append(s.events, event{Op: "tombstone"})
			continue
		}
		e := event{Table: ev.Table.Name, Op: ev.Op.String(), Before: show(ev.Table, ev.Before), After: show(ev.Table, ev.After)}
		if k, ok := r.Key.(*record.KeyRow); ok {
			e.Key = keyOf(k.Table, k.Row)
		}
		s.events = append(s.events, e)
	}
	raw, err := json.Marshal(b.Offset.Position)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(raw, &s.offset); err != nil {
		t.Fatal(err)
	}
	return s, nil
}

// until polls until done says so.
func until(t *testing.T, task *source, done func(step) bool) []step {
	t.Helper()
	var out []step
	deadline := testkit.Deadline(40 * time.Second)
	for {
		s, err := poll(t, task, time.Until(deadline))
		if err != nil {
			t.Fatalf("poll after %d batches: %v\n%v", len(out), err, out)
		}
		out = append(out, s)
		if done(s) {
			return out
		}
	}
}

// durable has what is polled count as durable, as the worker does.
func durable(t *testing.T, task *source, done func(step) bool) func(step) bool {
	return func(s step) bool {
		if err := task.Committed(t.Context(), s.raw); err != nil {
			t.Error(err)
		}
		return done(s)
	}
}

func snapshotDone(s step) bool { return s.offset["snapshot_completed"] == true }

func sees(table string) func(step) bool {
	return func(s step) bool {
		return slices.ContainsFunc(s.events, func(e event) bool { return e.Table == table })
	}
}

func flat(steps []step) []event {
	var out []event
	for _, s := range steps {
		out = append(out, s.events...)
	}
	return out
}

// run executes statements on one handle.
func runner(t *testing.T, db *sql.DB) func(stmts ...string) {
	t.Helper()
	return func(stmts ...string) {
		t.Helper()
		for _, s := range stmts {
			if _, err := db.ExecContext(context.Background(), s); err != nil {
				t.Fatalf("%s: %v", s, err)
			}
		}
	}
}

var matrix = []string{
	"c1 BOOLEAN", "c2 SMALLINT", "c3 INTEGER", "c4 BIGINT", "c5 OID", "c6 REAL", "c7 DOUBLE PRECISION", "c8 NUMERIC(20,5)", "c9 NUMERIC", "c10 MONEY",
	"c11 CHAR(5)", "c12 VARCHAR(20)", "c13 TEXT", "c14 NAME", "c15 BYTEA", "c16 JSON", "c17 JSONB", "c18 XML", "c19 UUID", "c20 mood",
	"c21 DATE", "c22 TIME", "c23 TIME(3)", "c24 TIMETZ", "c25 TIMESTAMP", "c26 TIMESTAMP(3)", "c27 TIMESTAMPTZ", "c28 TIMESTAMPTZ(0)", "c29 INTERVAL",
	"c30 BIT(1)", "c31 BIT(5)", "c32 BIT VARYING(70)", "c33 INET", "c34 CIDR", "c35 MACADDR", "c36 INT4RANGE", "c37 TSTZRANGE", "c38 INTEGER[]", "c39 TEXT[]",
	"c40 pair", "c41 POINT", "c42 TSVECTOR", "c43 small", "c44 mood[]", "c45 NUMERIC(5,-2)", "c46 BIT(80)", "c47 NUMERIC(6,2)[]",
}

var matrixRows = []string{
	`true,32767,-2147483648,9223372036854775807,4294967295,3.4028235e38,1.7976931348623157e308,123456789012345.12345,'NaN','-$1,234.50','ab','é "q"',E'tab\tnl\n','n',` +
		`'\x00ff10','{"a": 1,  "b":[1.0]}','{"b": 1e2, "a": null}','<a>1</a>','a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11','it''s fine','2024-02-29','23:59:59.999999','10:00:00.5','10:11:12.5+05:30',` +
		`'2024-02-29 10:11:12.345','2024-02-29 10:11:12.3456','2024-02-29 10:11:12.5+02','1969-12-31 23:59:59+00','1 year 2 mons 3 days 04:05:06.78',B'1',B'10101',B'1010101',` +
		`'10.0.0.1/24','10.0.0.0/8','08:00:2b:01:02:03','[1,10)','["2024-01-01 00:00:00+00",)','{1,NULL,3}',ARRAY['a,b','"q"',NULL,'NULL','\x'],'(1,"x y")','(1.5,-2)','fat cat',7,'{sad,"it''s fine"}',12345,repeat('10',40)::bit(80),'{1.50,NULL,-2}'`,
	`false,-32768,0,-1,0,'NaN','-Infinity',-0.00001,0.000000000000000000000000000001,'$0.00','','','','','','[]','[]','<b/>','00000000-0000-0000-0000-000000000000','sad','-infinity','00:00:00','24:00:00',` +
		`'00:00:00-12','infinity','0044-03-15 00:00:00 BC','-infinity','294276-12-31 23:59:59+00','-00:00:00.000001',B'0',B'00000',B'','::1','::/0','00:00:00:00:00:00','empty','(,)','{}','{}',` +
		`'(,)','(0,0)','',1,'{}',-49,repeat('0',80)::bit(80),'{}'`,
	`NULL,1,1,1,1,0.1,0.1,1,123456789012345678901234567890.5,'$99.99','x','x','x','x','\x','null','null','x','a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11','sad','12024-01-01','01:02:03.000001','01:02:03','01:02:03+00',` +
		`'1970-01-01 00:00:00','1999-12-31 23:59:59.999','1970-01-01 00:00:00+00','2024-01-01 00:00:00+14','-1 mons +2 days -03:00:00',B'1',B'11111',B'1','1.2.3.4','1.2.3.4/32','ff:ff:ff:ff:ff:ff','[1,)',` +
		`'empty','{{1,2},{3,4}}','[0:1]={a,b}','(5,)','(1e10,1e-10)','''a'':1A',99,'{sad}',0,repeat('1',80)::bit(80),'{NaN}'`,
	strings.Repeat("NULL,", 46) + "NULL",
}

const matrixTypes = `CREATE TYPE mood AS ENUM ('sad', 'it''s fine'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN small AS integer CHECK (VALUE < 100)`

// TestTwoPaths: a row read by the snapshot and the same row from the log are the same, for every type.
func TestTwoPaths(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run(matrixTypes, "CREATE TABLE m (id INT PRIMARY KEY,"+strings.Join(matrix, ",")+", g INT GENERATED ALWAYS AS (c3+1) STORED)", "CREATE TABLE z (a INT PRIMARY KEY)")
	cols := make([]string, len(matrix))
	for i := range matrix {
		cols[i] = fmt.Sprintf("c%d", i+1)
	}
	insert := func(base int) {
		for i, r := range matrixRows {
			run(fmt.Sprintf("INSERT INTO m (id,%s) VALUES (%d,%s)", strings.Join(cols, ","), base+i, r))
		}
	}
	insert(0)
	task := open(t, config(srv, name), nil)
	snap := flat(until(t, task, snapshotDone))
	insert(100)
	run("INSERT INTO z VALUES (1)")
	live := flat(until(t, task, sees("z")))
	if len(snap) != len(matrixRows) || len(live) != len(snap)+1 {
		t.Fatalf("snapshot has %d rows, stream %d", len(snap), len(live)-1)
	}
	for i := range snap {
		_, a, _ := strings.Cut(snap[i].After, "|")
		_, b, _ := strings.Cut(live[i].After, "|")
		if diff := cmp.Diff(strings.Split(a, "|"), strings.Split(b, "|")); diff != "" {
			t.Errorf("row %d: snapshot(-) and stream(+) differ:\n%s", i, diff)
		}
		if snap[i].Op != "read" || live[i].Op != "create" {
			t.Errorf("row %d: ops %s, %s", i, snap[i].Op, live[i].Op)
		}
	}
	for i, wants := range [][]string{
		{
			"c1=u1", "c4=i9223372036854775807", "c5=i4294967295", "c6=f3.4028235e+38", `c8="123456789012345.12345"`, `c9="NaN"`, `c10="-1234.50"`, `c11="ab   "`, "c15=x00ff10",
			`c16="{\"a\": 1,  \"b\":[1.0]}"`, `c20="it's fine"`, `c21="2024-02-29"`, `c24="10:11:12.5+05:30"`, `c27=i1709194272500000`, `c29="P1Y2M3DT4H5M6.78S"`, "c30=u1", "c31=u21",
			`c32="1010101"`, `c38="{1,NULL,3}"`, `c40="(1,\"x y\")"`, "c43=i7", `c44="{sad,\"it's fine\"}"`,
		},
		{"c6=fNaN", "c7=d-Inf", `c21="-infinity"`, fmt.Sprintf("c27=i%d", record.InfinityMin)},
		{"c27=i0", "c1=NULL"},
	} {
		for _, want := range wants {
			if !strings.Contains(live[i].After+"|", "|"+want+"|") {
				t.Errorf("row %d lacks %s in %s", i, want, live[i].After)
			}
		}
	}
}

// readCanal polls until there are n events, and returns them as who reads Canal's messages has them.
func readCanal(t *testing.T, task *source, n int) (out []*record.ChangeEvent) {
	t.Helper()
	enc, err := convert.NewEncoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	dec, err := convert.NewDecoder(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	for len(out) < n {
		b, err := task.Poll(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range b.Records {
			m, _, err := enc.Value(nil, r.Topic, r.Value)
			if err != nil {
				t.Fatal(err)
			}
			list, err := dec.Decode(nil, kafka.Fetched{Topic: r.Topic, Value: m})
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range list {
				out = append(out, e.Value.(*record.ChangeEvent))
			}
		}
		b.Release()
	}
	return out
}

// Types that MySQL has by the same name, with bytes for values, are text to who reads Canal's messages.
func TestNamesOfMySQL(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	runner(t, db)("CREATE DOMAIN vector AS text", "CREATE TABLE t (id INT PRIMARY KEY, p POINT, g POLYGON, v vector, ps POINT[])",
		`INSERT INTO t VALUES (1, '(1,2)', '((0,0),(1,1))', '[1,2,3]', '{"(1,2)"}')`)
	task := open(t, config(srv, name), nil)
	got := readCanal(t, task, 1)[0]
	if row, want := show(got.Table, got.After), `id=i1|p="(1,2)"|g="((0,0),(1,1))"|v="[1,2,3]"|ps="{\"(1,2)\"}"`; row != want {
		t.Errorf("read as %s, want %s", row, want)
	}
	for i, want := range []string{"integer", "pg_catalog.point", "pg_catalog.polygon", "pg_catalog.text", "point[]"} {
		if typ := got.Table.Columns[i].Type; typ != want {
			t.Errorf("column %s has the type %s, want %s", got.Table.Columns[i].Name, typ, want)
		}
	}
}

// No sink takes an enum, a composite type or an array of them for a built-in type of its name.
func TestUserTypesNamedLikeBuiltins(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	words := []string{"hstore", "citext", "interval_kind", "character_set"}
	for _, m := range sinktables.Types {
		words = append(words, m.Words...)
	}
	statements := []string{"CREATE SCHEMA composite"}
	columns, values := []string{"id int PRIMARY KEY"}, []string{"1"}
	for i, word := range words {
		enum, composite := "public."+quoteName(word), "composite."+quoteName(word)
		statements = append(statements, "CREATE TYPE "+enum+" AS ENUM ('x')", "CREATE TYPE "+composite+" AS (a int)")
		columns = append(columns, fmt.Sprintf("e%[1]d %[2]s, a%[1]d %[2]s[], c%[1]d %[3]s", i, enum, composite))
		values = append(values, "'x', '{x}', '(1)'")
	}
	runner(t, db)(append(statements, "CREATE TABLE t ("+strings.Join(columns, ",")+")",
		"INSERT INTO t VALUES ("+strings.Join(values, ",")+")")...)
	got := readCanal(t, open(t, config(srv, name), nil), 1)[0]
	for i := 1; i < len(got.After); i++ {
		c := &got.Table.Columns[i]
		element := record.ParseCanalType(strings.TrimSuffix(c.Type, "[]"))
		m, _, err := sinktables.TypeOf(&element)
		want := []string{"(1)", "x", "{x}"}[i%3]
		if m != &sinktables.Other || err != nil || element.Family != record.FamilyUnknown || string(got.After[i].B) != want {
			t.Errorf("type %s is read as %s, with the value %q: %v", words[(i-1)/3], c.Type, got.After[i].B, err)
		}
	}
}

// changes is a workload of all kinds of changes; its last is of table z.
func changes(run func(...string)) {
	run("INSERT INTO a VALUES (1,'x'),(2,'y'),(3,'z')", "UPDATE a SET v='u' WHERE id<3", `BEGIN; INSERT INTO b VALUES (1,1,'p'),(1,2,'q');
		UPDATE a SET id=id+10 WHERE id=3; DELETE FROM b WHERE k2=1; INSERT INTO n SELECT generate_series(1,15); COMMIT`,
		"COPY n FROM PROGRAM 'seq 200 214'", "ALTER TABLE a ADD COLUMN w INT NOT NULL DEFAULT 5", "INSERT INTO a VALUES (20,'n',6)",
		"BEGIN; INSERT INTO a VALUES (30,'rolled',1); SAVEPOINT s; INSERT INTO a VALUES (31,'back',1); ROLLBACK TO s; COMMIT",
		"TRUNCATE b", "INSERT INTO b VALUES (9,9,NULL)", "ALTER TABLE b RENAME v TO vv", "INSERT INTO b VALUES (9,10,'renamed')", "ALTER TABLE b ALTER vv TYPE INT USING NULL", "INSERT INTO b VALUES (9,11,77)",
		"UPDATE n SET x=x+100 WHERE x<3", "DELETE FROM n WHERE x<6", "INSERT INTO z VALUES (1)")
}

func tables(run func(...string)) {
	run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(10))", "CREATE TABLE b (k1 INT, k2 INT, v VARCHAR(10), PRIMARY KEY (k1,k2))", "CREATE TABLE n (x INT)",
		"ALTER TABLE n REPLICA IDENTITY FULL", "CREATE TABLE z (a INT PRIMARY KEY)")
}

// TestResumeFromEveryOffset: a task that goes on from any offset gives what is left, no more and no less, in the middle of transactions and of
// COPY's common places too.
func TestResumeFromEveryOffset(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	tables(run)
	cfg := config(srv, name, "snapshot.mode", "no_data", "max.batch.size", "1", "skipped.operations", "none")
	task := open(t, cfg, nil)
	changes(run)
	all := until(t, task, sees("z"))
	want := flat(all)
	_ = task.Close()
	got := map[string]int{}
	for _, e := range want {
		got[e.Op]++
	}
	if !maps.Equal(got, map[string]int{"create": 42, "update": 4, "delete": 5, "truncate": 1}) {
		t.Fatalf("events are missing: %v\n%v", got, want)
	}
	n := 0
	for i, s := range all[:len(all)-1] {
		n += len(s.events)
		// Other tests' writes can cause any number of offsets without events. The first and last in a row suffice.
		if i > 0 && len(all[i-1].events)+len(s.events)+len(all[i+1].events) == 0 {
			continue
		}
		task := open(t, cfg, s.offset)
		var rest []event
		for len(rest) < len(want)-n {
			s, err := poll(t, task, 10*time.Second)
			if err != nil {
				t.Fatalf("after offset %d %v: %v\n%v", i, s.offset, err, rest)
			}
			rest = append(rest, s.events...)
		}
		if diff := cmp.Diff(want[n:], rest); diff != "" {
			t.Fatalf("after offset %d %v:\n%s", i, s.offset, diff)
		}
		if err := task.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// Vectors of pgvector come from the snapshot as from the log, and name their type with its dimensions.
func TestVectors(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	testkit.AddVector(t, db)
	run := runner(t, db)
	insert := func(id int) {
		run(fmt.Sprintf(`INSERT INTO v VALUES (%d, '[1,0,2.5]', '[1,0,2.5]', '[1,0,2.5]', '{1:1,3:2.5}/3', NULL, '{"[1,2]"}')`, id))
	}
	run("CREATE TABLE v (id INT PRIMARY KEY, v vector(3), w vector, h halfvec(3), s sparsevec(3), n vector(2), a vector(2)[])")
	insert(1)
	task := open(t, config(srv, name), nil)
	events := readCanal(t, task, 1)
	insert(2)
	run("UPDATE v SET v='[3,2,1]' WHERE id=1")
	events = append(events, readCanal(t, task, 2)...)
	const rest = `|w="[1,0,2.5]"|h="[1,0,2.5]"|s="{1:1,3:2.5}/3"|n=NULL|a="{\"[1,2]\"}"`
	for i, want := range []string{`id=i1|v="[1,0,2.5]"`, `id=i2|v="[1,0,2.5]"`, `id=i1|v="[3,2,1]"`} {
		if got := show(events[i].Table, events[i].After); got != want+rest {
			t.Errorf("event %d is %s, want %s", i, got, want+rest)
		}
		var types []string
		for _, c := range events[i].Table.Columns {
			types = append(types, c.Type)
		}
		if diff := cmp.Diff([]string{
			"integer", "public.vector(3)", "public.vector", "halfvec(3)", "sparsevec(3)", "public.vector(2)", "vector(2)[]",
		}, types); diff != "" {
			t.Errorf("event %d: %s", i, diff)
		}
	}
}
