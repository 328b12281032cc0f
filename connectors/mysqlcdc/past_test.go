package mysqlcdc

import (
	"database/sql"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// bare are servers of a test's own whose row events name no columns, which is both databases' default.
func bare(t *testing.T, f func(t *testing.T, srv testkit.Server)) {
	for kind, metadata := range map[string]string{"mysql": "MINIMAL", "mariadb": "NO_LOG"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f(t, testkit.Instance(t, kind, "binlog_row_metadata="+metadata))
		})
	}
}

// witness writes rows and notes what the server itself says of each.
type witness struct {
	t    *testing.T
	c    *sql.Conn
	id   int
	want map[string]string
}

func newWitness(t *testing.T, db *sql.DB) *witness {
	c, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &witness{t: t, c: c, want: map[string]string{}}
}

func (w *witness) run(statements ...string) {
	w.t.Helper()
	for _, s := range statements {
		if _, err := w.c.ExecContext(w.t.Context(), s); err != nil {
			w.t.Fatalf("%s: %v", s, err)
		}
	}
}

// row writes a row with another value in each column, whatever the columns are.
func (w *witness) row(table string) {
	w.t.Helper()
	w.id++
	var names, values []string
	rows, err := w.c.QueryContext(w.t.Context(), "SHOW COLUMNS FROM "+table)
	if err != nil {
		w.t.Fatal(err)
	}
	for rows.Next() {
		var name, typ string
		var rest [4]sql.NullString
		if err := rows.Scan(&name, &typ, &rest[0], &rest[1], &rest[2], &rest[3]); err != nil {
			w.t.Fatal(err)
		}
		value := fmt.Sprintf("'%d'", 10*w.id+len(names))
		switch {
		case name == "id":
			value = fmt.Sprint(w.id)
		case strings.HasPrefix(typ, "enum"):
			value = "2"
		case typ == "point":
			value = "POINT(1,2)"
		}
		names, values = append(names, "`"+name+"`"), append(values, value)
	}
	if err := rows.Close(); err != nil {
		w.t.Fatal(err)
	}
	w.run("INSERT INTO " + table + " (" + strings.Join(names, ",") + ") VALUES (" + strings.Join(values, ",") + ")")
	if rows, err = w.c.QueryContext(w.t.Context(), fmt.Sprintf("SELECT * FROM %s WHERE id=%d", table, w.id)); err != nil {
		w.t.Fatal(err)
	}
	defer rows.Close()
	names, err = rows.Columns()
	if err != nil || !rows.Next() {
		w.t.Fatal("the row is not there", err)
	}
	got := make([]string, len(names))
	into := make([]any, len(names))
	for i := range got {
		into[i] = &got[i]
	}
	if err := rows.Scan(into...); err != nil {
		w.t.Fatal(err)
	}
	for i := range got {
		got[i] = names[i] + "=" + got[i]
	}
	w.want[fmt.Sprint(w.id)] = strings.Join(got, " ")
}

// plainRow shows a row as a client of the server sees it.
func plainRow(t *record.Table, row record.Row) (id, text string) {
	out := make([]string, len(row))
	for i, d := range row {
		c := &t.Columns[i]
		switch {
		case c.Family == record.FamilyEnum:
			out[i] = c.Values[d.Uint()-1]
		case d.Kind == record.KindInt:
			out[i] = fmt.Sprint(d.Int())
		default:
			out[i] = string(d.B)
		}
		if c.Name == "id" {
			id = out[i]
		}
		out[i] = c.Name + "=" + out[i]
	}
	return id, strings.Join(out, " ")
}

// read polls until it has so many of the witness's rows, or the task fails, and compares each.
func (w *witness) read(task *tested, n int) (got int, offset map[string]any, err error) {
	w.t.Helper()
	deadline := testkit.Deadline(30 * time.Second)
	for got < n && time.Now().Before(deadline) {
		b, err := task.Poll(w.t.Context())
		if err != nil {
			return got, offset, err
		}
		for _, r := range b.Records {
			e, ok := r.Value.(*record.ChangeEvent)
			if !ok || e.Op != record.OpCreate {
				continue
			}
			got++
			if id, text := plainRow(e.Table, e.After); text != w.want[id] {
				w.t.Errorf("%s %s: the event has\n%s, and the server had\n%s", e.Table.Name, id, text, w.want[id])
			}
		}
		offset = b.Offset.Position
		b.Release()
	}
	return got, offset, nil
}

// TestOldLogNewTables: rows are read by the columns that their table had when they were written, though it has others
// by now, or is gone. So it is for a task that was stopped meanwhile, for one that
// starts anew at each place, and for one that followed all. A task whose offset comes from a version that stored no
// columns reads a row rightly or refuses it.
func TestOldLogNewTables(t *testing.T) {
	t.Parallel()
	bare(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		w := newWitness(t, db)
		w.run("USE "+name, "CREATE TABLE o (id INT PRIMARY KEY, s ENUM('new','paid'), net INT, tax INT, v VARCHAR(20), w VARCHAR(20))", "CREATE TABLE gone (a INT, id INT PRIMARY KEY, b INT)",
			"CREATE TABLE same (id INT PRIMARY KEY, v INT)")
		cfg := config(srv, name)
		first := open(t, cfg, nil)
		steps := until(t, first, snapshotDone)
		start := steps[len(steps)-1].offset
		_ = first.Close()
		follows := open(t, cfg, start)
		w.row("o")
		for _, sql := range []string{
			"ALTER TABLE o MODIFY s ENUM('draft','new','paid'), MODIFY tax INT AFTER s",
			"ALTER TABLE o CHANGE net gross INT, ALGORITHM=INPLACE, LOCK=NONE",
			"ALTER TABLE o MODIFY v VARCHAR(20) AFTER w",
			"ALTER /* a tool */ TABLE `o` DROP gross, ADD COLUMN net INT FIRST",
			"ALTER TABLE o MODIFY COLUMN net INT AFTER id, ADD p POINT NULL, ADD INDEX (w)",
			"ALTER TABLE o DROP COLUMN p, ADD (x CHAR(5) CHARACTER SET latin2 COLLATE latin2_bin, y CHAR(5))",
			"SET sql_mode='ANSI_QUOTES'", `ALTER TABLE "o" RENAME COLUMN "x" TO "y 2", COMMENT 'it''s'`, "SET sql_mode=''",
			"CREATE /* gh-ost */ TABLE _o_gho LIKE o", "ALTER /* gh-ost */ TABLE _o_gho ADD COLUMN first_ INT FIRST",
			"RENAME /* gh-ost */ TABLE o TO _o_del, _o_gho TO o", "DROP TABLE _o_del",
			"CREATE TABLE o2 (id INT PRIMARY KEY, w VARCHAR(20), v VARCHAR(20))", "RENAME TABLE o TO old, o2 TO o",
			"DROP TABLE o", "CREATE TABLE o (v VARCHAR(20), id INT, w VARCHAR(20), PRIMARY KEY (id))",
			"ALTER TABLE o ADD c CHAR(3) ASCII FIRST, ADD d NATIONAL VARCHAR(5) FIRST, ADD e VARCHAR(5) UNICODE AFTER id",
			"ALTER TABLE o DROP c, ADD f NCHAR VARCHAR(6) FIRST, ADD g NCHAR(4) NOT NULL FIRST",
			"ALTER TABLE o MODIFY v VARCHAR(20) AFTER w",
		} {
			w.run(sql)
			if strings.Contains(sql, " o2 (") || strings.HasPrefix(sql, "DROP TABLE o") || strings.HasPrefix(sql, "SET") {
				continue
			}
			w.row("o")
		}
		w.row("gone")
		w.run("ALTER TABLE gone MODIFY b INT FIRST")
		w.row("gone")
		w.run("DROP TABLE gone")
		w.run("CREATE TABLE IF NOT EXISTS late (id INT PRIMARY KEY, v INT)")
		w.row("late")
		w.run("ALTER TABLE late MODIFY v INT FIRST")
		w.row("late")
		w.run("ALTER TABLE late RENAME COLUMN id TO v, RENAME COLUMN v TO id")
		w.row("late")
		w.row("same")
		rows := len(w.want)

		if n, _, err := w.read(follows, rows); n != rows || err != nil {
			t.Errorf("a task that followed: %d of %d rows, %v", n, rows, err)
		}
		cfg["max.batch.size"] = "1"
		offset, seen := start, 0
		for seen < rows {
			task := open(t, cfg, offset)
			n, next, err := w.read(task, 1)
			_ = task.Close()
			if err != nil || n == 0 {
				t.Fatalf("a task that starts at each place: after %d rows: %v", seen, err)
			}
			seen, offset = seen+n, next
		}
		old := maps.Clone(start)
		delete(old, "tables")
		delete(old, "notes")
		n, _, err := w.read(open(t, cfg, old), rows)
		if _, action := connectors.CodeOf(err); action != connectors.ActionReset ||
			!strings.Contains(err.Error(), "does not know its earlier columns") {
			t.Errorf("an offset without columns: %d rows, %v", n, err)
		}
		last := maps.Clone(offset)
		delete(last, "tables")
		delete(last, "notes")
		task := open(t, cfg, last)
		w.row("same")
		w.run("ALTER TABLE same ADD w INT FIRST")
		w.row("same")
		if n, _, err := w.read(task, 2); n != 2 || err != nil {
			t.Errorf("an offset without columns, after which no table has changed: %d rows, %v", n, err)
		}
	})
}

// TestReadsAnewWithoutColumns: where nobody knows the columns of old rows, snapshot.mode=when_needed makes a new
// snapshot instead of stopping, and goes on behind it.
func TestReadsAnewWithoutColumns(t *testing.T) {
	t.Parallel()
	bare(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE o (id INT PRIMARY KEY, a INT, b INT)", "INSERT INTO o VALUES (1,2,3)")
		cfg := config(srv, name, "snapshot.mode", "when_needed")
		first := open(t, cfg, nil)
		steps := until(t, first, snapshotDone)
		offset := steps[len(steps)-1].offset
		_ = first.Close()
		delete(offset, "tables") // as an older version has stored it
		delete(offset, "notes")
		run("INSERT INTO o VALUES (2,4,6)", "ALTER TABLE o MODIFY b INT AFTER id")
		task := open(t, cfg, offset)
		for err := error(nil); err == nil; {
			var s step
			if s, err = poll(t, task, 30*time.Second); err == nil {
				if len(s.events) > 0 {
					t.Fatalf("events of rows whose columns are not known: %v", s.events)
				}
				offset = s.offset
			} else if !connectors.IsRetriable(err) {
				t.Fatal(err)
			}
		}
		task = open(t, cfg, offset)
		rows := map[string]bool{}
		for _, e := range flat(until(t, task, snapshotDone)) {
			rows[e.Op+" "+e.After] = true
		}
		if want := map[string]bool{"read id=i1 b=i3 a=i2": true, "read id=i2 b=i6 a=i4": true}; !maps.Equal(rows, want) {
			t.Errorf("the new snapshot has %v", rows)
		}
		run("INSERT INTO o (id,a,b) VALUES (3,5,7)")
		got := flat(until(t, task, sees("o")))
		if len(got) != 1 || got[0].After != "id=i3 b=i7 a=i5" {
			t.Errorf("behind it: %v", got)
		}
	})
}
