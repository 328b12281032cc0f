package postgrescdc

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A statement between the start of a chunk and its SELECT never makes the chunk lose rows: the chunk has all rows, or
// the table is looked up again.
func TestStatementBeforeChunk(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	set, _ := parseSettings("c", config(srv, name))
	st := &stream{set: set, log: testkit.Logger(t), schema: &schema{set: set}, unpublished: true}
	for statement, outdated := range map[string]bool{
		"ALTER TABLE t ALTER n TYPE int USING n+1":     false,
		"TRUNCATE t; INSERT INTO t VALUES (1,1),(2,2)": false,
		"VACUUM FULL t": false,
		"ALTER TABLE t ALTER n TYPE text USING 'x'":                   true,
		"ALTER TABLE t ADD r float DEFAULT random()":                  true,
		"ALTER TABLE t RENAME TO old; CREATE TABLE t AS TABLE old":    true,
		"ALTER TABLE t RENAME n TO m; ALTER TABLE t ADD COLUMN n int": true,
	} {
		run("DROP TABLE IF EXISTS t, old", "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1,1),(2,2)")
		c, err := st.snapshotConn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		table, err := c.Table(t.Context(), tableID{"public", "t"}, false)
		if err == nil {
			_, err = c.See(t.Context(), st.Emitted())
		}
		if err != nil {
			t.Fatal(err)
		}
		run(statement)
		b := cdc.NewBatch()
		_, err = c.Rows(t.Context(), table.Of, snapshot.Span{}, 0, func() (*cdc.Batch, error) { return b, nil })
		c.Close()
		if errors.Is(err, snapshot.ErrOutdated) != outdated || !outdated && len(b.Records) != 2 {
			t.Errorf("%s: %d rows, error %v", statement, len(b.Records), err)
		}
	}
}

// A table without a key is read with an older snapshot, to which a rewritten partition would look empty.
func TestRewriteBeforeFrozenRead(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	db, name := srv.Database(t)
	run := runner(t, db)
	run("CREATE TABLE t (n int) PARTITION BY LIST (n)", "CREATE TABLE part PARTITION OF t DEFAULT")
	set, _ := parseSettings("c", config(srv, name))
	c, err := set.dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	st := &stream{set: set, schema: &schema{set: set}, unpublished: true}
	table, err := (&snapshotConn{conn: c, s: st}).Table(t.Context(), tableID{"public", "t"}, false)
	if err == nil {
		err = c.exec(t.Context(), beginFrozen+"; SELECT 1")
	}
	if err != nil {
		t.Fatal(err)
	}
	run("TRUNCATE part")
	if err := c.checkFrozen(t.Context(), table.Of); !errors.Is(err, snapshot.ErrOutdated) {
		t.Errorf("the check returns %v", err)
	}
}

// Keys whose operators are outside the search path are read once each, with and without USAGE on their schema.
func TestExtensionKeys(t *testing.T) {
	t.Parallel()
	srv := testkit.PostgreSQL(t)
	for _, grant := range []string{"GRANT USAGE ON SCHEMA ext TO ", "GRANT USAGE ON SCHEMA public TO "} {
		db, name := srv.Database(t)
		run := runner(t, db)
		user := rights(t, run, name)
		run("CREATE SCHEMA ext", "CREATE EXTENSION citext SCHEMA ext", "CREATE EXTENSION ltree SCHEMA ext", grant+user)
		for _, typ := range []string{"citext", "ltree"} {
			run(strings.ReplaceAll(`CREATE TABLE "of_TYP" (k ext.TYP, b bool, big text, PRIMARY KEY (k, b));
				ALTER TABLE "of_TYP" ALTER big SET STORAGE EXTERNAL;
				INSERT INTO "of_TYP" SELECT (chr(65 + i%26 + i%2*32) || i)::ext.TYP, true, repeat('x', 3000)
				FROM generate_series(1, 60) i; ALTER TABLE "of_TYP" OWNER TO `+user, "TYP", typ))
		}
		task := open(t, config(srv, name, keyUser, user, keyPassword, "p", cdc.KeyChunkRows, "7"), nil)
		keys, events := map[string]bool{}, flat(until(t, task, snapshotDone))
		for _, e := range events {
			keys[e.Table+e.Key] = true
		}
		if len(events) != 120 || len(keys) != 120 {
			t.Errorf("%s: %d events with %d keys, want 120", grant, len(events), len(keys))
		}
		run("UPDATE of_ltree SET b=false WHERE k::text='b1'")
		if moved := fmt.Sprint(flat(until(t, task, sees("of_ltree")))); !strings.Contains(moved, "xxx") {
			t.Errorf("%s: the moved row lacks its large value: %s", grant, moved)
		}
		_ = task.Close()
	}
}
