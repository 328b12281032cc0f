package sqlsink

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/postgres"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// tableOf is a source's table whose first column is the key; columns are names and types in turn.
func tableOf(name string, columns ...string) *record.Table {
	t := &record.Table{Database: "d", Name: name, Key: []int{0}}
	for i := 0; i < len(columns); i += 2 {
		t.Columns = append(t.Columns, col(columns[i], columns[i+1]))
	}
	return t
}

func event(op record.Op, t *record.Table, row ...record.Datum) *record.ChangeEvent {
	if op == record.OpDelete {
		return &record.ChangeEvent{Table: t, Op: op, Before: row}
	}
	return &record.ChangeEvent{Table: t, Op: op, After: row}
}

// Numbers that MySQL has not are an error of their record, and no column's name in a statement that is tried for ever. A text column takes them.
func TestNoNumbers(t *testing.T) {
	for _, get := range []func(testing.TB) testkit.Server{testkit.MariaDB, testkit.MySQL} {
		s := mysqlServer(t, get)
		s.exec(t, "CREATE TABLE x (id int PRIMARY KEY, f double, d text)")
		k := s.sink(t, 1)
		x := tableOf("x", "id", "int", "f", "double", "d", "double")
		for _, v := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
			err := put(t, k, event(record.OpCreate, x, record.Int(1), record.Float64(v), record.Null()))
			if len(connectors.Blamed(err)) != 1 || !strings.Contains(err.Error(), "column f") {
				t.Errorf("%s, %v: %v", s.kind, v, err)
			}
		}
		if err := put(t, k, event(record.OpCreate, x, record.Int(1), record.Float64(1), record.Float64(math.Inf(-1)))); err != nil {
			t.Error(err)
		}
		if got := s.value(t, "SELECT d FROM x"); got != "-Infinity" {
			t.Errorf("%s: %s", s.kind, got)
		}
	}
}

// A row that is deleted and made again within a batch replaces the one that is there, also where rows are only inserted.
func TestInsertAfterDelete(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, InsertMode, "insert")
		x := tableOf("x", "id", "int", "v", "varchar(9)")
		row := func(op record.Op, v string) *record.ChangeEvent { return event(op, x, record.Int(1), text(v)) }
		if err := put(t, k, row(record.OpCreate, "a")); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, row(record.OpDelete, "a"), row(record.OpCreate, "b"), row(record.OpDelete, "b"), row(record.OpCreate, "c"), row(record.OpUpdate, "d")); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT v FROM x"); got != "d" {
			t.Errorf("%s", got)
		}
	})
}

// Two changes of a row in one batch, of which the second comes after an ALTER TABLE and leaves out what it has not changed: the first one's value stays.
func TestPartialAfterAlter(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		old, altered := tableOf("x", "id", "int", "big", "text", "n", "int"), tableOf("x", "id", "int", "more", "int", "n", "int", "big", "text")
		if err := put(t, k, event(record.OpCreate, old, record.Int(1), text("first"), record.Int(1))); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, event(record.OpUpdate, old, record.Int(1), text("second"), record.Int(2)), event(record.OpUpdate, altered, record.Int(1), record.Int(7), record.Int(3), record.Datum{}),
			event(record.OpCreate, old, record.Int(2), text("new"), record.Int(1)), event(record.OpUpdate, altered, record.Int(2), record.Int(8), record.Int(3), record.Datum{})); err != nil {
			t.Fatal(err)
		}
		for id, want := range map[int]string{1: "second 7 3", 2: "new 8 3"} {
			if got := s.value(t, fmt.Sprintf("SELECT concat(big, ' ', more, ' ', n) FROM x WHERE id=%d", id)); got != want {
				t.Errorf("row %d: %s, want %s", id, got, want)
			}
		}
	})
}

// Rows that are too much for one statement go in several, and one that is too large for any is an error of its record. The server hangs up on such a statement.
func TestLargeStatements(t *testing.T) {
	s := mysqlServer(t, testkit.MariaDB) // it takes 16 MB
	k := s.sink(t, 1, Evolution, "evolve", BatchSize, "5000")
	x := tableOf("x", "id", "int", "b", "longblob")
	blob := func(id int64, mb int) *record.ChangeEvent {
		return event(record.OpCreate, x, record.Int(id), record.Bytes(make([]byte, mb<<20)))
	}
	if err := put(t, k, blob(1, 5), blob(2, 5), blob(3, 5), blob(4, 5)); err != nil {
		t.Fatal(err)
	}
	err := put(t, k, blob(5, 1), blob(6, 17), blob(7, 1))
	if b := connectors.Blamed(err); len(b) != 1 || b[0].Index != 1 || !strings.Contains(err.Error(), "raise its max_allowed_packet") {
		t.Errorf("%v", err)
	}
	columns := []string{"id", "int", "v", "text"}
	for i := range 20 {
		columns = append(columns, fmt.Sprint("c", i), "int")
	}
	wide := tableOf("wide", columns...)
	var many []*record.ChangeEvent
	for id := range int64(3500) { // 77,000 values
		row := record.Row{record.Int(id), text(strings.Repeat("x", 5000))}
		for range 20 {
			row = append(row, record.Int(id))
		}
		many = append(many, event(record.OpCreate, wide, row...))
	}
	if err := put(t, k, many...); err != nil {
		t.Fatal(err)
	}
	if got := s.value(t, "SELECT count(*) FROM x") + " " + s.value(t, "SELECT count(*) FROM wide"); got != "4 3500" {
		t.Errorf("%s rows", got)
	}
}

// PostgreSQL cuts long names without an error: two tables would become one, and a column's values would have no place.
func TestLongNames(t *testing.T) {
	s := pgServer(t)
	k := s.sink(t, 1, Evolution, "evolve")
	long := strings.Repeat("ä", 31)
	for name, x := range map[string]*record.Table{"a table": tableOf(long+"_1", "id", "int"), "a column": tableOf("x", "id", "int", long+"_1", "int")} {
		err := put(t, k, event(record.OpCreate, x, record.Int(1), record.Int(1)))
		if !ofTable(err) || !strings.Contains(err.Error(), "only 63") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := put(t, k, event(record.OpCreate, tableOf(long+"1", "id", "int"), record.Int(1))); err != nil {
		t.Error(err)
	}
}

// Somebody widens a column while the task runs. Longer values pass, after another look at the table, and what the source asks for does not narrow it again.
func TestWidenedMeanwhile(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		x := tableOf("x", "id", "int", "v", "varchar(5)", "d", "decimal(9,2)")
		update := func(x *record.Table, v, d string) error {
			err := put(t, k, event(record.OpUpdate, x, record.Int(1), text(v), text(d)))
			if connectors.IsRetriable(err) && len(connectors.Blamed(err)) == 0 {
				err = put(t, k, event(record.OpUpdate, x, record.Int(1), text(v), text(d)))
			}
			return err
		}
		if err := update(x, "a", "1.25"); err != nil {
			t.Fatal(err)
		}
		if err := update(x, "longer", "1.25"); len(connectors.Blamed(err)) != 1 {
			t.Errorf("a value that is too long: %v", err)
		}
		if s.kind == "postgres" {
			s.exec(t, "ALTER TABLE x ALTER v TYPE varchar(50), ALTER d TYPE numeric(12,4)")
		} else {
			s.exec(t, "ALTER TABLE x MODIFY v varchar(50), MODIFY d decimal(12,4)")
		}
		if err := update(x, "longer", "1.2345"); err != nil {
			t.Error(err)
		}
		k = s.sink(t, 2, Evolution, "evolve")
		if err := update(x, "a", "1.25"); err != nil {
			t.Fatal(err)
		}
		if s.kind == "postgres" {
			s.exec(t, "ALTER TABLE x ALTER v TYPE varchar(90)")
		} else {
			s.exec(t, "ALTER TABLE x MODIFY v varchar(90)")
		}
		if err := update(tableOf("x", "id", "int", "v", "varchar(60)", "d", "decimal(9,2)"), "b", "1.25"); err != nil {
			t.Error(err)
		}
		if got := s.value(t, "SELECT max(character_maximum_length) FROM information_schema.columns WHERE table_name='x' AND column_name='v' AND table_schema="+map[bool]string{true: "'public'", false: "database()"}[s.kind == "postgres"]); got != "90" {
			t.Errorf("the column has %s characters", got)
		}
	})
}

// Keys are told apart by all of their bytes.
func TestKeysByBytes(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1, Evolution, "evolve")
		x := tableOf("x", "id", "varchar(9)", "n", "int")
		var all []*record.ChangeEvent
		for i, id := range []string{"a", "a ", "A", "ä"} {
			all = append(all, event(record.OpCreate, x, text(id), record.Int(int64(i))))
		}
		if err := put(t, k, all...); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, event(record.OpDelete, x, text("a "), record.Null())); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT count(*) FROM x") + " " + s.value(t, "SELECT sum(n) FROM x"); got != "3 5" {
			t.Errorf("rows and sum: %s, want 3 5", got)
		}
	})
}

// Large numbers that come as text find their own row and no neighbour.
func TestLargeNumbersAsText(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE x (id bigint, k int, PRIMARY KEY (id, k))")
		k := s.sink(t, 1)
		x := tableOf("x", "id", "decimal(20,0)", "k", "int")
		x.Key = []int{0, 1}
		row := func(op record.Op, id string) *record.ChangeEvent { return event(op, x, text(id), record.Int(1)) }
		if err := put(t, k, row(record.OpCreate, "9007199254740992"), row(record.OpCreate, "9007199254740993")); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, row(record.OpDelete, "9007199254740993")); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT MAX(id) FROM x"); got != "9007199254740992" {
			t.Errorf("the row %s is left", got)
		}
	})
}

// A column that is widened stays as its owner made it otherwise.
func TestWidenedColumnStays(t *testing.T) {
	for _, get := range []func(testing.TB) testkit.Server{testkit.MariaDB, testkit.MySQL} {
		s := mysqlServer(t, get)
		s.exec(t, "CREATE TABLE x (id int PRIMARY KEY, v varchar(5) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci NOT NULL, n smallint NOT NULL) CHARSET=latin1")
		k := s.sink(t, 1, Evolution, "evolve")
		if err := put(t, k, event(record.OpCreate, tableOf("x", "id", "int", "v", "varchar(9)", "n", "int"), record.Int(1), text("→ wider"), record.Int(70000))); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT GROUP_CONCAT(COALESCE(collation_name,''), is_nullable ORDER BY column_name) FROM information_schema.columns WHERE table_schema=database() AND table_name='x' AND column_name<>'id'"); got != "NO,utf8mb4_unicode_ciNO" {
			t.Errorf("%s: %s", s.kind, got)
		}
	}
}

// What has a default is written, and only what the server makes itself is not.
func TestDefaultsAndGenerated(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE x (id int PRIMARY KEY, at timestamp DEFAULT CURRENT_TIMESTAMP, n int DEFAULT 5, twice int GENERATED ALWAYS AS (n*2) STORED)")
		k := s.sink(t, 1)
		x := tableOf("x", "id", "int", "at", "datetime", "n", "int", "twice", "int")
		if err := put(t, k, event(record.OpCreate, x, record.Int(1), text("2020-01-02 03:04:05"), record.Int(7), record.Int(14))); err != nil {
			t.Fatal(err)
		}
		if got := s.value(t, "SELECT count(*) FROM x WHERE at='2020-01-02 03:04:05' AND n=7 AND twice=14"); got != "1" {
			t.Errorf("the row has at=%s", s.value(t, "SELECT at FROM x"))
		}
	})
}

// Constraints of the target that hold after each change at the source hold here as well, though of each key only the last change is written: rows that change places in a unique index, and
// a parent that goes after its child. A child without a parent waits.
func TestConstraints(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE u (id int PRIMARY KEY, place int UNIQUE)", "CREATE TABLE p (id int PRIMARY KEY)", "CREATE TABLE c (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES p (id))")
		k := s.sink(t, 1)
		u, p, c := tableOf("u", "id", "int", "place", "int"), tableOf("p", "id", "int"), tableOf("c", "id", "int", "p", "int")
		at := func(id, place int64) *record.ChangeEvent {
			return event(record.OpUpdate, u, record.Int(id), record.Int(place))
		}
		if err := put(t, k, at(1, 1), at(2, 2), at(3, 3), event(record.OpCreate, p, record.Int(1)), event(record.OpCreate, c, record.Int(1), record.Int(1))); err != nil {
			t.Fatal(err)
		}
		if err := put(t, k, at(1, -1), at(2, 1), at(1, 2), at(3, 30), event(record.OpCreate, u, record.Int(4), record.Int(3)), at(3, 31)); err != nil {
			t.Errorf("places: %v", err)
		}
		if err := put(t, k, event(record.OpCreate, p, record.Int(2)), event(record.OpDelete, c, record.Int(1), record.Int(1)), event(record.OpDelete, p, record.Int(1))); err != nil {
			t.Errorf("a parent: %v", err)
		}
		err := put(t, k, at(1, 5), at(2, 6), at(1, 7), event(record.OpCreate, c, record.Int(9), record.Int(99)), at(2, 8))
		if !connectors.IsRetriable(err) || connectors.Blamed(err) != nil || !strings.Contains(err.Error(), "t-0@3") {
			t.Errorf("a child without parent: %v", err)
		}
		var got []string
		for id := 1; id <= 4; id++ {
			got = append(got, s.value(t, fmt.Sprintf("SELECT place FROM u WHERE id=%d", id)))
		}
		if want := "7 6 31 3, 2"; strings.Join(got, " ")+", "+s.value(t, "SELECT sum(id) FROM p") != want {
			t.Errorf("%v, want %s", got, want)
		}
	})
}

// Rows are written by key only into tables that know them by it. Otherwise an update would add a row, or replace another one.
func TestTargetsKey(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		for columns, good := range map[string]bool{
			"a int, b int, n int": false, "a int PRIMARY KEY, b int, n int": false, "a int, b int, n int, PRIMARY KEY (a, b, n)": false,
			"b int, A int, n int, PRIMARY KEY (b, a)": true, "i serial PRIMARY KEY, a int, b int, n int, UNIQUE (a, b)": true,
		} {
			s.exec(t, "DROP TABLE IF EXISTS x", "CREATE TABLE x ("+columns+")")
			s.upserts(t, columns, "x", good)
		}
	})
}

// upserts writes two rows twice into a table, as what the source has just made and as what it has changed, and wants them there once, or refused with the way out.
func (s server) upserts(t *testing.T, what, table string, good bool) {
	t.Helper()
	for _, op := range []record.Op{record.OpCreate, record.OpUpdate} {
		x := tableOf("x", "a", "int", "b", "int", "n", "int")
		x.Key = []int{0, 1}
		k := s.sink(t, 1, TableFormat, table)
		var err error
		for range 2 {
			err = errors.Join(err, put(t, k, event(op, x, record.Int(1), record.Int(1), record.Int(1)), event(op, x, record.Int(1), record.Int(2), record.Int(2))))
		}
		if good == (err != nil) || !good && !strings.Contains(err.Error(), "unique index on the source's key (a, b), which upserts need: create one") {
			t.Errorf("%s, %v: %v", what, op, err)
		}
		if n := s.value(t, "SELECT count(*) FROM "+k.dialect.Quote(table)); good && n != "2" || !good && n != "0" {
			t.Errorf("%s, %v: %s rows", what, op, n)
		}
	}
}

// PostgreSQL has unique indexes that ON CONFLICT does not take, and rows that are copied would not miss.
func TestPostgresKey(t *testing.T) {
	s := pgServer(t)
	s.exec(t, "CREATE SCHEMA other", "CREATE TABLE x (a int, b int, n int, PRIMARY KEY (a, b))") // the search path's x is not other's
	for _, c := range []struct {
		table string
		good  bool
		made  []string
	}{
		{"other.x", false, []string{"CREATE TABLE other.x (a int, b int, n int)"}},
		{"other.X y", true, []string{`CREATE TABLE other."X y" (a int, b int, n int)`, `CREATE UNIQUE INDEX ON other."X y" (b, a) INCLUDE (n)`}},
		{"Capitals", true, []string{`CREATE TABLE "Capitals" ("B" int, "A" int, n int, UNIQUE ("A", "B"))`}},
		{"partial", false, []string{"CREATE TABLE partial (a int, b int, n int)", "CREATE UNIQUE INDEX ON partial (a, b) WHERE n > 0"}},
		{"expression", false, []string{"CREATE TABLE expression (a int, b int, n int)", "CREATE UNIQUE INDEX ON expression (a, abs(b))", "CREATE UNIQUE INDEX ON expression (a, b, abs(n))"}},
		{"late", false, []string{"CREATE TABLE late (a int, b int, n int, PRIMARY KEY (a, b) DEFERRABLE)", "CREATE UNIQUE INDEX ON late (a, b)"}},
		{"parts", true, []string{"CREATE TABLE parts (a int, b int, n int, PRIMARY KEY (a, b)) PARTITION BY RANGE (a)", "CREATE TABLE part PARTITION OF parts DEFAULT"}},
		{"loose", false, []string{"CREATE TABLE loose (a int NOT NULL, b int NOT NULL, n int) PARTITION BY RANGE (a)", "CREATE TABLE loose1 PARTITION OF loose DEFAULT", "ALTER TABLE ONLY loose ADD PRIMARY KEY (a, b)"}},
	} {
		s.exec(t, c.made...)
		s.upserts(t, c.table, c.table, c.good)
	}
	// A view takes updates by the index of its table.
	s.exec(t, "CREATE VIEW seen AS SELECT * FROM x")
	seen := tableOf("seen", "a", "int", "b", "int", "n", "int")
	seen.Key = []int{0, 1}
	if err := put(t, s.sink(t, 1), event(record.OpUpdate, seen, record.Int(1), record.Int(1), record.Int(1))); err != nil {
		t.Error(err)
	}
}

// A session of PostgreSQL ends with its time, at work and at rest, and its temporary tables with it, but never within a transaction.
func TestSessionAge(t *testing.T) {
	defer func(d time.Duration) { postgres.SessionAge = d }(postgres.SessionAge)
	postgres.SessionAge = time.Second
	s := pgServer(t)
	k := s.sink(t, 1)
	session := func() string { return askSession(t, k.db, "SELECT pg_backend_pid()::text") }
	write := func() {
		t.Helper()
		if err := put(t, k, ev(simple(), record.OpUpdate, 1, "a")); err != nil {
			t.Fatal(err)
		}
	}
	write()
	first := session()
	testkit.Eventually(t, 10*time.Second, "a busy session is replaced", func() error {
		if write(); session() == first {
			return errors.New("it goes on")
		}
		return nil
	})
	tx, err := k.db.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	within := session()
	time.Sleep(postgres.SessionAge + 100*time.Millisecond)
	if list, err := k.db.Columns(t.Context(), "orders"); err != nil || len(list) != 2 || session() != within {
		t.Errorf("a transaction lost its session: %v, %v", list, err)
	}
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	write()
	testkit.Eventually(t, 10*time.Second, "an idle session ends", func() error {
		if n := s.value(t, "SELECT count(*) FROM pg_class WHERE relname LIKE 'millrace_stage_%'"); n != "0" {
			return fmt.Errorf("%s temporary tables", n)
		}
		return nil
	})
	write()
}

// Members of ENUM and SET arrive by their names, whatever the target's column is, and in whatever order it has them; new ones are added.
func TestMembers(t *testing.T) {
	for _, get := range []func(testing.TB) testkit.Server{testkit.MariaDB, testkit.MySQL} {
		s := mysqlServer(t, get)
		s.exec(t, "CREATE TABLE x (id int PRIMARY KEY, a varchar(20), b enum('paid','it''s','new'), c set('y','x'), d tinyint)")
		k := s.sink(t, 1, Evolution, "evolve")
		at := func(enum string) *record.Table {
			return tableOf("x", "id", "int", "a", enum, "b", enum, "c", "set('x','y','z')", "d", enum)
		}
		for id, e := range []*record.ChangeEvent{
			event(record.OpCreate, at("enum('new','paid')"), record.Int(0), record.Uint(2), record.Uint(2), record.Uint(1), record.Uint(2)),
			event(record.OpCreate, at("enum('new','sent','paid')"), record.Int(1), record.Uint(2), record.Uint(2), record.Uint(6), record.Uint(2)),
			event(record.OpCreate, at("enum('new','sent','paid')"), record.Int(2), record.Uint(3), record.Uint(3), record.Uint(0), record.Uint(3)),
		} {
			if err := put(t, k, e); err != nil {
				t.Fatal(err)
			}
			if got, want := s.value(t, fmt.Sprintf("SELECT CONCAT_WS(' ', a, b, c, d) FROM x WHERE id=%d", id)), []string{"paid paid x 2", "sent sent y,z 2", "paid paid  3"}[id]; got != want {
				t.Errorf("%s: %q, want %q", s.kind, got, want)
			}
		}
		// A member that the target lacks is an error where it may not be changed.
		err := put(t, s.sink(t, 1), event(record.OpCreate, at("enum('other')"), record.Int(9), record.Null(), record.Uint(1), record.Null(), record.Null()))
		if len(connectors.Blamed(err)) != 1 {
			t.Errorf("%s: %v", s.kind, err)
		}
	}
}

// The target's columns are of other types than the source's: numbers are never rounded, and keys are told apart as text where they are text.
func TestOtherTypes(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		s.exec(t, "CREATE TABLE n (id int PRIMARY KEY, v int)", "CREATE TABLE k (id varchar(20) PRIMARY KEY)", "INSERT INTO k VALUES ('12'), ('012'), ('12abc')")
		k := s.sink(t, 1)
		for i, c := range []struct {
			decl string
			d    record.Datum
			bad  bool
		}{{"decimal(9,2)", text("12.50"), true}, {"varchar(9)", text("12.7"), true}, {"double", record.Float64(1.5), true}, {"double", record.Float64(3), false}, {"bigint", record.Int(3), false}} {
			err := put(t, k, event(record.OpCreate, tableOf("n", "id", "int", "v", c.decl), record.Int(int64(i)), c.d))
			if c.bad != (len(connectors.Blamed(err)) == 1) || !c.bad && err != nil {
				t.Errorf("%s: %v", c.decl, err)
			}
		}
		if err := put(t, k, event(record.OpDelete, tableOf("k", "id", "bigint"), record.Int(12))); err != nil {
			t.Error(err)
		}
		if got := s.value(t, "SELECT count(*) FROM k"); got != "2" {
			t.Errorf("%s rows are left, want 2", got)
		}
	})
}

// askSession returns the value of a query in the sink's own session.
func askSession(t *testing.T, db sqldb.Database, query string) string {
	t.Helper()
	rows, err := db.Texts(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	return rows[0][0]
}
