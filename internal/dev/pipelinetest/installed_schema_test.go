package pipelinetest

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// installedEnds returns a source and a target whose users have only the guide's privileges. In
// PostgreSQL, the target's user owns none of the application's tables.
func installedEnds(t *testing.T, from, to string) (source, target *database) {
	server := func(kind string) testkit.Server {
		if kind == "mysql" {
			return testkit.MySQL(t)
		}
		return testkit.MariaDB(t)
	}
	if from == "postgres" {
		source = postgresDatabase(t, "REPLICATION")
	} else {
		source = mysqlSource(t, from, server(from))
	}
	if to != "postgres" {
		target = mysqlDatabase(t, to, server(to))
		execute(t, target.db, "GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, ALTER, DROP, INDEX, TRIGGER, "+
			"CREATE TEMPORARY TABLES ON "+target.name+".* TO "+target.user)
		return source, target
	}
	admin, loader := open(t, "pgx", testkit.PostgreSQL(t).URL), newUserName()
	grant := func(statement string) { // the server refuses two simultaneous changes of this privilege
		testkit.Eventually(t, time.Minute, statement, func() error { _, err := admin.Exec(statement); return err })
	}
	grant("CREATE ROLE " + loader + " LOGIN PASSWORD '" + password + "'; " +
		"GRANT SET ON PARAMETER session_replication_role TO " + loader)
	t.Cleanup(func() {
		grant("REVOKE SET ON PARAMETER session_replication_role FROM " + loader + "; DROP ROLE " + loader)
	})
	target = postgresDatabase(t, "")
	execute(t, admin, "ALTER DATABASE "+target.name+" OWNER TO "+target.user)
	execute(t, target.db, strings.ReplaceAll(`GRANT CREATE ON SCHEMA public TO loader;
ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO loader;
ALTER DEFAULT PRIVILEGES GRANT SELECT, UPDATE ON SEQUENCES TO loader`, "loader", loader))
	target.user = loader
	return source, target
}

var countersInDumps = regexp.MustCompile(` AUTO_INCREMENT=\d+|SETVAL.*`)

// watchSchema returns a function that expects the database's present dump, apart from counters.
func (d *database) watchSchema(t *testing.T) (expectUnchanged func()) {
	dump := func() string { return countersInDumps.ReplaceAllString(strings.Join(d.dumpSchema(t), "\n"), "") }
	before := dump()
	return func() {
		t.Helper()
		if after := dump(); after != before {
			t.Errorf("the schema has changed from:\n%s\nto:\n%s", before, after)
		}
	}
}

// expectRefusal runs a command that must fail with some texts.
func (m move) expectRefusal(args []string, texts ...string) {
	m.t.Helper()
	out, err := m.pipeline(args...).CombinedOutput()
	if err == nil {
		m.t.Errorf("pipeline %s has succeeded: %s", args[0], out)
	}
	expectTexts(m.t, strings.Join(strings.Fields(string(out)), " "), texts...)
}

func TestInstalledSchemaInPostgres(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := installedEnds(t, "mariadb", "postgres")
	execute(t, source.db, `
CREATE TABLE Users (id int AUTO_INCREMENT PRIMARY KEY, login varchar(50), active bool, role enum('a','b'), token uuid,
  data json, seen datetime(3), KEY (seen)) AUTO_INCREMENT=20;
CREATE TABLE posts (id bigint AUTO_INCREMENT PRIMARY KEY, userId int, editor int, twice int AS (editor*2),
  FOREIGN KEY (userId) REFERENCES Users (id) ON DELETE CASCADE) AUTO_INCREMENT=70;
CREATE TABLE words (id int AUTO_INCREMENT PRIMARY KEY, owner int UNIQUE, list text);
CREATE TABLE tags (id int AUTO_INCREMENT PRIMARY KEY) AUTO_INCREMENT=30;
CREATE TABLE alembic_version (version_num varchar(32) PRIMARY KEY); CREATE TABLE plugin (id int PRIMARY KEY);
CREATE SEQUENCE tickets START 500 NOCACHE; DO nextval(tickets);
INSERT INTO Users VALUES (1,'ada',1,'a',uuid(),'{"a":  1}',now(3)), (2,'admin',0,'b',NULL,NULL,NULL);
INSERT INTO posts (userId, editor) VALUES (1,1), (2,1); INSERT INTO alembic_version VALUES ('old');
INSERT INTO words VALUES (1,NULL,'a'), (2,1,'b')`)
	execute(t, target.db, `
CREATE TYPE role AS ENUM ('b','a'); CREATE SEQUENCE numbers; CREATE SEQUENCE tickets; CREATE SEQUENCE tags_seq;
CREATE TABLE "Users" (login varchar(10) NOT NULL UNIQUE, seen timestamptz, data jsonb, token uuid, role role,
  active bool DEFAULT true, id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY);
CREATE TABLE posts (id int PRIMARY KEY DEFAULT nextval('numbers'::text), editor int REFERENCES "Users",
  "userId" int REFERENCES "Users" ON DELETE CASCADE);
CREATE TABLE words (owner int UNIQUE, list text); CREATE TABLE tags (id int PRIMARY KEY);
CREATE TABLE alembic_version (version_num text PRIMARY KEY); INSERT INTO alembic_version VALUES ('new');
INSERT INTO "Users" (login) VALUES ('admin'), ('guest'), ('ada');
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.seen=now(); RETURN NEW; END';
CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON "Users" FOR EACH ROW EXECUTE FUNCTION touch()`)
	expectUnchanged := target.watchSchema(t)

	m := move{startNode(t), source, target}
	m.expectRefusal([]string{"plan", "app", "--from", source.url(), "--to", target.url(), "--for", "application"},
		"installer has written them", "lacks table plugin")
	expectTexts(t, m.create("--replace", "--exclude", "plugin"), "keeps the application's own schema", "other migrations")
	m.wait()
	execute(t, source.db, `ALTER TABLE Users MODIFY login varchar(90); DELETE FROM Users WHERE id=2;
UPDATE Users SET active=0; UPDATE words SET list='c'; UPDATE posts SET editor=9; INSERT INTO plugin VALUES (1)`)
	m.expectRefusal([]string{"cutover", "app", "--prepare"}, "1 rows refer to no row of Users", "data stays behind")
	execute(t, source.db, "UPDATE posts SET editor=1; DELETE FROM plugin; DELETE FROM words WHERE owner=1")
	t.Log(m.run("cutover", "app"))

	expectUnchanged()
	target.expect(t, `INSERT INTO "Users" (login) VALUES ('new') RETURNING id`, "20")
	target.expect(t, "SELECT nextval('numbers') a, nextval('tags_seq') b, nextval('tickets') c", "72 30 501")
	m.expectSame("SELECT owner, list FROM words", "SELECT id FROM posts")
}

// TestInstalledSchemaInMariaDB starts with a generated schema, whose records stay in the target.
func TestInstalledSchemaInMariaDB(t *testing.T) {
	testkit.Integration(t, "database servers")
	source, target := installedEnds(t, "postgres", "mariadb")
	execute(t, source.db, `
CREATE TABLE jobs (id uuid PRIMARY KEY, n serial, done bool, data json, at timestamptz, secret text);
CREATE TABLE links (a int, b int); CREATE TABLE names (name text PRIMARY KEY, n serial UNIQUE);
INSERT INTO jobs VALUES (gen_random_uuid(), DEFAULT, true, '{"a":  1}', now(), 'x'), (gen_random_uuid(), DEFAULT,
  false, NULL, NULL, 'y'); CREATE UNIQUE INDEX ON jobs (n);
INSERT INTO links VALUES (1,1), (1,1), (2,2); INSERT INTO names VALUES ('a')`)
	m := move{startNode(t), source, target}
	ends := []string{"--from", source.url(), "--to", target.url(), "--for", "application"}
	m.run(append([]string{"create", "app"}, ends...)...)
	expectTexts(t, m.run("cutover", "app", "--prepare", "--accept", "*"), "migrations may expect", "expects 32 digits")
	m.run("delete", "app", "--clean")
	if plan := m.run(append([]string{"plan", "app"}, ends...)...); strings.Contains(plan, "application's own") {
		t.Errorf("the generated schema counts as installed: %s", plan)
	}

	execute(t, target.db, `DROP TABLE jobs, links, names; CREATE SEQUENCE numbers;
CREATE TABLE JOBS (ID binary(16) PRIMARY KEY, N int DEFAULT nextval(numbers), DONE bit(1) NOT NULL, DATA json,
  AT datetime(6), SECRET text);
CREATE TABLE links (a int NOT NULL, b int NOT NULL);
CREATE TABLE names (name varchar(20) COLLATE utf8mb4_general_ci PRIMARY KEY, n int AUTO_INCREMENT, KEY (n))`)
	m.create()
	m.wait()
	awaitStatus := func(text string) {
		testkit.Eventually(t, *waitLimit, text, func() error {
			if out, _ := m.pipeline("status", "app", "--json").CombinedOutput(); !strings.Contains(string(out), text) {
				return errors.New(string(out))
			}
			return nil
		})
	}
	execute(t, source.db, `DELETE FROM jobs WHERE n=2; DELETE FROM links WHERE a=2; UPDATE names SET name='A';
ALTER TABLE jobs ADD note text DEFAULT 'n'; INSERT INTO jobs (id, n, done) VALUES (gen_random_uuid(), 0, true)`)
	awaitStatus("run the application's migration in the target")
	execute(t, target.db, "ALTER TABLE JOBS ADD NOTE varchar(5)")
	execute(t, source.db, "INSERT INTO names VALUES ('a')")
	awaitStatus("collation")
	target.expect(t, "SELECT name FROM names", "A")
	execute(t, target.db, "ALTER TABLE names MODIFY name varchar(20) COLLATE utf8mb4_bin")
	expectUnchanged := target.watchSchema(t)
	execute(t, source.db, "SELECT setval('names_n_seq', 40)")
	m.wait()
	t.Log(m.run("cutover", "app"))

	expectUnchanged()
	target.expect(t, "SELECT nextval(numbers)", "3")
	target.expect(t, "INSERT INTO names (name) VALUES ('b') RETURNING n", "41")
	m.expectSame("SELECT a, b FROM links")
}

func TestStatusNamesUnprotectedSchema(t *testing.T) {
	testkit.Integration(t, "database servers")
	source, target := installedEnds(t, "mariadb", "postgres")
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, n int); CREATE TABLE b LIKE a; CREATE TABLE c LIKE a")
	execute(t, target.db, "CREATE TABLE a (id int PRIMARY KEY, n int NOT NULL DEFAULT 1)")
	m := move{startNode(t), source, target}
	m.create()
	m.awaitStatus("app", "schema.installed")
}
