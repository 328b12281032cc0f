package pipelinetest

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// returnScript has the sections of a file in testdata/return.
type returnScript struct{ schema, relaxation, relaxedWrites, migration, writes string }

func returnScriptOf(t *testing.T, kind string) returnScript {
	text, err := os.ReadFile("testdata/return/" + strings.Replace(kind, "mariadb", "mysql", 1) + ".sql")
	check(t, err)
	s := strings.Split(string(text), "-- next\n")
	return returnScript{s[0], s[1], s[2], s[3], s[4]}
}

// wayBack is the pipeline p, and after its cut-over p-back.
type wayBack struct {
	move
	servers *switchServers
}

func newWayBack(t *testing.T, from, to string) wayBack {
	testkit.Integration(t, "database servers")
	servers := &switchServers{t: t}
	w := wayBack{move{source: servers.source(from), target: servers.target(to)}, servers}
	w.node = startNode(t)
	t.Cleanup(func() { // the slots would keep the databases
		for _, name := range []string{"p", "p-back"} {
			// It may not exist.
			_, _ = api.NewClient(w.REST).DeletePipeline(context.WithoutCancel(t.Context()), name, true,
				api.DiscardWaiting)
		}
	})
	return w
}

// prepare gives the guides' users only the grants that the command names.
func (w wayBack) prepare(keys string) {
	w.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}],
		targets: [{url: "%s", for: application, on_existing: replace}], %s}`,
		w.source.url(), w.target.url(), keys))
	w.node.wait("p")
	if !w.target.isPostgres() {
		w.servers.grant(w.target, "GRANT ALL ON "+w.target.name+".* TO "+w.target.user)
	}
	w.grantAndPrepare("p", w.servers, w.source, w.target)
	for _, o := range w.cutOver("p", "--prepare", "--reverse").Objects {
		if grant := grantAdvice.FindString(o.Reason); strings.Contains(grant, w.source.user) {
			w.servers.grant(w.source, grant)
		}
	}
}

func TestReturnAfterMigration(t *testing.T) {
	for _, kind := range []string{"postgres", "mysql", "mariadb"} {
		for _, order := range []string{"only-new", "old-first"} {
			t.Run(kind+"-"+order, func(t *testing.T) { returnAfterMigration(t, kind, order == "old-first") })
		}
	}
}

func returnAfterMigration(t *testing.T, kind string, oldFirst bool) {
	w, script := newWayBack(t, kind, kind), returnScriptOf(t, kind)
	old, moved := w.source, w.target
	execute(t, old.db, script.schema+"; CREATE TABLE private (id int); INSERT INTO private VALUES (7)")
	w.prepare("exclude: [private]")
	before := old.dumpSchema(t)
	w.ready("p", "--reverse", "--accept", "*private")
	w.ready("p-back", "--prepare")
	if !slices.Equal(before, old.dumpSchema(t)) {
		t.Error("the old schema has changed without a migration")
	}
	execute(t, old.db, "CREATE INDEX mine ON users (email, id); CREATE VIEW my_view AS SELECT id FROM private")
	if oldFirst {
		execute(t, old.db, script.relaxation)
		execute(t, old.db, script.migration)
		execute(t, moved.db, "INSERT INTO users (email, nick) VALUES ('b', 'b'); INSERT INTO tags (v) VALUES ('t')")
	}
	for _, statements := range []string{script.relaxation, script.relaxedWrites, script.migration, script.writes} {
		execute(t, moved.db, statements)
	}
	if w.node.wait("p-back"); !oldFirst {
		old.expect(t, "SELECT count(*) FROM legacy", "0") // only the return drops it
	}

	execute(t, moved.db, "CREATE TABLE private (id int PRIMARY KEY)")
	w.awaitStatus("p-back", "the old database has its own table")
	execute(t, old.db, "DROP VIEW my_view; ALTER TABLE private RENAME TO kept")
	w.ready("p-back", "--prepare")
	w.ready("p-back")
	old.expect(t, "SELECT id FROM kept", "7")
	if execute(t, old.db, "DROP TABLE kept"); old.isPostgres() {
		execute(t, old.db, "DROP INDEX mine")
	} else {
		execute(t, old.db, "DROP INDEX mine ON users")
	}
	w.expectEqualDumps()
	execute(t, old.db, script.writes)
}

func TestApplicationFollowsRelaxedSchema(t *testing.T) {
	for _, kind := range []string{"postgres", "mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			w, script := newWayBack(t, kind, kind), returnScriptOf(t, kind)
			execute(t, w.source.db, script.schema)
			w.prepare(`verify: {every: "off"}`)
			execute(t, w.target.db, "ALTER TABLE users ADD CONSTRAINT mine UNIQUE (id, email), "+
				"ADD CONSTRAINT sane CHECK (email<>'')")
			execute(t, w.source.db, script.relaxation)
			execute(t, w.source.db, script.relaxedWrites)
			w.node.wait("p")
			w.expectSame("SELECT * FROM posts ORDER BY id", "SELECT * FROM users ORDER BY id", "SELECT max(id) FROM hits")
			execute(t, w.target.db, "ALTER TABLE users DROP CONSTRAINT mine; ALTER TABLE users DROP CONSTRAINT sane")
			w.ready("p")
		})
	}
}

func TestUnpreparedApplicationKeepsAddedChecks(t *testing.T) {
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			w := newWayBack(t, kind, kind)
			execute(t, w.source.db, "CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL, CONSTRAINT fits CHECK (n < 10))")
			w.create()
			w.wait()
			execute(t, w.target.db, "ALTER TABLE t ADD CONSTRAINT mine CHECK (n > 0)")
			execute(t, w.source.db, "ALTER TABLE t DROP CONSTRAINT fits; INSERT INTO t VALUES (1, 50)")
			w.wait()
			execute(t, w.target.db, "ALTER TABLE t DROP CONSTRAINT mine")
		})
	}
}

func TestApplicationKeepsAddedObjects(t *testing.T) {
	w := newWayBack(t, "postgres", "postgres")
	execute(t, w.source.db, `CREATE DOMAIN "Size" AS int CONSTRAINT "Small" CHECK (VALUE < 10);
CREATE DOMAIN label AS text NOT NULL; CREATE TABLE u (id int PRIMARY KEY CONSTRAINT positive CHECK (id > 0));
CREATE TABLE t (id int PRIMARY KEY, n "Size", l label) PARTITION BY RANGE (id);
CREATE TABLE t1 PARTITION OF t FOR VALUES FROM (0) TO (10);
CREATE TABLE t2 PARTITION OF t FOR VALUES FROM (10) TO (20)`)
	w.create()
	w.wait()
	execute(t, w.target.db, `ALTER DOMAIN "Size" ADD CONSTRAINT mine CHECK (VALUE > 0); ALTER DOMAIN "Size" SET NOT NULL;
ALTER TABLE t ADD CONSTRAINT positive CHECK (id > 0); CREATE TABLE t9 PARTITION OF t FOR VALUES FROM (90) TO (99)`)
	execute(t, w.source.db, `ALTER DOMAIN "Size" DROP CONSTRAINT "Small"; ALTER DOMAIN label DROP NOT NULL; DROP TABLE t2;
ALTER TABLE t DETACH PARTITION t1; ALTER TABLE t ATTACH PARTITION t1 FOR VALUES FROM (0) TO (30);
INSERT INTO t VALUES (25, 50, NULL)`)
	w.wait()
	w.expectSame("SELECT * FROM t1")
	w.target.expect(t, "SELECT count(*) FROM pg_type WHERE typname='Size' AND typnotnull", "1")
	w.target.expect(t, "SELECT count(*) FROM pg_constraint WHERE conname='mine' OR "+
		"conname='positive' AND conrelid='t9'::regclass", "2")
	notes, _ := w.pipeline("cutover", "app", "--accept", "*").CombinedOutput() // the texts tell the outcome
	expectTexts(t, string(notes), "CREATE TABLE public.t9", "ADD CONSTRAINT positive", "ADD CONSTRAINT mine")
}

func migrateBlog(t *testing.T, d *database, version string) string {
	cmd := d.command(unpack(t, "django")+"/env/bin/python",
		"testdata/return/manage.py", d.kind, "migrate", "blog", version)
	cmd.Env = append(cmd.Env, "PYTHONPATH="+unpack(t, "django")+"/lib")
	return string(output(t, cmd))
}

// TestReturnAfterDjangoMigration follows the steps of the guide, and of a suspended table's status.
func TestReturnAfterDjangoMigration(t *testing.T) {
	for _, way := range []string{
		"postgres-postgres-new", "mysql-mysql-old", "mariadb-postgres-old", "mariadb-postgres-new", "postgres-mysql-old",
	} {
		t.Run(way, func(t *testing.T) {
			words := strings.Split(way, "-")
			w, oneEngine, oldFirst := newWayBack(t, words[0], words[1]), words[0] == words[1], words[2] == "old"
			if migrateBlog(t, w.source, "0001"); !oneEngine {
				migrateBlog(t, w.target, "0001")
			}
			w.prepare("")
			w.ready("p", "--reverse", "--accept", "*")
			if !oneEngine && w.source.isPostgres() { // the migration adds the first foreign key
				w.servers.grant(w.source, "GRANT SET ON PARAMETER session_replication_role TO "+w.source.user)
			}
			if oldFirst {
				migrateBlog(t, w.source, "0002")
			}
			migrateBlog(t, w.target, "0002")
			execute(t, w.target.db, "INSERT INTO blog_post (name, likes) VALUES ('a longer name', 7);"+
				"INSERT INTO blog_vote (post_id) VALUES (2)")
			if !oneEngine && !oldFirst {
				w.awaitStatus("p-back", "first delete the new versions")
				awaitRows(t, w.source, "SELECT max(name) FROM django_migrations", "0002")
				execute(t, w.source.db, "DELETE FROM django_migrations WHERE name='0002'")
				migrateBlog(t, w.source, "0002")
			}
			if oneEngine {
				w.ready("p-back")
				w.expectEqualDumps()
			} else {
				w.reloadNamedTables()
				w.run("verify", "p-back", "--repair")
				w.ready("p-back", "--accept", "collation:*")
			}
			expectTexts(t, migrateBlog(t, w.source, "0002"), "No migrations to apply")
			execute(t, w.source.db, "INSERT INTO blog_vote (post_id) VALUES (1)")
			w.source.expect(t, "SELECT likes FROM blog_vote JOIN blog_post p ON p.id=post_id ORDER BY 1", "4 7")
		})
	}
}

func (w wayBack) reloadNamedTables() {
	if w.pipeline("wait", "p-back", "--timeout", "1m").Run() == nil {
		return
	}
	status, _ := w.pipeline("status", "p-back").Output() // it fails for a degraded pipeline
	w.t.Logf("%s", status)
	for _, m := range regexp.MustCompile(`table\s+reload\s+p-back\s+(\S+)`).FindAllSubmatch(status, -1) {
		w.run("table", "reload", "p-back", string(m[1]))
	}
	w.node.wait("p-back")
}
