package postgrescdc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestAddedColumn: rows that were there get a new column's default without a change of their own, so the next row's
// event tells of it, also when the default is another one by then.
func TestAddedColumn(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id INT PRIMARY KEY, v TEXT DEFAULT 'x')")
	task := open(t, config(srv, name, "snapshot.mode", "no_data"), nil)
	run(`ALTER TABLE a ADD active boolean NOT NULL DEFAULT true, ADD note text DEFAULT 'it''s {,}', ADD list int[] DEFAULT '{1,2}', ADD none int`,
		"ALTER TABLE a ALTER note SET DEFAULT 'later'", "INSERT INTO a (id) VALUES (1)")
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	for {
		b, err := task.Poll(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if len(b.Records) == 0 {
			b.Release()
			continue
		}
		got := map[string]string{}
		for _, c := range b.Records[0].Value.(*record.ChangeEvent).Table.Columns {
			if c.Added {
				got[c.Name] = show(&record.Table{Columns: []record.Column{c}}, record.Row{*c.Filled})
			}
		}
		want := map[string]string{"active": "active=u1", "note": `note="it's {,}"`, "list": `list="{1,2}"`}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
		b.Release()
		return
	}
}

// A new column with a value of its own in each row: no event has these values, so the table is read again.
func TestReadsComputedColumns(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE a (id int PRIMARY KEY)", "INSERT INTO a VALUES (1)")
	task := open(t, config(srv, name), nil)
	until(t, task, snapshotDone)
	await := func(op, value string) {
		t.Helper()
		until(t, task, func(s step) bool {
			return slices.ContainsFunc(s.events, func(e event) bool {
				return e.Op == op && strings.HasPrefix(e.After, "id=i1") && strings.Contains(e.After, value)
			})
		})
	}
	run("UPDATE a SET id=id")
	await("update", "")
	for i, c := range []struct{ definition, value string }{
		{"n int GENERATED ALWAYS AS IDENTITY (START 7)", "n=i7"},
		{"r int DEFAULT 8 + floor(random())", "r=i8"},
	} {
		run("ALTER TABLE a ADD "+c.definition, fmt.Sprintf("INSERT INTO a (id) VALUES (%d)", 2+i))
		await("read", c.value)
	}
}

// A column that is added in the middle of a table's snapshot comes with its default: copies need it for the rows of
// earlier chunks, which no event will change.
func TestColumnAddedInSnapshot(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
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
}
