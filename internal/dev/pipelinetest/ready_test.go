package pipelinetest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// expectUnready runs a cut-over that must list a number of objects, and returns its output.
func (m move) expectUnready(objects int, texts ...string) string {
	m.t.Helper()
	out, _ := m.pipeline("cutover", "app").CombinedOutput()
	text := strings.Join(strings.Fields(string(out)), " ")
	expectTexts(m.t, text, append(texts, fmt.Sprintf("not ready: %d objects", objects))...)
	return text
}

var cutoverAdviceSQL = regexp.MustCompile(`(ALTER DATABASE|ALTER ROLE|REVOKE) [^;]*;`)

// PostgreSQL respells each @ after it has read its own print.
var respelledSchema = strings.ReplaceAll(`CREATE DOMAIN grade AS varchar(5) CHECK (VALUE @);
CREATE TABLE subscription_renewal_reminders (id int PRIMARY KEY, preferred_delivery_channel_id int NOT NULL,
  s varchar(5) CHECK (s @), g grade, known boolean GENERATED ALWAYS AS (s @) STORED,
  tags text[] NOT NULL DEFAULT ARRAY['a'::varchar]::varchar[]::text[], CHECK (id BETWEEN 1 AND 9 AND id<>5));
CREATE INDEX known ON subscription_renewal_reminders (id DESC, (s @)) WHERE s @;
CREATE POLICY known ON subscription_renewal_reminders USING (s @);
CREATE VIEW due AS SELECT id FROM subscription_renewal_reminders WHERE s @ WITH CHECK OPTION;
CREATE RULE keep AS ON DELETE TO due DO INSTEAD UPDATE subscription_renewal_reminders SET g='a' WHERE s @;
CREATE FUNCTION n(low int) RETURNS bigint
  RETURN (SELECT count(*) FROM subscription_renewal_reminders WHERE id>low AND s @);
CREATE TRIGGER known AFTER UPDATE ON subscription_renewal_reminders FOR EACH ROW WHEN (new.s @)
  EXECUTE FUNCTION suppress_redundant_updates_trigger();`, "@", "IN ('a', 'b')")

const (
	formulaTable = `CREATE TABLE lines (id int PRIMARY KEY, a int, b int, c int DEFAULT 7, at timestamptz);
INSERT INTO lines VALUES (1, 10, 2, 3, '2026-01-01 23:30+00');`
	// formulaObjects has a formula in place of each @.
	formulaObjects = `CREATE OR REPLACE VIEW totals AS SELECT @ AS total FROM lines;
CREATE OR REPLACE FUNCTION total(a int, b int, c int) RETURNS int RETURN @;
ALTER TABLE lines DROP CONSTRAINT IF EXISTS positive, ADD CONSTRAINT positive CHECK (@>0);
DROP INDEX IF EXISTS once; CREATE UNIQUE INDEX once ON lines (a) WHERE @>0;
DROP POLICY IF EXISTS seen ON lines; CREATE POLICY seen ON lines USING (@>0);`
)

func withFormula(script, formula string) string { return strings.ReplaceAll(script, "@", formula) }

func TestReadyMeansEqualAnswers(t *testing.T) {
	testkit.Integration(t, "database servers")
	testkit.Program(t, "pg_dump")
	t.Parallel()
	t.Run("same version", func(t *testing.T) {
		t.Parallel()
		moveWithLateChanges(t, testkit.PostgreSQL(t), nil)
	})
	t.Run("to 18", func(t *testing.T) {
		t.Parallel()
		server, programs := testkit.PostgresInstance(t, "testkit.version=18"), ""
		check(t, open(t, "pgx", server.URL).QueryRow("SELECT setting FROM pg_config WHERE name='BINDIR'").Scan(&programs))
		moveWithLateChanges(t, server, []string{"PATH=" + programs + ":" + os.Getenv("PATH")})
	})
}

func moveWithLateChanges(t *testing.T, server testkit.Postgres, env []string) {
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabaseOn(t, server, "")
	execute(t, source.db, respelledSchema+formulaTable+withFormula(formulaObjects, "a-b*c")+`CREATE SCHEMA app;
CREATE MATERIALIZED VIEW days AS SELECT at::date::text AS day FROM lines`)
	execute(t, open(t, "pgx", testkit.PostgreSQL(t).URL), fmt.Sprintf("ALTER DATABASE %s SET timezone='Asia/Tokyo'; "+
		"ALTER DATABASE %[1]s SET search_path=app, public", source.name))
	execute(t, open(t, "pgx", server.URL), "ALTER DATABASE "+target.name+" OWNER TO "+target.user)
	m := move{startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Env: env}), source, target}
	m.create()
	m.wait()
	const storage = "SELECT pg_relation_filenode('subscription_renewal_reminders')"
	before := target.answer(t, storage)
	m.run("cutover", "app", "--prepare")

	execute(t, source.db, "SET search_path=public;"+withFormula(formulaObjects, "(a-b)*c"))
	m.expectUnready(1, "public.days target its rows differ") // the source has filled it in another time zone
	execute(t, source.db, "SET LOCAL timezone='Asia/Tokyo'; REFRESH MATERIALIZED VIEW days")
	expectTexts(t, m.run("cutover", "app"), "The target is ready")
	target.expect(t, storage, before)
	source.db, target.db = open(t, "pgx", source.url()), open(t, "pgx", target.url())
	m.expectSame("TABLE totals", "TABLE days", "SELECT total(a, b, c), at::text FROM lines", "SELECT current_schema()",
		"SELECT pg_get_indexdef('once'::regclass)", "SELECT qual FROM pg_policies WHERE policyname='seen'",
		"SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname='positive'")
	out, _ := m.pipeline("plan", "other", "--from", source.url(), "--to", target.url()).CombinedOutput()
	expectTexts(t, string(out), "cut-over") // the records of owners are found under the new search path
}

// The copies are in another schema, and the user creates the other objects.
func TestReadyWithTranslatedSchema(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	guest := postgresDatabase(t, "").user
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	const sums = "CREATE MATERIALIZED VIEW sums AS SELECT sum(a) FROM lines;"
	execute(t, source.db, formulaTable+withFormula(formulaObjects, "a-b*c")+sums+`CREATE TYPE mood AS ENUM ('calm');
CREATE TABLE notes (id serial PRIMARY KEY, line int, m mood DEFAULT 'calm' CHECK (m='calm'),
  s varchar DEFAULT 'a' CHECK (s IN ('a', 'b'))); GRANT SELECT (id) ON lines TO `+guest)
	inSchema := *target
	inSchema.name += "?schema=shop"
	m, _ := startMove(t, source, &inSchema)
	m.wait()
	execute(t, target.db, "SET LOCAL search_path=shop;"+withFormula(formulaObjects, "a-b*c")+sums)
	execute(t, source.db, "UPDATE lines SET a=11; REFRESH MATERIALIZED VIEW sums")
	m.run("cutover", "app", "--prepare")

	admin := open(t, "pgx", testkit.PostgreSQL(t).WithDatabase(target.name))
	execute(t, source.db, withFormula(formulaObjects, "(a-b)*c")+"ALTER TABLE lines ALTER c DROP DEFAULT;"+
		"ALTER TABLE notes ADD FOREIGN KEY (line) REFERENCES lines")
	execute(t, admin, fmt.Sprintf("ALTER ROLE %s IN DATABASE %s SET datestyle=German; GRANT %s TO %[1]s; "+
		"GRANT SELECT (id, a) ON shop.lines TO %[1]s; GRANT SELECT ON shop.notes TO PUBLIC", guest, source.name, target.user))
	out := m.expectUnready(8, "public.totals", "public.total ", "lines.positive", "lines.once", "lines.seen",
		guest+".datestyle", "REVOKE SELECT (a)", "REVOKE "+target.user)
	execute(t, admin, strings.Join(cutoverAdviceSQL.FindAllString(out, -1), ""))
	execute(t, target.db, "SET LOCAL search_path=shop;"+withFormula(formulaObjects, "(a-b)*c"))
	expectTexts(t, m.run("cutover", "app"), "The target is ready")
	target.expect(t, "TABLE shop.sums", "11")
	target.expect(t, "INSERT INTO shop.lines (id) VALUES (2) RETURNING c IS NULL", "true")
}

func TestReadyFromMariaDBToMySQL(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := mysqlSource(t, "mariadb", testkit.MariaDB(t)), newTarget(t, "mysql", nil).sql
	const objects = `CREATE OR REPLACE VIEW totals AS SELECT @ AS total, 'a  B' AS label FROM items WHERE s<>'x';
DROP FUNCTION IF EXISTS total; CREATE FUNCTION total(a int, b int, c int) RETURNS int DETERMINISTIC RETURN @;
ALTER TABLE items ADD CONSTRAINT positive CHECK (@>0 AND s<>'x');`
	const correction = "ALTER TABLE items DROP CONSTRAINT positive, DROP FOREIGN KEY up;" + objects
	guest := newUserName()
	execute(t, source.db, `ALTER DATABASE COLLATE utf8mb4_unicode_ci;
CREATE TABLE items (id int PRIMARY KEY, a int, b int, c int DEFAULT 7, s varchar(9) NOT NULL DEFAULT 'x y' UNIQUE,
  doc json, at timestamp DEFAULT now(), CONSTRAINT up FOREIGN KEY (b) REFERENCES items (id) ON DELETE CASCADE);
INSERT INTO items (id, a, b, c, s) VALUES (2, 10, 2, 3, 'Ann');`+withFormula(objects, "a-b*c"))
	for _, d := range []*database{source, target} {
		execute(t, d.db, "GRANT SELECT, SHOW VIEW, TRIGGER, EXECUTE, EVENT ON *.* TO "+d.user+"; CREATE USER "+guest+
			" ACCOUNT LOCK")
		t.Cleanup(func() { execute(t, d.db, "DROP USER "+guest) })
	}
	m, _ := startMove(t, source, target)
	m.wait()
	execute(t, target.db, withFormula(objects, "a-b*c"))
	m.run("cutover", "app", "--prepare")

	execute(t, source.db, withFormula(correction, "(a-b)*c")+"ALTER TABLE items ALTER c SET DEFAULT NULL, "+
		"ADD CONSTRAINT up FOREIGN KEY (b) REFERENCES items (id); GRANT SELECT (id) ON items TO "+guest)
	execute(t, target.db, "GRANT SELECT (id, a) ON items TO "+guest)
	out := m.expectUnready(5, ".totals", ".total ", "items.positive", "items.up", "REVOKE SELECT (`a`)")
	execute(t, target.db, withFormula(correction, "(a-b)*c")+cutoverAdviceSQL.FindString(out))
	expectTexts(t, m.run("cutover", "app"), "The target is ready")
	for _, d := range []*database{source, target} {
		execute(t, d.db, "ALTER TABLE items MODIFY s varchar(99); CREATE TABLE next (s text); "+
			"INSERT INTO items (id) VALUES (3)")
	}
	m.expectSame("SELECT id, c, s='ann' AS found FROM items ORDER BY id", "SELECT collation(max(s)) FROM next")
}

func TestCopyKeepsCollations(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	servers := map[string]func(testing.TB) testkit.Server{"mariadb": testkit.MariaDB, "mysql": testkit.MySQL}
	for _, way := range [][2]string{{"mariadb", "mariadb"}, {"mysql", "mariadb"}, {"mariadb", "mysql"}} {
		t.Run(way[0]+"-"+way[1], func(t *testing.T) {
			t.Parallel()
			source, target := mysqlSource(t, way[0], servers[way[0]](t)), newTarget(t, way[1], nil).sql
			const older = "CREATE TABLE older (id int PRIMARY KEY, city text)"
			execute(t, source.db, older+` CHARSET utf8mb4; CREATE TABLE codes (code varchar(9) PRIMARY KEY) CHARSET utf8mb4;
CREATE TABLE people (id int PRIMARY KEY, city varchar(20), kind enum('a','b'), name text CHARSET latin1,
  code varchar(9), token varchar(9) COLLATE utf8mb4_bin) CHARSET utf8mb4; INSERT INTO codes VALUES ('x');
INSERT INTO people VALUES (1, 'Paris', 'a', 'Ann', 'x', 'x'), (2, 'PARÍS', 'b', 'ANN', 'y', 'X');
INSERT INTO older SELECT id, city FROM people`)
			execute(t, target.db, older+" COLLATE utf8mb4_bin")
			m := move{startNode(t), source, target}
			plan := m.run("create", "app", "--from", source.url(), "--to", target.url())
			expectTexts(t, plan, "for latin1_swedish_ci", "older.city")
			m.wait()
			if way[0] == "mysql" { // MariaDB 10 lacks the source's default collation
				expectTexts(t, plan, "codes.code (utf8mb4_")
			} else {
				m.expectSame("SELECT count(*) FROM codes WHERE code='X'")
			}
			const report = "SELECT sum(city='paris'), count(DISTINCT city), sum(kind='A'), count(DISTINCT name), " +
				"count(DISTINCT token) FROM people"
			m.expectSame(report, "SELECT id FROM people p JOIN codes c ON c.code=p.code AND c.code=token")

			m.awaitStatus("app", "lacks the source's collation in city")
			execute(t, target.db, regexp.MustCompile("ALTER TABLE [^;]*").FindString(m.run("status", "app")))
			m.run("table", "reload", "app", "older")
			execute(t, source.db, `ALTER TABLE people ADD land varchar(9) DEFAULT 'France', MODIFY city text,
  MODIFY token varchar(9), MODIFY name text COLLATE utf8mb4_bin, DROP PRIMARY KEY, ADD PRIMARY KEY (code)`)
			m.wait()
			execute(t, source.db, `ALTER TABLE people MODIFY code varchar(9) COLLATE utf8mb4_bin;
INSERT INTO people (id, name, code) VALUES (3, '😀', 'X')`)
			m.wait()
			m.expectSame(report, "SELECT count(*) FROM people WHERE land='FRANCE'", "SELECT count(DISTINCT city) FROM older")
			testkit.Eventually(t, *waitLimit, "the warning to end", func() error {
				if status := m.run("status", "app"); strings.Contains(status, "collation") {
					return fmt.Errorf("the status is %s", status)
				}
				return nil
			})
		})
	}
}

func TestPostgresCopyKeepsCollations(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	execute(t, source.db, `CREATE EXTENSION citext; CREATE DOMAIN address AS citext;
CREATE COLLATION loose (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE users (email address PRIMARY KEY, nick citext, city varchar(9) COLLATE "de-x-icu");
CREATE TABLE codes (code varchar(9) COLLATE loose PRIMARY KEY, n int);
CREATE TABLE older (id int PRIMARY KEY, a citext, b citext);
INSERT INTO users VALUES ('Ann@example.com', 'Ann', 'Zürich'), ('bob', 'ANN', 'Ängel'), ('c', 'c', 'bonn');
INSERT INTO codes VALUES ('Ab', 1), ('cd', 2); INSERT INTO older VALUES (1, 'X', 'X')`)
	execute(t, target.db, `CREATE TABLE older (id int PRIMARY KEY, a text, b text COLLATE "C");
CREATE VIEW report AS SELECT a FROM older`)
	m := move{startNode(t), source, target}
	expectTexts(t, m.run("plan", "app", "--from", source.url(), "--to", target.url(), "--columns"), "nick citext citext")
	m.run("create", "app", "--from", source.url(), "--to", target.url())
	defer m.run("delete", "app", "--discard-waiting") // the slot would keep the database
	answers := []string{
		"SELECT email::text FROM users WHERE email = 'ann@EXAMPLE.com'", "SELECT count(DISTINCT nick) FROM users",
		"SELECT city FROM users ORDER BY city", "SELECT code FROM codes WHERE code = 'aB' ORDER BY n",
		"SELECT count(*) FROM older WHERE a = 'x'",
	}
	m.wait()
	m.expectSame(answers...)
	target.expect(t, "SELECT count(*) FROM older WHERE b = 'x'", "0") // the user's choice

	execute(t, source.db, `UPDATE users SET email = upper(email); UPDATE codes SET code = 'AB' WHERE n = 1;
ALTER TABLE users ADD land citext DEFAULT 'France'; ALTER TABLE codes ALTER code TYPE varchar(20) COLLATE loose;
INSERT INTO codes VALUES ('e', 3); INSERT INTO users VALUES ('d')`)
	m.wait()
	m.expectSame(append(answers, "SELECT count(*) FROM users WHERE land = 'FRANCE'")...)

	execute(t, target.db, "UPDATE codes SET code = 'ab' WHERE n = 1")
	m.run("table", "reload", "app", "codes")
	m.wait()
	m.expectSame(answers...)

	execute(t, source.db, `ALTER TABLE codes ALTER code TYPE varchar(20) COLLATE "default";
ALTER TABLE users ALTER email TYPE text;
INSERT INTO codes VALUES ('aB', 4); INSERT INTO users VALUES ('ann@EXAMPLE.com')`)
	m.wait()
	m.expectSame(append(answers, "SELECT count(*) FROM codes", "SELECT count(*) FROM users")...)
	m.run("verify", "app")
}
