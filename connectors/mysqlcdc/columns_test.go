package mysqlcdc

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestReadsRenamedColumns: the log has no change of the rows whose columns get other names, so the table is read again.
func TestReadsRenamedColumns(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE o (id INT PRIMARY KEY, a INT)", "INSERT INTO o VALUES (1,5)")
		task := open(t, config(srv, name, "database.include.list", "", "table.include.list", name+"\\.o"), nil)
		until(t, task, snapshotDone)
		for _, c := range []struct{ change, want string }{
			{"ALTER TABLE o RENAME COLUMN a TO b, ADD COLUMN a INT DEFAULT 7", "read id=i1 b=i5 a=i7"},
			{"ALTER TABLE o CHANGE B c INT", "read id=i1 c=i5 a=i7"}, // names of columns have no case
			{"CREATE TABLE _o_gho LIKE o;ALTER TABLE _o_gho RENAME COLUMN c TO d;INSERT INTO _o_gho SELECT * FROM o;" +
				"RENAME TABLE o TO _o_del, _o_gho TO o", "read id=i1 d=i5 a=i7"},
		} {
			run(strings.Split(c.change, ";")...)
			until(t, task, func(s step) bool {
				return slices.ContainsFunc(s.events, func(e event) bool { return e.Op+" "+e.After == c.want })
			})
		}
	})
}

// Columns whose values the server computes for existing rows: no event has these values, so the table is read again.
func TestReadsComputedColumns(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE o (id INT PRIMARY KEY)", "INSERT INTO o VALUES (1)")
		task := open(t, config(srv, name, "database.include.list", "", "table.include.list", name+"\\.o"), nil)
		until(t, task, snapshotDone)
		for _, c := range []struct{ change, want string }{
			{"ALTER TABLE o ADD g INT AS (id+1) VIRTUAL", " g=i2"},
			{"ALTER TABLE o MODIFY g INT AS (id+2) VIRTUAL", " g=i3"},
			{"ALTER TABLE o ADD e INT DEFAULT (id*2+2)", " e=i4"},
			{"ALTER TABLE o ADD at DATETIME DEFAULT CURRENT_TIMESTAMP", ` at="2`},
			{"CREATE TABLE _o_gho LIKE o;ALTER TABLE _o_gho ADD h INT AS (id+4) STORED;INSERT INTO _o_gho (id) VALUES (1);" +
				"RENAME TABLE o TO _o_del, _o_gho TO o", " h=i5"},
		} {
			run(strings.Split(c.change, ";")...)
			until(t, task, func(s step) bool {
				return slices.ContainsFunc(s.events, func(e event) bool {
					return e.Op == "read" && strings.Contains(e.After, c.want)
				})
			})
		}
	})
}

// A table is read again only if copies cannot know a column's values.
func TestUnfilled(t *testing.T) {
	for _, c := range []struct {
		clauses        string
		known, unknown bool // is it read again if its definition is known, and if it is not?
	}{
		{"ADD a INT, ADD b TEXT DEFAULT NULL, MODIFY c INT NOT NULL, CHANGE d D BIGINT, ALTER e SET DEFAULT 1", false, false},
		{"ADD a INT DEFAULT -5", false, true},
		{"ADD a INT NOT NULL", false, true},
		{"RENAME COLUMN a TO b", false, true},
		{"CHANGE a b INT", false, true},
		{"ADD a SERIAL", true, true},
		{"ADD a JSON NOT NULL", true, true},
		{"ADD a CHAR(36) DEFAULT (UUID())", true, true},
	} {
		nodes, err := parseText("ALTER TABLE o " + c.clauses)
		if err != nil {
			t.Fatal(err)
		}
		specs, h := nodes[0].(*ast.AlterTableStmt).Specs, &history{}
		known, unknown := h.unfilled(specs, true), h.unfilled(specs, false)
		if len(known) > 0 != c.known || len(unknown) > 0 != c.unknown {
			t.Errorf("%s: %q of a known table, %q of an unknown one", c.clauses, known, unknown)
		}
	}
}

// TestAddedColumns: the first row behind a new column tells what the rows have that were there before it. That is the
// default of the moment, whatever statements make of it later, and whoever has added it.
func TestAddedColumns(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE o (id INT PRIMARY KEY)", "INSERT INTO o VALUES (1)")
		cfg := config(srv, name, "database.include.list", "", "table.include.list", name+"\\.o")
		task := open(t, cfg, nil)
		steps := until(t, task, snapshotDone)
		run("ALTER TABLE o ADD a INT NOT NULL DEFAULT 5, ADD b INT NOT NULL, ADD c VARCHAR(9) DEFAULT 'x', ADD d INT",
			"ALTER TABLE o ALTER a DROP DEFAULT, ALTER b SET DEFAULT 6, ALTER d SET DEFAULT 7",
			"ALTER TABLE o MODIFY c VARCHAR(20) DEFAULT 'y'",
			"CREATE TABLE _o_new LIKE o", "ALTER TABLE _o_new ADD e INT NOT NULL DEFAULT 8", perconaTrigger(name),
			"INSERT INTO _o_new (id,a,b,c,d) SELECT * FROM o", "RENAME TABLE o TO _o_old, _o_new TO o",
			"INSERT INTO o (id,a) VALUES (2,2)")
		var was string
		if err := db.QueryRowContext(t.Context(), "SELECT CONCAT_WS(' ',a,b,c,COALESCE(d,'-'),e) FROM o WHERE id=1").Scan(&was); err != nil {
			t.Fatal(err)
		}
		for _, from := range []map[string]any{nil, steps[len(steps)-1].offset} { // the second task begins where the first did
			if from != nil {
				task = open(t, cfg, from)
			}
			if got := filledIn(t, task); got != was {
				t.Errorf("old rows have %q by the events, and %q by the server", got, was)
			}
		}
	})
}

// filledIn waits for a new row, and returns what old rows have in its columns by their definition.
func filledIn(t *testing.T, task *tested) string {
	t.Helper()
	for deadline := testkit.Deadline(30 * time.Second); time.Now().Before(deadline); {
		b, err := task.Poll(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range b.Records {
			e, ok := r.Value.(*record.ChangeEvent)
			if !ok || e.Op != record.OpCreate {
				continue
			}
			var out []string
			for i := range e.Table.Columns[1:] {
				c := &e.Table.Columns[1+i]
				text, ok := c.FilledWith()
				if c.Filled != nil {
					text, ok = string(c.Filled.B), true
				}
				if !ok {
					text = "-"
				}
				out = append(out, text)
			}
			return strings.Join(out, " ")
		}
		b.Release()
	}
	t.Fatal("no row comes")
	return ""
}

// TestReadsRenamedTables: a table that gets another name has another topic, to which its rows come, too. Those that an
// online schema change sets aside are not read.
func TestReadsRenamedTables(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE a (id INT PRIMARY KEY, v VARCHAR(20))", "CREATE TABLE g LIKE a", "CREATE TABLE _g_gho LIKE a",
			"INSERT INTO a VALUES (1,'one'),(2,'two')", "INSERT INTO g VALUES (1,'g')", "INSERT INTO _g_gho SELECT * FROM g")
		task := open(t, config(srv, name), nil)
		until(t, task, snapshotDone)
		run("RENAME TABLE g TO _g_del, _g_gho TO g", "RENAME TABLE a TO b", "INSERT INTO b VALUES (3,'three')")
		state := map[string]string{}
		for _, e := range flat(until(t, task, func(s step) bool {
			replay(state, "b", s.events)
			return len(state) == 3
		})) {
			if strings.Contains(e.Table, "g") {
				t.Errorf("the connector has read %s", e.Table)
			}
		}
		if want := truth(t, db, "b"); !maps.Equal(want, state) {
			t.Errorf("b has %v, want %v", state, want)
		}
	})
}

// A column that is added in the middle of a table's snapshot comes with its default: copies need it for the rows of
// earlier chunks, which no event will change.
func TestColumnAddedInSnapshot(t *testing.T) {
	each(t, func(t *testing.T, srv testkit.Server) {
		db, name := testkit.Database(t, srv)
		run := session(t, db)
		run("CREATE TABLE a (id INT PRIMARY KEY)", "INSERT INTO a VALUES (1),(2),(3),(4),(5),(6)")
		cfg := config(srv, name, "incremental.snapshot.chunk.size", "2")
		task := open(t, cfg, nil)
		steps := until(t, task, sees("a"))
		_ = task.Close()
		run("ALTER TABLE a ADD v INT DEFAULT 5")
		task = open(t, cfg, steps[len(steps)-1].offset)
		ctx, cancel := testkit.Context(t, time.Minute)
		defer cancel()
		for {
			b, err := task.Poll(ctx)
			if err != nil {
				t.Fatal(err)
			}
			if len(b.Records) > 0 {
				e := b.Records[0].Value.(*record.ChangeEvent)
				if v := e.Table.Columns[1]; e.Op != record.OpRead || !v.Added || v.Default != "5" {
					t.Errorf("%v of a row with the column %+v", e.Op, v)
				}
				return
			}
			b.Release()
		}
	})
}
