package pipelinetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// move is a pipeline for an application.
type move struct {
	node
	source, target *database
}

// startMove creates the pipeline, and returns its plan too.
func startMove(t *testing.T, source, target *database, flags ...string) (_ move, plan string) {
	m := move{startNode(t), source, target}
	return m, m.create(flags...)
}

func (m move) create(flags ...string) (plan string) {
	flags = append([]string{"create", "app", "--from", m.source.url(), "--to", m.target.url()}, flags...)
	plan = m.run(append(flags, "--for", "application")...)
	m.t.Cleanup(func() { // the slot would keep the database
		_, err := api.NewClient(m.REST).DeletePipeline(context.WithoutCancel(m.t.Context()), "app", true,
			api.DiscardWaiting)
		check(m.t, err)
	})
	return plan
}

// run returns the output of a command, with single spaces between its words.
func (m move) run(args ...string) string {
	m.t.Helper()
	out, err := m.pipeline(args...).CombinedOutput()
	if err != nil {
		m.t.Fatalf("pipeline %s: %v\n%s", args[0], err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

func (m move) wait() { m.t.Helper(); m.run("wait", "app", "--timeout", waitLimit.String()) }

// answer returns the values of a query's rows.
func (d *database) answer(t *testing.T, query string) string {
	t.Helper()
	found, err := d.query(query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	var values []string
	for _, r := range found.rows {
		for _, name := range found.columns {
			if text, ok := r[name].([]byte); ok {
				r[name] = string(text)
			}
			values = append(values, fmt.Sprint(r[name]))
		}
	}
	return strings.Join(values, " ")
}

func (d *database) expect(t *testing.T, query, want string) {
	t.Helper()
	if got := d.answer(t, query); got != want {
		t.Errorf("%s: got %q, want %q", query, got, want)
	}
}

// expectSame runs each query on both databases.
func (m move) expectSame(queries ...string) {
	m.t.Helper()
	for _, query := range queries {
		m.target.expect(m.t, query, m.source.answer(m.t, query))
	}
}

func expectTexts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in: %s", part, text)
		}
	}
}

// unequalInDumps matches remarks, the random key of pg_dump, definers, and MySQL's optional name of
// a collation's character set.
var unequalInDumps = regexp.MustCompile("(?m)^(--|\\\\).*\n|DEFINER=`\\w+`@`[^`]*` ?| CHARACTER SET utf8mb4\\b")

// dumpSchema returns the lines of the database's own dump, without Millrace's tables.
func (d *database) dumpSchema(t *testing.T) []string {
	var cmd *exec.Cmd
	if d.isPostgres() {
		cmd = exec.Command(unpack(t, "postgres")+"/bin/pg_dump", "--schema-only", "--no-owner", "--no-privileges",
			"--no-publications", "--exclude-table=millrace_*", d.url())
	} else {
		cmd = exec.Command(testkit.Program(t, "mysqldump"), "--no-defaults", "--default-character-set=utf8mb4",
			"-h"+d.host, "-P"+d.port, "-u"+d.appUser, "-p"+d.appSecret, "--no-data", "--routines", "--events",
			"--skip-lock-tables", "--ignore-table="+d.name+".millrace_offsets",
			"--ignore-table="+d.name+".millrace_tables", d.name)
	}
	text := strings.ReplaceAll(string(output(t, cmd)), d.name, "DATABASE")
	return strings.Split(unequalInDumps.ReplaceAllString(text, ""), "\n")
}

func (m move) expectEqualDumps() {
	m.t.Helper()
	want, got := m.source.dumpSchema(m.t), m.target.dumpSchema(m.t)
	if slices.Equal(want, got) {
		return
	}
	at := 0
	for at < min(len(want), len(got)) && want[at] == got[at] {
		at++
	}
	around := func(lines []string) string { return strings.Join(lines[max(at-4, 0):min(at+8, len(lines))], "\n") }
	m.t.Errorf("the dumps differ; the source has:\n%s\nthe target has:\n%s", around(want), around(got))
}

func TestOwnSchemaWithinPostgres(t *testing.T) {
	testkit.Integration(t, "database servers")
	testkit.Program(t, "pg_dump")
	t.Parallel()
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	admin := open(t, "pgx", testkit.PostgreSQL(t).URL)
	grant := func(statement string) { // the server refuses two simultaneous changes of this privilege
		testkit.Eventually(t, time.Minute, statement, func() error { _, err := admin.Exec(statement); return err })
	}
	grant("GRANT SET ON PARAMETER session_replication_role TO " + target.user)
	t.Cleanup(func() { grant("REVOKE SET ON PARAMETER session_replication_role FROM " + target.user) })
	schema, err := os.ReadFile("testdata/schema_postgres.sql")
	check(t, err)
	execute(t, source.db, string(schema))
	m, plan := startMove(t, source, target)
	expectTexts(t, plan, "hidden (plan --notes)")
	if strings.Contains(plan, "TARGET TYPE") || strings.Contains(plan, "lossy") {
		t.Errorf("the plan shows other types than the source's: %s", plan)
	}
	m.wait()
	const byPriority = "SELECT id, doubled, touched, (place).y FROM jobs WHERE priority>='medium' ORDER BY priority"
	m.expectSame(byPriority, "SELECT name, tags[2], length(sum), extra->'k' FROM owners WHERE email='ADA@X'")

	// The log has only the rows of these changes.
	execute(t, source.db, "ALTER TYPE level ADD VALUE 'urgent' BEFORE 'high'")
	execute(t, source.db, `ALTER TABLE jobs DROP CONSTRAINT small;
CREATE TABLE events_2026 PARTITION OF events FOR VALUES FROM ('2026-01-01') TO ('2027-01-01');
INSERT INTO jobs (priority, size) VALUES ('urgent', 100); INSERT INTO events VALUES (2, '2026-06-01', 'b');
UPDATE jobs SET size=5 WHERE id=1; DELETE FROM ONLY payments WHERE id=2`)
	testkit.Eventually(t, time.Minute, "the rows arrive", func() error {
		return target.db.QueryRow("SELECT 1 FROM events_2026, jobs WHERE size=100").Scan(new(int))
	})
	m.wait()
	m.expectSame(byPriority, "SELECT id FROM events_2026")

	execute(t, source.db, `DROP TABLE gone; ALTER TABLE tasks DROP secret, ADD rank level NOT NULL DEFAULT 'low';
ALTER TYPE state RENAME VALUE 'old' TO 'stale'; ALTER TABLE owners RENAME CONSTRAINT pk_owners TO owners_key;
CREATE TABLE notes (id serial PRIMARY KEY, job bigint REFERENCES jobs, level level, extra hstore);
INSERT INTO notes (job, level, extra) VALUES (1, 'urgent', 'a=>"b c", d=>NULL'), (2, NULL, ''), (2, NULL, NULL);
REFRESH MATERIALIZED VIEW api.totals`)
	m.wait()
	execute(t, source.db, "GRANT SELECT ON tasks TO PUBLIC")
	execute(t, target.db, "GRANT SELECT ON tasks TO PUBLIC")
	m.run("cutover", "app", "--prepare")
	execute(t, source.db, `UPDATE jobs SET size=6 WHERE id=2; UPDATE ONLY payments SET amount=11;
INSERT INTO tasks VALUES (3, 'stale', 'high'); INSERT INTO events VALUES (3, '2026-07-01', 'c');
REFRESH MATERIALIZED VIEW api.totals`)
	for range 2 {
		expectTexts(t, m.run("cutover", "app"), "The target is ready")
		m.expectEqualDumps()
	}
	target.expect(t, "SELECT has_table_privilege('public', 'tasks', 'SELECT')", "true")
	m.expectSame(byPriority, "SELECT sum(amount) FROM payments", "TABLE api.totals", "TABLE api.open", "TABLE api.busy",
		"SELECT id, level, extra::text FROM notes ORDER BY id", "SELECT lo_get(7000), lo_get(body) FROM jobs WHERE id=1",
		"INSERT INTO jobs (size) VALUES (1) RETURNING id, touched", "INSERT INTO notes DEFAULT VALUES RETURNING id",
		"SELECT last_value FROM owners_id_seq")
}

func TestApplicationWithoutPgDump(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	execute(t, source.db, `CREATE TYPE mood AS ENUM ('low', 'high');
CREATE TABLE days (id serial PRIMARY KEY, mood mood DEFAULT 'high', moods mood[]);
CREATE VIEW ids AS SELECT id FROM days; INSERT INTO days (moods) VALUES ('{low}')`)
	n := startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Env: []string{"PATH=" + t.TempDir()}})
	m := move{n, source, target}
	expectTexts(t, m.create(), "the leader has no pg_dump")
	m.wait()
	expectTexts(t, m.run("cutover", "app", "--accept", "view:public.ids"), "The target is ready")
	m.expectSame("INSERT INTO days DEFAULT VALUES RETURNING id, mood>'low'", "SELECT moods[1]::text FROM days ORDER BY id")
}

const mysqlObjects = `ALTER DATABASE COLLATE utf8mb4_unicode_ci;
CREATE TABLE owners (id int unsigned AUTO_INCREMENT PRIMARY KEY, email varchar(80) NOT NULL COMMENT 'it''s, unique',
  name varchar(20) CHARACTER SET latin1 DEFAULT 'é', bio text, kind enum('a','b') NOT NULL DEFAULT 'b',
  seen timestamp(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3) ON UPDATE CURRENT_TIMESTAMP(3),
  KEY by_name (name(5)), UNIQUE KEY one_email (email), KEY by_kind (kind), FULLTEXT KEY words (bio)) COMMENT 'people';
CREATE TABLE jobs (id bigint AUTO_INCREMENT PRIMARY KEY, owner int unsigned, size int, doc json, touched int DEFAULT 0,
  doubled int AS (size*2) VIRTUAL, tripled int AS (size*3) STORED, KEY (doubled), CONSTRAINT small CHECK (size<100),
  CONSTRAINT of_owner FOREIGN KEY (owner) REFERENCES owners (id) ON DELETE CASCADE) ROW_FORMAT=DYNAMIC;
CREATE TABLE events (id int, day date, PRIMARY KEY (id, day)) PARTITION BY RANGE (YEAR(day))
  (PARTITION early VALUES LESS THAN (2026), PARTITION late VALUES LESS THAN MAXVALUE);
CREATE FUNCTION rate() RETURNS int DETERMINISTIC RETURN 19;
CREATE PROCEDURE clean(n int) COMMENT 'größe' DELETE FROM jobs WHERE size=n;
CREATE VIEW sized AS SELECT id, size*rate() AS price FROM jobs;
CREATE VIEW cheap AS SELECT id FROM sized WHERE price<70;
CREATE TRIGGER z_first BEFORE INSERT ON jobs FOR EACH ROW SET NEW.touched=NEW.touched+1;
CREATE TRIGGER a_second BEFORE INSERT ON jobs FOR EACH ROW SET NEW.touched=NEW.touched*10;
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO CALL clean(0);
INSERT INTO owners (email) VALUES ('Ada@x'), ('bob@x');
INSERT INTO jobs (owner, size, doc) VALUES (1, 3, '{"a": 1}'), (2, 4, NULL);
INSERT INTO events VALUES (1, '2025-06-01'), (2, '2026-06-01')`

func TestOwnSchemaWithinMySQL(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for kind, server := range map[string]func(testing.TB) testkit.Server{
		"mariadb": testkit.MariaDB, "mysql": testkit.MySQL,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source, target := mysqlSource(t, kind, server(t)), newTarget(t, kind, nil).sql
			execute(t, source.db, "GRANT SHOW VIEW, TRIGGER, EXECUTE, EVENT ON "+source.name+".* TO "+source.user)
			execute(t, target.db, "GRANT SUPER ON *.* TO "+target.user) // for triggers on a server with a binlog
			for statement := range strings.SplitSeq(mysqlObjects, ";\n") {
				execute(t, source.db, statement)
			}
			if kind == "mariadb" {
				execute(t, source.db, "CREATE SEQUENCE numbers START 500 NOCACHE; "+
					"ALTER TABLE jobs ADD number bigint DEFAULT nextval(numbers)")
			}
			m, _ := startMove(t, source, target)
			m.wait()
			execute(t, source.db, "INSERT INTO jobs (owner, size) VALUES (1, 5); DELETE FROM owners WHERE id=2; "+
				"ALTER TABLE owners ADD age int NOT NULL DEFAULT 7 AFTER id")
			m.run("cutover", "app", "--prepare")
			execute(t, source.db, "INSERT INTO jobs (owner, size) VALUES (1, 6); UPDATE owners SET bio='text'")
			for range 2 {
				expectTexts(t, m.run("cutover", "app"), "The target is ready")
				m.expectEqualDumps()
			}
			for _, d := range []*database{source, target} {
				execute(t, d.db, "INSERT INTO jobs (size) VALUES (1)")
			}
			m.expectSame("SELECT * FROM jobs ORDER BY id", "SELECT id FROM cheap ORDER BY id",
				"SELECT id FROM owners WHERE email='ADA@X'")
		})
	}
}

var invalidText = regexp.MustCompile(`invalid text replaced since the task started: \d+, in \w+\.notes\.body`)

func TestApplicationTypesInPostgres(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := mysqlSource(t, "mariadb", testkit.MariaDB(t)), postgresDatabase(t, "")
	const id = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"
	execute(t, source.db, `CREATE TABLE Media (ID bigint unsigned AUTO_INCREMENT PRIMARY KEY,
  IsPublic boolean NOT NULL DEFAULT true, flag bit(1) DEFAULT b'1', stars tinyint(1), later tinyint(1), guid char(36),
  code char(36), big bigint unsigned, hex char(32), raw binary(16), doc json, title varchar(20),
  KEY index_media_on_title (title), CHECK (IsPublic IN (0, 1)), CONSTRAINT titled CHECK (title NOT IN ('', 'none')))
  COLLATE utf8mb4_bin;
CREATE TABLE tags (guid char(36) PRIMARY KEY) COLLATE utf8mb4_bin;
CREATE TABLE notes (id int PRIMARY KEY, body text) COLLATE utf8mb4_bin;
INSERT INTO notes VALUES (1, 0xEDA080);
INSERT INTO tags VALUES ('`+id+`');
INSERT INTO Media VALUES (1, true, 1, 5, 1, '`+id+`', '`+id+`', 1, REPLACE('`+id+`', '-', ''),
  UNHEX(REPLACE('`+id+`', '-', '')), '{"a":1}', 'a long title');
INSERT INTO Media (IsPublic, flag) VALUES (false, 0)`)
	source.urlQuery = "?invalid.text=replace"
	plan := []string{"plan", "app", "--from", source.url(), "--to", target.url()}
	m, shown := startMove(t, source, target, "--type", "Media.hex=uuid", "--type", "binary(16)=uuid")
	expectTexts(t, shown, "Media.stars do not fit boolean")
	m.wait()
	testkit.Eventually(t, *waitLimit, "the status to count the surrogate", func() error {
		if status := m.run("status", "app"); !invalidText.MatchString(status) {
			return errors.New(status)
		}
		return nil
	})
	execute(t, source.db, "UPDATE Media SET later=-1, code='none', big=18446744073709551615 WHERE ID=2; "+
		"INSERT INTO tags VALUES ('Other')")
	m.wait()
	cutover := []string{"cutover", "app", "--accept", "type:*.stars", "--accept", "type:*.later"}
	m.run(append(cutover, "--prepare")...)
	execute(t, target.db, "CREATE MATERIALIZED VIEW docs AS SELECT count(doc) FROM media")
	execute(t, source.db, `UPDATE Media SET doc='{"b":  2}' WHERE ID=2`)
	expectTexts(t, m.run(cutover...), "The target is ready")
	target.expect(t, "TABLE docs", "2")
	target.expect(t, "SELECT id, stars, later FROM Media WHERE IsPublic AND flag AND guid=hex AND hex=raw "+
		"AND doc->'a'='1'", "1 5 1")
	target.expect(t, "SELECT later, code, big::text FROM media WHERE id=2", "-1 none 18446744073709551615")
	target.expect(t, "INSERT INTO media DEFAULT VALUES RETURNING pg_typeof(id)::text, currval('media_id_seq'), "+
		"ispublic, flag", "bigint 3 true true")
	execute(t, target.db, "DROP INDEX index_media_on_title")
	if _, err := target.db.Exec("UPDATE media SET title='none'"); err == nil {
		t.Error("the target lacks the check titled")
	}

	plan[1], plan[5] = "other", postgresDatabase(t, "").url()
	expectTexts(t, m.run(plan...), "4 columns such as Media.IsPublic are not boolean", "--for application")
	expectTexts(t, m.run(append(plan, "--type", "Media.title=varchar(5)", "--type", "Media.code=nothing")...),
		"Media.title do not fit varchar(5)", "has no type nothing")
}

// No value turns its column into text, and the application finds its types.
func TestApplicationTypesInMySQL(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mysql", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source, target := postgresDatabase(t, "REPLICATION"), newTarget(t, kind, nil).sql
			var wide []string
			for i := range 250 {
				wide = append(wide, fmt.Sprintf("c%d varchar(255)", i))
			}
			execute(t, source.db, `CREATE TABLE media (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  shown boolean DEFAULT true, guid uuid, doc json, deep jsonb, n numeric, slug text UNIQUE);
INSERT INTO media (guid, doc, deep, n, slug) VALUES (gen_random_uuid(), '{"a":  1}', '[1]', 1.5, 'a');
CREATE TABLE wide (id int PRIMARY KEY, `+strings.Join(wide, ",")+`); INSERT INTO wide (id, c249) VALUES (1, 'x')`)
			if kind == "mysql" {
				n := move{node: startNode(t)}
				expectTexts(t, n.run("plan", "app", "--from", source.url(), "--to", target.url()), "needs 250 columns")
				execute(t, source.db, "DROP TABLE wide")
			}
			m, _ := startMove(t, source, target, "--type", "media.slug=varchar(100)")
			m.wait()
			execute(t, source.db, "INSERT INTO media (shown, deep, n) VALUES (false, "+
				"(repeat('[', 120)||repeat(']', 120))::jsonb, repeat('9', 70)::numeric)")
			m.awaitStatus("app", "on_misfit: replace")
			execute(t, source.db, "UPDATE media SET deep = '[]', n = 2 WHERE id = 2")
			m.run("table", "reload", "app", "media")
			m.awaitStatus("app", "pipeline app: streaming")
			m.wait()
			expectTexts(t, m.run("cutover", "app"), "The target is ready")
			execute(t, target.db, "INSERT INTO media (slug) VALUES ('A')")
			target.expect(t, "SELECT id FROM media WHERE shown=true ORDER BY id", "1 3")
			target.expect(t, "SELECT JSON_DEPTH(deep), n > '10' FROM media WHERE id=2", "1 0")
			if _, err := target.db.Exec("INSERT INTO media (doc) VALUES ('no JSON')"); err == nil {
				t.Error("the column doc is not JSON")
			}
		})
	}
}
