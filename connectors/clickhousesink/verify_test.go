package clickhousesink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/erase"
)

// copyIn opens the kitchen's database as `millrace verify table` does. The server in process gets
// an HTTP front that only passes statements on.
func copyIn(t *testing.T, k kitchen) verify.Place {
	t.Helper()
	config := k.config
	if l, ok := k.serve.(library); ok {
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			q, form, _ := strings.Cut(string(body), " FORMAT ")
			out, err := ask(l.database, q, form)
			if err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
			}
			_, _ = io.WriteString(w, out)
		}))
		t.Cleanup(front.Close)
		config = configOf(testkit.ClickHouse{Name: l.database}, front.Listener.Addr().String())
	}
	at, err := places(config)
	must(t, err)
	db, err := Open(t.Context(), at.Database)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return verify.Place{Server: db.Server, Schema: db.Name, Reader: copyReader{db}}
}

// differences compares a table with its copy in chunks of two rows. It lists the kind and the columns
// of each difference.
func differences(t *testing.T, source, copied verify.Place, table string) string {
	t.Helper()
	source.Table, copied.Table = table, table
	r, err := verify.New(verify.Options{Source: source, Copy: copied, ChunkRows: 2, Settle: time.Millisecond}).
		Run(t.Context())
	must(t, err)
	var out []string
	for _, d := range r.Differences {
		line := d.Kind
		for _, c := range d.Columns {
			line += " " + c.Column
		}
		out = append(out, line)
	}
	slices.Sort(out)
	return fmt.Sprintf("%d rows %q, not compared %q", r.Rows, out, r.NotCompared)
}

// TestVerify compares PostgreSQL's tables with what the sink has written. Old versions and deleted
// rows do not count. A changed, a missing and an extra row are found with each kind of key.
func TestVerify(t *testing.T) {
	pg := testkit.PostgreSQL(t)
	_, name := pg.Database(t)
	db, err := sqlsink.Open(t.Context(), connectors.Database{URL: pg.WithDatabase(name)})
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	source := verify.Place{DB: db.DB, Postgres: true}
	exec := func(t *testing.T, q string, args ...any) {
		t.Helper()
		_, err := db.ExecContext(t.Context(), q, args...)
		must(t, err)
	}
	// Each column has a format for its values, of a number from 1 to 7.
	columns := [][2]string{
		{"bigint", "-%d"},
		{"text", "é\t'\\ %d"},
		{"numeric(12,3)", "%d0.500"},
		{"timestamp(3) with time zone", "2024-02-29 10:11:12.%d00"},
		{"date", "2024-02-0%d"},
		{"uuid", "%d0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"},
		{"character(4)", "a%d  "},
		{"double precision", "0.%d"},
		{"jsonb", `{"a": %d}`},
	}
	tableOf := func(name string, key []int) (*record.Table, string) {
		tab, decls, keys := &record.Table{Database: "public", Name: name, Key: key}, "", ""
		for i, c := range columns {
			column := record.ParsePostgresType(c[0])
			column.Name = fmt.Sprint("c", i)
			tab.Columns, decls = append(tab.Columns, column), decls+column.Name+" "+c[0]+","
			if slices.Contains(key, i) {
				keys += "," + column.Name
			}
		}
		return tab, "CREATE TABLE " + name + " (" + decls + "PRIMARY KEY (" + keys[1:] + "))"
	}
	rowOf := func(n int) (row record.Row, args []any) {
		for _, c := range columns {
			value := fmt.Sprintf(c[1], n)
			row, args = append(row, text(value)), append(args, value)
		}
		return row, args
	}
	kitchens(t, func(t *testing.T, k kitchen) {
		copied, s := copyIn(t, k), k.sink(t, connectors.TaskContext{})
		for i, key := range [][]int{{0}, {1}, {2}, {5}, {3, 4, 6}} {
			tab, create := tableOf(fmt.Sprintf("t%d_%d", k.version, i), key)
			exec(t, create)
			var events []*record.ChangeEvent
			for n := 1; n <= 7; n++ {
				row, args := rowOf(n)
				if n <= 5 { // 6 is extra, and 7 is deleted
					exec(t, "INSERT INTO "+tab.Name+" VALUES ($1,$2,$3,$4,$5,$6,$7,$8,$9)", args...)
				}
				if n != 2 { // which is missing
					events = append(events, event(tab, record.OpCreate, row...))
				}
			}
			want := "changed"
			changed, _ := rowOf(4)
			for at := range columns {
				if other, _ := rowOf(5); !slices.Contains(key, at) {
					changed[at], want = other[at], fmt.Sprint(want, " c", at)
				}
			}
			must(t, put(t, s, 0, int64(10*i), events...))
			must(t, put(t, s, 0, int64(10*i+7), event(tab, record.OpCreate, changed...),
				&record.ChangeEvent{Table: tab, Op: record.OpDelete, Before: events[5].After}))
			want = fmt.Sprintf(`5 rows [%q "extra" "missing"], not compared []`, want)
			if got := differences(t, source, copied, tab.Name); got != want {
				t.Errorf("key %v: %s, want %s", key, got, want)
			}
		}
		// A table of the user: other types, fewer digits of a second, and a key that is not unique.
		own := fmt.Sprint("own", k.version)
		exec(t, "CREATE TABLE "+own+" (id int PRIMARY KEY, at timestamp, day timestamp, e text, f text, n int, a int[])")
		exec(t, "INSERT INTO "+own+" SELECT i, '2024-05-01 10:00:00.9', '2024-05-01 23:00', 'x', 'y', 7, '{1}' "+
			"FROM generate_series(1,2) i")
		k.rows(t, "CREATE TABLE "+own+" (id Int32, at DateTime('Asia/Tokyo'), day Date, e Enum8('x'=1), f FixedString(3), "+
			"n Decimal(9,2), a Array(Int32)) ENGINE = MergeTree ORDER BY (day, id)")
		for _, id := range []string{"1", "2", "2"} {
			k.rows(t, "INSERT INTO "+own+" VALUES ("+id+",1714557600,'2024-05-01','x','y',7,[1])")
		}
		want := `2 rows ["changed rows with this key"], not compared ["a"]`
		if got := differences(t, source, copied, own); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	})
}

// A worker freezes after its permit, and the sink meanwhile writes one of the extra rows again.
func TestLateDeleteLeavesNewerRows(t *testing.T) {
	pg := testkit.PostgreSQL(t)
	_, name := pg.Database(t)
	db, err := sqlsink.Open(t.Context(), connectors.Database{URL: pg.WithDatabase(name)})
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	_, err = db.ExecContext(t.Context(), "CREATE TABLE late (id text PRIMARY KEY)")
	must(t, err)
	id := record.ParsePostgresType("text")
	id.Name = "id"
	tab := &record.Table{Database: "public", Name: "late", Key: []int{0}, Columns: []record.Column{id}}
	insert := func(key string) *record.ChangeEvent { return event(tab, record.OpCreate, text(key)) }
	kitchens(t, func(t *testing.T, k kitchen) {
		copied, s := copyIn(t, k), k.sink(t, connectors.TaskContext{})
		copied.Table = tab.Name
		must(t, put(t, s, 0, 0, insert("extra"), insert("right")))
		must(t, put(t, s, 0, 2, insert("extra")))
		c := verify.New(verify.Options{
			Source: verify.Place{DB: db.DB, Postgres: true, Table: tab.Name}, Copy: copied, Settle: time.Millisecond,
			Permit: func(context.Context) error { return put(t, s, 0, 3, insert("right")) },
		})
		_, err := c.Run(t.Context())
		must(t, err)
		// The repair would then wait for the row that has returned.
		deleted := errors.New("deleted")
		err = c.Repair(t.Context(), func(context.Context, string) error { return nil },
			func(ctx context.Context, d contract.Deletion) error { return cmp.Or(erase.Rows(ctx, d), deleted) }, false)
		if !errors.Is(err, deleted) {
			t.Fatal(err)
		}
		testkit.Eventually(t, time.Minute, "the mutation leaves only the newer row", func() error {
			open := k.rows(t, "SELECT table FROM system.mutations WHERE database=currentDatabase() AND NOT is_done")
			if left := k.rows(t, "SELECT id FROM late"); len(open) > 0 || fmt.Sprint(left) != "[right]" {
				return fmt.Errorf("the table has %v, with %d open mutations", left, len(open))
			}
			return nil
		})
	})
}
