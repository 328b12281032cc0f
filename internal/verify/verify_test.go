package verify

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// database is an empty one on a real server.
type database struct {
	*sqlsink.Database
	t    *testing.T
	kind string
	url  string
}

func (d *database) exec(statements ...string) {
	d.t.Helper()
	for _, q := range statements {
		if _, err := d.ExecContext(d.t.Context(), q); err != nil {
			d.t.Fatalf("%s: %s: %v", d.kind, q, err)
		}
	}
}

func (d *database) place(table string) Place {
	p := Place{DB: d.DB, Postgres: d.Postgres, Server: d.kind, Table: table}
	return p
}

func empty(t *testing.T, kind string) *database {
	t.Helper()
	var url string
	if kind == "postgres" {
		s := testkit.PostgreSQL(t)
		_, name := s.Database(t)
		url = s.WithDatabase(name)
	} else {
		s := testkit.MySQL(t)
		if kind == "mariadb" {
			s = testkit.MariaDB(t)
		}
		_, name := testkit.Database(t, s)
		url = fmt.Sprintf("mysql://%s:%s@%s/%s", s.User, s.Password, s.Addr, name)
	}
	db, err := sqlsink.Open(t.Context(), connectors.Database{URL: url})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return &database{db, t, kind, url}
}

// pairs are who is compared with whom.
var pairs = [][2]string{{"mysql", "postgres"}, {"postgres", "mysql"}, {"mysql", "mariadb"}, {"mysql", "mysql"}, {"postgres", "postgres"}}

func run(t *testing.T, o Options) *Report {
	t.Helper()
	if o.Settle == 0 {
		o.Settle = time.Millisecond
	}
	r, err := New(o).Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// found lists differences as "changed a=1 b=x: v,w".
func found(r *Report) []string {
	var out []string
	for _, d := range r.Differences {
		line := d.Kind + " " + d.Name()
		var columns []string
		for _, p := range d.Columns {
			columns = append(columns, p.Column)
		}
		if len(columns) > 0 {
			line += ": " + strings.Join(columns, ",")
		}
		out = append(out, line)
	}
	slices.Sort(out)
	return out
}

func expect(t *testing.T, r *Report, rows int64, want ...string) {
	t.Helper()
	slices.Sort(want)
	if got := found(r); !slices.Equal(got, want) {
		t.Errorf("found\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
	if r.Rows != rows || !r.Complete {
		t.Errorf("%s; want %d rows, all of the table", r.Summary, rows)
	}
}

// Keys of one column and several, of numbers, text and bytes, whose order differs between the databases: every row that differs is named, and no
// other, whether the databases compute sums or the rows are read.
func TestKeys(t *testing.T) {
	const n = 60
	keys := map[string]struct {
		mysql, postgres string
		key             []string
		// row makes the ith key as SQL.
		row func(i int, pg bool) string
		// name is how it is reported.
		name func(i int) string
	}{
		"number": {"id bigint", "id numeric(20,0)", []string{"id"}, func(i int, _ bool) string { return fmt.Sprint(i - 9) }, func(i int) string { return fmt.Sprintf("id=%d", i-9) }},
		"text": {
			"k varchar(40) collate utf8mb4_general_ci", "k varchar(40)",
			[]string{"k"},
			func(i int, pg bool) string { return quoted(textKey(i), pg) }, func(i int) string { return "k=" + textKey(i) },
		},
		"several": {
			"a int, b varchar(20) collate utf8mb4_bin, c datetime(3)", "a int, b text, c timestamp(3)",
			[]string{"a", "b", "c"},
			func(i int, pg bool) string {
				return fmt.Sprintf("%d,%s,'2024-01-0%d 00:00:00.%d'", i%3, quoted(textKey(i), pg), 1+i%9, i%10)
			},
			func(i int) string {
				at := fmt.Sprintf("2024-01-0%d 00:00:00.%d", 1+i%9, i%10)
				return fmt.Sprintf("a=%d b=%s c=%s", i%3, textKey(i), strings.TrimSuffix(at, ".0"))
			},
		},
		"numbers": {
			"a int, b int", "a int, b bigint",
			[]string{"a", "b"},
			func(i int, _ bool) string { return fmt.Sprintf("%d,%d", i%7, i) }, func(i int) string { return fmt.Sprintf("a=%d b=%d", i%7, i) },
		},
		"bytes": {
			"k varbinary(20)", "k bytea", []string{"k"}, func(i int, pg bool) string {
				if pg {
					return fmt.Sprintf(`'\x%02x00ff'`, i*3)
				}
				return fmt.Sprintf("0x%02x00ff", i*3)
			}, func(i int) string { return fmt.Sprintf("k=0x%02x00ff", i*3) },
		},
		"members": { // which MySQL has in another order than their names are
			"kind enum('b','a','c'), tags set('z','y'), n int", "kind text, tags text, n int",
			[]string{"kind", "tags", "n"},
			func(i int, _ bool) string { return fmt.Sprintf("'%c','%s',%d", "bac"[i%3], tagsOf(i), i) },
			func(i int) string { return fmt.Sprintf("kind=%c tags=%s n=%d", "bac"[i%3], tagsOf(i), i) },
		},
	}
	for _, p := range pairs {
		t.Run(p[0]+" to "+p[1], func(t *testing.T) {
			t.Parallel()
			src, dst := empty(t, p[0]), empty(t, p[1])
			for name, k := range keys {
				for _, db := range []*database{src, dst} {
					columns := k.mysql
					if db.Postgres {
						columns = k.postgres
					}
					var rows []string
					for i := range n {
						rows = append(rows, fmt.Sprintf("(%s,'v%d',%d.5)", k.row(i, db.Postgres), i, i))
					}
					db.exec(fmt.Sprintf("CREATE TABLE %s (%s, v varchar(9), w decimal(9,2), PRIMARY KEY (%s))", "t_"+name, columns, strings.Join(k.key, ",")),
						"INSERT INTO t_"+name+" VALUES "+strings.Join(rows, ","))
				}
				where := func(db *database, i int) string {
					return "(" + strings.Join(k.key, ",") + ")=(" + k.row(i, db.Postgres) + ")"
				}
				for _, chunk := range []int{7, 1000} {
					o := Options{Source: src.place("t_" + name), Copy: dst.place("t_" + name), ChunkRows: chunk}
					expect(t, run(t, o), n)
				}
				dst.exec("UPDATE t_"+name+" SET v='x' WHERE "+where(dst, 3), "UPDATE t_"+name+" SET v=NULL, w=0 WHERE "+where(dst, 40), "DELETE FROM t_"+name+" WHERE "+where(dst, 0), "DELETE FROM t_"+name+" WHERE "+where(dst, n-1))
				src.exec("DELETE FROM t_"+name+" WHERE "+where(src, 20), "DELETE FROM t_"+name+" WHERE "+where(src, 58))
				for _, exact := range []bool{false, true} {
					o := Options{Source: src.place("t_" + name), Copy: dst.place("t_" + name), ChunkRows: 7, Exact: exact}
					expect(t, run(t, o), n-2, "changed "+k.name(3)+": v", "changed "+k.name(40)+": v,w", "missing "+k.name(0), "missing "+k.name(n-1), "extra "+k.name(20), "extra "+k.name(58))
				}
				if t.Failed() {
					t.Fatalf("with the key %s", name)
				}
			}
		})
	}
}

// textKey makes keys that collations order in other ways than bytes do.
func textKey(i int) string {
	return fmt.Sprintf("%s%02d", []string{"a", "B", "c'", "Z", "é", "_", "-", `\`, "ß", "日"}[i%10], i)
}

func quoted(s string, pg bool) string {
	s = strings.ReplaceAll(s, "'", "''")
	if !pg {
		s = strings.ReplaceAll(s, `\`, `\\`)
	}
	return "'" + s + "'"
}

func tagsOf(i int) string { return []string{"", "z", "y", "z,y"}[i/3%4] }

// PostgreSQL tells columns apart by case alone; the copy's of the same name counts, wherever it stands.
func TestNamesByCase(t *testing.T) {
	src, dst := empty(t, "postgres"), empty(t, "postgres")
	src.exec(`CREATE TABLE t (id int PRIMARY KEY, "V" int, v int)`, "INSERT INTO t VALUES (1,2,3)")
	dst.exec(`CREATE TABLE t (id int PRIMARY KEY, "V" int, v int)`, "INSERT INTO t VALUES (1,2,3),(2,0,0)")
	expect(t, run(t, Options{Source: src.place("t"), Copy: dst.place("t"), Settle: time.Millisecond}), 1, "extra id=2")
	expect(t, run(t, Options{Source: src.place("t"), Copy: dst.place("T")}), 1, "extra id=2") // made without quotes
	_, err := New(Options{Source: src.place("t"), Copy: dst.place("gone")}).Run(t.Context())
	if !errors.As(err, new(*TableError)) {
		t.Errorf("a table that is not there: %v", err)
	}
}

// A copy that has many rows where the source has few is read in chunks all the same, and enough is enough.
func TestManyExtra(t *testing.T) {
	src, dst := empty(t, "mysql"), empty(t, "mysql")
	for _, db := range []*database{src, dst} {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1,1),(100000,1)")
	}
	var rows []string
	for i := range 3000 {
		rows = append(rows, fmt.Sprintf("(%d,0)", i+10))
	}
	dst.exec("INSERT INTO t VALUES " + strings.Join(rows, ","))
	r := run(t, Options{Source: src.place("t"), Copy: dst.place("t"), ChunkRows: 100, Most: 50, Settle: time.Millisecond})
	if r.Extra != 50 || r.Complete {
		t.Errorf("%s", r.Summary)
	}
	// What was not judged yet comes again.
	rest := run(t, Options{Source: src.place("t"), Copy: dst.place("t"), ChunkRows: 100, Most: 5000, Settle: time.Millisecond, After: r.UpTo})
	if n := r.Extra + rest.Extra; n < 3000 || n > 3100 || !rest.Complete {
		t.Errorf("%s; going on behind %v: %s", r.Summary, r.UpTo, rest.Summary)
	}
	r = run(t, Options{Source: src.place("t"), Copy: dst.place("t"), ChunkRows: 100, Most: 5000, Settle: time.Millisecond})
	if r.Extra != 3000 || !r.Complete || r.Rows != 2 {
		t.Errorf("%s", r.Summary)
	}
}

// Rows that arrive late are no differences; one that never does is.
func TestUnderWay(t *testing.T) {
	src, dst := empty(t, "mysql"), empty(t, "mysql")
	for _, db := range []*database{src, dst} {
		db.exec("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1,0),(2,0),(3,0),(4,0),(5,0)")
	}
	src.exec("UPDATE t SET v=1 WHERE id<4", "DELETE FROM t WHERE id=4", "INSERT INTO t VALUES (6,0)")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for v := 1; ctx.Err() == nil; v++ { // what the source has, a moment later; row 5 all the time
			_, _ = src.ExecContext(ctx, fmt.Sprintf("UPDATE t SET v=%d WHERE id=5", v))
			time.Sleep(20 * time.Millisecond)
			_, _ = dst.ExecContext(ctx, fmt.Sprintf("UPDATE t SET v=%d WHERE id=5", v))
			if v == 10 {
				_, _ = dst.ExecContext(ctx, "UPDATE t SET v=1 WHERE id<3")
				_, _ = dst.ExecContext(ctx, "DELETE FROM t WHERE id=4")
				_, _ = dst.ExecContext(ctx, "INSERT INTO t VALUES (6,0)")
			}
		}
	}()
	r := run(t, Options{Source: src.place("t"), Copy: dst.place("t"), Settle: 3 * time.Second})
	cancel()
	<-ended
	expect(t, r, 5, "changed id=3: v")
}

// What the copy may show of a row that changes, and what it may not.
func TestJudge(t *testing.T) {
	const settle = 30 * time.Second
	is := func(v byte) sum { return sum{v} }
	for name, c := range map[string]struct {
		known bool // the copy had its chance each time
		looks [][2]byte
		every time.Duration
		want  judgement
	}{
		"arrives":                       {false, [][2]byte{{2, 1}, {2, 2}}, time.Second, fine},
		"shows what the source had":     {false, [][2]byte{{2, 1}, {3, 2}}, time.Second, fine},
		"deleted on both sides":         {false, [][2]byte{{2, 0}, {0, 0}}, time.Second, fine},
		"not long enough":               {false, [][2]byte{{2, 1}, {2, 1}, {2, 1}}, time.Second, open},
		"for long":                      {false, [][2]byte{{2, 1}, {2, 1}, {2, 1}}, 20 * time.Second, proven},
		"the source changed just now":   {false, [][2]byte{{2, 1}, {2, 1}, {3, 1}}, 20 * time.Second, open},
		"had its chance":                {true, [][2]byte{{2, 1}, {2, 1}}, time.Second, proven},
		"had its chance, then a change": {true, [][2]byte{{2, 1}, {3, 1}}, time.Second, open},
		"does not follow":               {true, [][2]byte{{2, 1}, {3, 1}, {4, 1}, {5, 1}, {6, 1}, {7, 1}}, time.Second, proven},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			s := &suspect{source: []sum{is(c.looks[0][0])}, copy: is(c.looks[0][1]), since: now, stuck: now, mark: &mark{done: c.known}}
			got := open
			for _, l := range c.looks[1:] {
				now = now.Add(c.every)
				got = s.judge(is(l[0]), is(l[1]), now, &Options{Settle: settle, Looks: looksMax})
			}
			if got != c.want {
				t.Errorf("judged %d, want %d", got, c.want)
			}
		})
	}
	now := time.Now()
	s := &suspect{source: []sum{is(1)}, copy: is(100), since: now, stuck: now, mark: &mark{done: true}}
	got := open
	for i := byte(2); got == open && i < 100; i++ { // both change all the time, and are never seen equal
		got = s.judge(is(i), is(i+100), now, &Options{Settle: settle, Looks: looksMax})
	}
	if got != moving {
		t.Errorf("a row that always changes on both sides is judged %d, want %d", got, moving)
	}
	for source, want := range map[byte]judgement{1: proven, 2: moving} {
		s = &suspect{source: []sum{is(1)}, copy: is(100), since: now, stuck: now, mark: &mark{done: true}}
		if got = s.judge(is(source), is(100), now, &Options{Looks: looksMax, SkipMoving: true}); got != want {
			t.Errorf("with SkipMoving, a source's row that goes from 1 to %d is judged %d, want %d", source, got, want)
		}
	}
}

// A source column that the copy lacks leaves the comparison incomplete, unless it is left out on purpose.
func TestVerdictNeedsAllColumns(t *testing.T) {
	db := empty(t, "postgres")
	db.exec("CREATE TABLE a (id int PRIMARY KEY, rate int)", "CREATE TABLE b (id int PRIMARY KEY, loaded date)")
	o := Options{Source: db.place("a"), Copy: db.place("b")}
	r := run(t, o)
	if err := Verdict([]*Report{r}); err == nil || r.Complete || !strings.Contains(err.Error(), "lacks column rate") {
		t.Errorf("%s: %v", r.Summary, err)
	}
	o.Skip = func(column string) bool { return column == "rate" }
	if err := Verdict([]*Report{run(t, o)}); err != nil {
		t.Error(err)
	}
	for _, r := range []*Report{{}, {Complete: true, Moving: 1}, {Complete: true, Pending: 1}} {
		if Verdict([]*Report{r}) == nil {
			t.Errorf("%+v counts as equal", r)
		}
	}
}

func TestEnumWithTheNameOfAnExtension(t *testing.T) {
	t.Parallel()
	db := empty(t, "postgres")
	db.exec("CREATE TYPE hstore AS ENUM ('x')", "CREATE TABLE a (id int PRIMARY KEY, v hstore)",
		"INSERT INTO a VALUES (1, 'x')", "CREATE TABLE b (id int PRIMARY KEY, v text)", "INSERT INTO b VALUES (1, 'x')")
	expect(t, run(t, Options{Source: db.place("a"), Copy: db.place("b")}), 1)
}
