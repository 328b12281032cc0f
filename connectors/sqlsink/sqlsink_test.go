package sqlsink

import (
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

var tp0 = connectors.TopicPartition{Topic: "t", Partition: 0}

// target server of a test: one of the three kinds, with an empty database.
type server struct {
	kind, url string
	db        *sql.DB
}

// mysqlServer is an empty database of the MySQL or MariaDB that get returns.
func mysqlServer(t testing.TB, get func(testing.TB) testkit.Server) server {
	t.Helper()
	s := get(t)
	db, name := testkit.Database(t, s)
	return server{s.Kind, fmt.Sprintf("mysql://%s:%s@%s/%s", s.User, s.Password, s.Addr, name), db}
}

func pgServer(t testing.TB) server {
	t.Helper()
	s := testkit.PostgreSQL(t)
	_, name := s.Database(t)
	db, err := sql.Open("pgx", s.WithDatabase(name)+"?default_query_exec_mode=exec") // tables change under it
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close() })
	return server{"postgres", s.WithDatabase(name), db}
}

func servers(t *testing.T, f func(t *testing.T, s server)) {
	t.Helper()
	t.Run("mariadb", func(t *testing.T) { f(t, mysqlServer(t, testkit.MariaDB)) })
	t.Run("mysql", func(t *testing.T) {
		f(t, mysqlServer(t, testkit.MySQL))
	})
	t.Run("postgres", func(t *testing.T) { f(t, pgServer(t)) })
}

// exec runs statements.
func (s server) exec(t testing.TB, statements ...string) {
	t.Helper()
	for _, q := range statements {
		if _, err := s.db.ExecContext(t.Context(), q); err != nil {
			t.Fatalf("%s: %v", q, err)
		}
	}
}

// value returns the one value of a query, as text; "NULL" for null.
func (s server) value(t testing.TB, query string, args ...any) string {
	t.Helper()
	var v sql.NullString
	if err := s.db.QueryRowContext(t.Context(), query, args...).Scan(&v); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	if !v.Valid {
		return "NULL"
	}
	return v.String
}

// sink opens a task that has taken the partition over.
func (s server) sink(t testing.TB, epoch uint64, more ...string) *task {
	t.Helper()
	config := map[string]string{URL: s.url}
	for i := 0; i < len(more); i += 2 {
		config[more[i]] = more[i+1]
	}
	k := &task{}
	if err := k.Open(t.Context(), connectors.TaskContext{Connector: "c", Epoch: epoch, Config: config, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = k.Close() })
	if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0}); err != nil {
		t.Fatal(err)
	}
	return k
}

func put(t testing.TB, k *task, events ...*record.ChangeEvent) error {
	t.Helper()
	var list []record.Record
	for i, e := range events {
		list = append(list, record.Record{Topic: "t", Offset: int64(i), Value: e})
	}
	if err := k.Put(t.Context(), list); err != nil {
		return err
	}
	return k.Flush(t.Context())
}

func col(name, decl string) record.Column {
	c := record.ParseMySQLType(decl)
	c.Name = name
	return c
}

func text(s string) record.Datum { return record.Text([]byte(s)) }

// Values of each type arrive as they are, or as what Types says; on PostgreSQL what it has not is refused with the column's name and the way out.
func TestTypes(t *testing.T) {
	type sample struct {
		decl string
		d    record.Datum
		// mysql and postgres are how the servers show it; postgres with a "!" before it is an error that says so.
		mysql, postgres string
	}
	samples := []sample{
		{"bigint unsigned", record.Uint(math.MaxUint64), "18446744073709551615", "18446744073709551615"},
		{"tinyint", record.Int(-128), "-128", "-128"},
		{"int(11)", record.Int(math.MinInt32), "-2147483648", "-2147483648"},
		{"int(10) unsigned", record.Uint(math.MaxUint32), "4294967295", "4294967295"},
		{"decimal(65,30)", text("-0.000000000000000000000000000001"), "-0.000000000000000000000000000001", "-0.000000000000000000000000000001"},
		{"double", record.Float64(-1.5e-4), "-0.00015", "-0.00015"},
		{"float", record.Float32(0.25), "0.25", "0.25"},
		{"bit(64)", record.Uint(math.MaxUint64), "\xff\xff\xff\xff\xff\xff\xff\xff", strings.Repeat("1", 64)},
		{"bit(10)", record.Uint(5), "\x00\x05", "0000000101"},
		{"varchar(32)", text("héé 'q' \\ \t\r\n 🎁"), "héé 'q' \\ \t\r\n 🎁", "héé 'q' \\ \t\r\n 🎁"},
		{"varchar(10)", text(`\.`), `\.`, `\.`},
		{"varchar(11)", text(`\N`), `\N`, `\N`},
		{"varchar(12)", text(""), "", ""},
		{"text", text("a\x00b"), "a\x00b", "!NUL byte"},
		{"binary(4)", record.Bytes([]byte{0, 255, 39, 0}), "\x00\xff'\x00", `\x00ff2700`},
		{"blob", record.Bytes([]byte{1, 0, 92}), "\x01\x00\\", `\x01005c`},
		{"varbinary(9)", record.Bytes(nil), "", `\x`}, // as Protobuf has an empty value
		{"enum('a','b''c')", record.Uint(2), "b'c", "b'c"},
		{"enum('a')", record.Uint(0), "!'c'", ""},
		{"set('x','y','z')", record.Uint(5), "x,z", "x,z"},
		{"date", text("0000-00-00"), "0000-00-00", "!zero.dates=null"},
		{"date", text("2024-02-29"), "2024-02-29", "2024-02-29"},
		{"time(3)", text("-838:59:59.000"), "-838:59:59.000", "!column c"},
		{"time", text("23:59:59"), "23:59:59", "23:59:59"},
		{"datetime(6)", text("2024-02-29 10:11:12.000001"), "2024-02-29 10:11:12.000001", "2024-02-29 10:11:12.000001"},
		{"datetime", text("2024-02-00 00:00:00"), "2024-02-00 00:00:00", "!zero.dates=null"},
		{"timestamp(3)", record.Int(1700000000123000), "2023-11-14 22:13:20.123", "2023-11-14 22:13:20.123+00"},
		{"timestamp", record.Int(0), "0000-00-00 00:00:00", "!zero.dates=null"},
		{"year", record.Int(2024), "2024", "2024"},
		{"json", text(`{"a": 1}`), `{"a": 1}`, `{"a": 1}`},
		{"json", text(`{"a": `), "!", "!column c"},
		{"point", record.Bytes([]byte("\xe6\x10\x00\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\xf0\x3f\x00\x00\x00\x00\x00\x00\x00\x40")), "-", `\x0101000020e6100000000000000000f03f0000000000000040`},
	}
	servers(t, func(t *testing.T, s server) {
		k := s.sink(t, 1)
		s.db.SetMaxOpenConns(1)
		zone := "SET time_zone='+00:00'"
		if s.kind == "postgres" {
			zone = "SET TimeZone='UTC'"
		}
		s.exec(t, zone)
		for i, c := range samples {
			name := fmt.Sprintf("t%d", i)
			table := &record.Table{Database: "d", Name: name, Key: []int{0}, Columns: []record.Column{col("id", "int"), col("c", c.decl)}}
			err := put(t, k, &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(1), c.d}})
			want, query := c.mysql, "SELECT CONCAT(c, '') FROM "+name
			if s.kind == "postgres" {
				want, query = c.postgres, "SELECT c::text FROM "+name
			}
			says, isError := strings.CutPrefix(want, "!")
			switch {
			case isError:
				if connectors.Blamed(err) == nil || !strings.Contains(err.Error(), says) {
					t.Errorf("%s: error %v, want the record to be blamed for %q", c.decl, err, says)
				}
			case err != nil:
				t.Errorf("%s: %v", c.decl, err)
			case want != "-":
				if got := s.value(t, query); got != want {
					t.Errorf("%s: %q, want %q", c.decl, got, want)
				}
			}
		}
	})
}

func simple() *record.Table {
	return &record.Table{Database: "d", Name: "orders", Key: []int{0}, Columns: []record.Column{col("id", "int"), col("v", "varchar(20)")}}
}

func ev(t *record.Table, op record.Op, id int64, v string) *record.ChangeEvent {
	row := record.Row{record.Int(id), text(v)}
	e := &record.ChangeEvent{Table: t, Op: op, After: row}
	if op == record.OpDelete {
		e.Before, e.After = row, nil
	}
	if op == record.OpUpdate {
		e.Before = record.Row{record.Int(id), text("old")}
	}
	return e
}

func contents(t *testing.T, db *sql.DB) string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), "SELECT id, v FROM orders ORDER BY id")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	var out []string
	for rows.Next() {
		var id, v string
		if err := rows.Scan(&id, &v); err != nil {
			t.Fatal(err)
		}
		out = append(out, id+"="+v)
	}
	return strings.Join(out, " ")
}

// I3: the last change of each key wins, whatever a batch holds; a redelivery changes nothing; offsets go with the rows; I1: an older owner is
// fenced.
func TestUpsertsOffsetsAndFencing(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		tab := simple()
		k := s.sink(t, 5)
		if got, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0}); err != nil || len(got) != 0 {
			t.Fatalf("offsets of a fresh target: %v, %v", got, err)
		}
		batch := []*record.ChangeEvent{
			ev(tab, record.OpCreate, 1, "a"), ev(tab, record.OpCreate, 2, "b"), ev(tab, record.OpUpdate, 1, "a2"), ev(tab, record.OpDelete, 2, "b"), ev(tab, record.OpCreate, 3, "c"),
			ev(tab, record.OpDelete, 3, "c"), ev(tab, record.OpCreate, 3, "c2"),
		}
		for range 2 {
			if err := put(t, k, batch...); err != nil {
				t.Fatal(err)
			}
			if got := contents(t, s.db); got != "1=a2 3=c2" {
				t.Errorf("table holds %q", got)
			}
		}
		moved := ev(tab, record.OpUpdate, 9, "m") // a key change in one update: 1 becomes 9
		moved.Before = record.Row{record.Int(1), text("a2")}
		if err := put(t, k, moved); err != nil {
			t.Fatal(err)
		}
		if got := contents(t, s.db); got != "3=c2 9=m" {
			t.Errorf("after a key change the table holds %q", got)
		}

		next := s.sink(t, 6)
		got, err := next.Offsets(t.Context(), []connectors.TopicPartition{tp0})
		if err != nil || got[tp0] != 1 {
			t.Fatalf("offsets of the new owner: %v, %v", got, err)
		}
		if err := put(t, k, ev(tab, record.OpCreate, 100, "zombie")); !errors.Is(err, ErrFenced) {
			t.Errorf("the old owner writes: %v, want ErrFenced", err)
		}
		if got := contents(t, s.db); got != "3=c2 9=m" {
			t.Errorf("the fenced owner left something: %q", got)
		}
		if _, err := k.Offsets(t.Context(), []connectors.TopicPartition{tp0}); !errors.Is(err, ErrFenced) {
			t.Errorf("the old owner takes over again: %v, want ErrFenced", err)
		}
	})
}

// A database that has lost what it had confirmed, as a replica does that was behind when it was promoted, gets that again: the task begins anew at the offset that is there.
func TestDatabaseThatWasBehind(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		tab, k := simple(), s.sink(t, 5)
		at := func(k *task, offset int64) error {
			err := k.Put(t.Context(), []record.Record{{Topic: "t", Offset: offset, Value: ev(tab, record.OpCreate, offset, "v")}})
			if err == nil {
				err = k.Flush(t.Context())
			}
			return err
		}
		for offset := range int64(2) {
			if err := at(k, offset); err != nil {
				t.Fatal(err)
			}
		}
		for _, q := range []string{"UPDATE " + k.v.String(OffsetsTable) + " SET next_offset=1", "DELETE FROM orders WHERE id=1"} {
			if _, err := s.db.ExecContext(t.Context(), q); err != nil {
				t.Fatal(err)
			}
		}
		if err := at(k, 2); !connectors.WantsRestart(err) || connectors.IsRetriable(err) {
			t.Errorf("the next write: %v", err)
		}
		next := s.sink(t, 5)
		if got, err := next.Offsets(t.Context(), []connectors.TopicPartition{tp0}); err != nil || got[tp0] != 1 {
			t.Errorf("the task begins anew at %v, %v", got, err)
		}
	})
}

// A transaction that the server rolls back for another one's sake is tried again, here and now.
func TestDeadlock(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		table := &record.Table{Database: "d", Name: "orders", Key: []int{0}, Columns: []record.Column{col("id", "int"), col("v", "int")}}
		change := func(id, v int64) *record.ChangeEvent {
			return &record.ChangeEvent{Table: table, Op: record.OpCreate, After: record.Row{record.Int(id), record.Int(v)}}
		}
		k := s.sink(t, 1)
		if err := put(t, k, change(1, 0), change(2, 0)); err != nil {
			t.Fatal(err)
		}
		other, err := s.db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = other.Rollback() }()
		// The other is the bigger one, which MySQL and MariaDB keep; PostgreSQL gives up the one that looks first.
		values := make([]string, 500)
		for i := range values {
			values[i] = fmt.Sprintf("(%d,0)", 1000+i)
		}
		first := []string{"INSERT INTO orders VALUES " + strings.Join(values, ","), "UPDATE orders SET v=7 WHERE id=2"}
		waiting := "SELECT COUNT(*) FROM information_schema.innodb_trx WHERE trx_state='LOCK WAIT'"
		if s.kind == "postgres" {
			first = append(first, "SET LOCAL deadlock_timeout='60s'")
			waiting = "SELECT COUNT(*) FROM pg_stat_activity WHERE datname=current_database() AND wait_event_type='Lock'"
		}
		for _, q := range first {
			if _, err := other.ExecContext(t.Context(), q); err != nil {
				t.Fatal(err)
			}
		}
		flushed := make(chan error, 1)
		go func() { flushed <- put(t, k, change(1, 5), change(2, 5)) }()
		testkit.Eventually(t, 10*time.Second, "the sink waits for the other", func() error {
			time.Sleep(200 * time.Millisecond) // MariaDB looks again after a tenth of a second without questions
			if n := s.value(t, waiting); n == "0" {
				return errors.New("no transaction waits")
			}
			return nil
		})
		if _, err := other.ExecContext(t.Context(), "UPDATE orders SET v=7 WHERE id=1"); err != nil {
			t.Fatal(err)
		}
		if err := other.Commit(); err != nil {
			t.Fatal(err)
		}
		if err := <-flushed; err != nil {
			t.Fatal(err)
		}
		if sum := s.value(t, "SELECT SUM(v) FROM orders WHERE id IN (1,2)"); sum != "10" {
			t.Errorf("the rows' sum is %s, want 10", sum)
		}
	})
}

func TestRefusals(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		tab := simple()
		k := s.sink(t, 1)
		if err := put(t, k, ev(tab, record.OpCreate, 1, "a")); err != nil {
			t.Fatal(err)
		}
		wider := simple()
		wider.Columns = append(wider.Columns, col("extra", "int"))
		e := ev(wider, record.OpCreate, 2, "b")
		e.After = append(e.After, record.Int(7))
		for what, c := range map[string]struct {
			bad  *record.ChangeEvent
			says string
		}{
			"a new column":  {e, `"extra"`},
			"no key":        {&record.ChangeEvent{Table: &record.Table{Name: "x", Columns: tab.Columns}, Op: record.OpCreate, After: e.After[:2]}, "insert.mode=insert"},
			"evil type":     {&record.ChangeEvent{Table: &record.Table{Name: "y", Key: []int{0}, Columns: []record.Column{{Name: "id", Type: "int, PRIMARY KEY(id)) -- "}}}, Op: record.OpCreate, After: record.Row{record.Int(1)}}, "cannot create column"},
			"no type":       {&record.ChangeEvent{Table: &record.Table{Name: "y", Key: []int{0}, Columns: []record.Column{{Name: "id"}}}, Op: record.OpCreate, After: record.Row{record.Int(1)}}, "mysqlType"},
			"partial image": {&record.ChangeEvent{Table: tab, Op: record.OpCreate, After: record.Row{record.Int(1), {}}}, `"v"`},
			"truncate":      {&record.ChangeEvent{Table: tab, Op: record.OpTruncate}, "truncate.enabled"},
			"no old row":    {&record.ChangeEvent{Table: tab, Op: record.OpDelete}, "has no key"},
		} {
			err, table := put(t, k, c.bad), slices.Contains([]string{"a new column", "evil type", "no type"}, what)
			if err == nil || ofTable(err) != table || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%s: %v, want %q; of the table: %t", what, err, c.says, table)
			}
		}
	})
}

// The server refuses some rows of a batch: each is blamed by its index, nothing of the batch is kept, and all the others pass without them. A
// change that a refused one of the same key had replaced is written then.
func TestBlame(t *testing.T) {
	servers(t, func(t *testing.T, s server) {
		if _, err := s.db.ExecContext(t.Context(), "CREATE TABLE t (id int PRIMARY KEY, v varchar(5), CHECK (v <> 'evil'));"+
			"INSERT INTO t VALUES (900,'x'),(901,'y')"); err != nil {
			t.Fatal(err)
		}
		table := &record.Table{Database: "d", Name: "t", Columns: []record.Column{col("id", "int"), col("v", "varchar(50)")}, Key: []int{0}}
		row := func(id int64, v string) record.Row { return record.Row{record.Int(id), text(v)} }
		var list []record.Record
		add := func(op record.Op, r record.Row) int {
			e := &record.ChangeEvent{Table: table, Op: op, After: r}
			if op == record.OpDelete {
				e.Before, e.After = r, nil
			}
			list = append(list, record.Record{Topic: "t", Offset: int64(len(list)), Value: e})
			return len(list) - 1
		}
		want := map[int]string{}
		column := func(name string) string {
			if s.kind == "postgres" {
				return "column " + name
			}
			return "'" + name + "'"
		}
		for i := range 700 {
			switch i {
			case 3, 555:
				want[add(record.OpCreate, row(int64(i), "too long a text"))] = column("v")
			case 600:
				want[add(record.OpCreate, row(3_000_000_000, "ok"))] = column("id")
			case 601:
				want[add(record.OpCreate, row(601, "evil"))] = ""
			default:
				add(record.OpCreate, row(int64(i), "ok"))
			}
		}
		want[add(record.OpUpdate, row(10, "much too long"))] = column("v")
		add(record.OpDelete, row(901, "y"))

		k := s.sink(t, 1, BatchSize, "200")
		if err := k.Put(t.Context(), list); err != nil {
			t.Fatal(err)
		}
		blamed := connectors.Blamed(k.Flush(t.Context()))
		if len(blamed) != len(want) {
			t.Fatalf("%d blamed, want %d: %v", len(blamed), len(want), blamed)
		}
		for _, b := range blamed {
			if says, ok := want[b.Index]; !ok || !strings.Contains(b.Err.Error(), says) {
				t.Errorf("record %d is blamed for %v, want %q", b.Index, b.Err, says)
			}
		}
		count := func(where string) (n int) {
			if err := s.db.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM t WHERE "+where).Scan(&n); err != nil {
				t.Fatal(err)
			}
			return n
		}
		if n := count("id<900"); n != 0 {
			t.Errorf("%d rows of the refused batch were kept", n)
		}
		for _, b := range slices.Backward(blamed) {
			list = slices.Delete(list, b.Index, b.Index+1)
		}
		if err := k.Put(t.Context(), list); err != nil {
			t.Fatal(err)
		}
		if err := k.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if n := count("id<900"); n != 696 {
			t.Errorf("%d rows, want the 696 good ones", n)
		}
		if n := count("id=10 AND v='ok' OR id=900"); n != 2 {
			t.Errorf("the earlier change of row 10 and row 900: %d of 2 are there", n)
		}
		if n := count("id=901"); n != 0 {
			t.Error("the good delete was not carried out")
		}
		// What is wrong with the table is no row's fault.
		if _, err := s.db.ExecContext(t.Context(), "ALTER TABLE t DROP COLUMN v"); err != nil {
			t.Fatal(err)
		}
		if err := k.Put(t.Context(), list[:1]); err != nil {
			t.Fatal(err)
		}
		if err := k.Flush(t.Context()); err == nil || connectors.Blamed(err) != nil {
			t.Errorf("a column that is gone: %v", err)
		}
	})
}
