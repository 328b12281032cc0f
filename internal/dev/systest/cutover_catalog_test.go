package systest

import (
	"context"
	"net/url"
	"os/exec"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

const (
	catalogTables = `CREATE TYPE level AS ENUM ('low', 'medium', 'high');
CREATE TABLE jobs (id int CONSTRAINT pk_jobs PRIMARY KEY, priority level DEFAULT 'low' CHECK (priority<='high'),
  past level[], tag ltree, body oid, state varchar(9) CHECK (state IN ('new', 'done')), note varchar, secret text);
CREATE TABLE gone (id int PRIMARY KEY);
CREATE TABLE urgent (LIKE gone INCLUDING ALL);
CREATE TABLE paid (id int PRIMARY KEY);
CREATE TABLE card (PRIMARY KEY (id)) INHERITS (paid);
CREATE SCHEMA api;
CREATE SEQUENCE api.numbers START 500;
SELECT nextval('api.numbers'), lo_from_bytea(7000, 'unreferenced');
INSERT INTO jobs (id, priority, past, tag, body) VALUES (1, 'low', '{high,low}', 'A', lo_from_bytea(0, '')),
  (2, 'medium', NULL, 'b', lo_from_bytea(0, convert_to(repeat('x', 1048579), 'UTF8'))), (3, 'high', '{}', 'c', 99)`

	catalogPrograms = `CREATE VIEW api.open AS SELECT id FROM jobs WHERE state IN ('new', 'done');
CREATE FUNCTION api.rate() RETURNS int LANGUAGE sql AS 'SELECT 19';
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER touched BEFORE UPDATE ON jobs FOR EACH ROW EXECUTE FUNCTION touch()`
)

// The test follows the advice of a cut-over until nothing differs.
func TestCutoverComparesCatalogs(t *testing.T) {
	t.Parallel()
	ctx, src, dst := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", "")
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src.exec(ctx, t, "CREATE EXTENSION ltree", catalogTables, catalogPrograms)
	dst.exec(ctx, t, "CREATE TABLE unrelated (id int)")
	p := startProven(t, c, src.url, api.PipelineSpec{}, dst.url)
	src.exec(ctx, t, "ALTER TABLE jobs DROP secret; DROP TABLE gone")
	p.expect(0, "wait")
	dst.exec(ctx, t, "CREATE UNIQUE INDEX strict ON urgent ((id%2))")
	p.expect(1, "cutover --accept view:api.*", "is not ready: 10 objects",
		"ACCEPTED NAME TARGET REASON view api.open", "added table public.unrelated target the source does not have it",
		"extension ltree", "in place of ltree: create the type", "routine api.rate", "routine public.touch",
		"trigger public.jobs.touched", "inheritance public.card", "1 are missing or differ", "number 7000",
		"added column public.jobs.secret", "added table public.gone target it is the copy",
		"added unique index public.urgent.strict")

	dst.exec(ctx, t, "CREATE EXTENSION ltree", strings.Replace(catalogPrograms, "19", "16", 1),
		"ALTER TABLE jobs DROP secret; DROP TABLE gone; DROP INDEX strict; ALTER TABLE card INHERIT paid",
		"SELECT lo_from_bytea(7000, 'other')")
	p.expect(1, "cutover", "is not ready: 2 objects", "api.rate target its definition differs", "number 7000")

	dst.exec(ctx, t, "CREATE OR REPLACE FUNCTION api.rate() RETURNS int LANGUAGE sql AS 'SELECT 19'",
		"SELECT lo_put(7000, 0, 'unreferenced')")
	p.expect(0, "cutover", "The target is ready, and")
	for _, query := range []string{
		"SELECT string_agg(id::text, ' ' ORDER BY priority) FROM jobs WHERE priority>='medium'",
		"SELECT string_agg(md5(lo_get(body)), ' ' ORDER BY id) FROM jobs WHERE id<3",
		"SELECT past[1]::text FROM jobs WHERE tag @> 'A.b'", "SELECT nextval('api.numbers')",
		"INSERT INTO jobs (id) VALUES (1), (4) ON CONFLICT ON CONSTRAINT pk_jobs DO NOTHING RETURNING priority",
	} {
		var want string
		noError(t, src.db.QueryRow(query).Scan(&want))
		dst.answers(t, query, want)
	}
}

// With on_misfit: replace, no value stops its table, and the comparison knows the replacements.
func TestValuesBeyondMySQL(t *testing.T) {
	t.Parallel()
	ctx, src, dst := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "mysql", "")
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	src.exec(ctx, t, `CREATE TABLE t (id int PRIMARY KEY, at timestamptz, day date, f float8, n numeric, bits varbit);
INSERT INTO t VALUES (1, 'infinity', '-infinity', 'NaN', 'NaN', repeat('1', 400)::varbit);
CREATE TABLE pages (site int, url text, PRIMARY KEY (site, url))`)
	p := startProven(t, c, src.url, api.PipelineSpec{Targets: []api.PipelineTarget{{URL: dst.url, OnMisfit: "replace"}}})
	src.exec(ctx, t, `INSERT INTO t VALUES (2, '0044-03-15 BC', '12000-01-01', '-Infinity', 1.5, '1'),
  (3, '2020-01-01', '2020-01-01', 1, 1, '1')`,
		"INSERT INTO pages VALUES (1, repeat('x', 900)), (1, 'y'), (2, repeat('x', 901))",
		"UPDATE pages SET url=url||'z' WHERE site=2")
	p.expect(0, "verify", "2 of 2 tables are equal")
	p.expect(0, "status", "unstorable content replaced")
	dst.answers(t, "SELECT concat_ws(' ', at, day, f, n, length(bits)) FROM t WHERE id=1",
		"9999-12-31 23:59:59.999999 0001-01-01 400")
	dst.exec(ctx, t, "UPDATE t SET at='2000-01-01' WHERE id=1", "INSERT INTO pages VALUES (9, 'stale')")
	p.expect(1, "verify t", "changed id=1 (at)")
	noError(t, exec.CommandContext(ctx, bin, "--url", c.URL, "pipeline", "table", "reload", p.name, "pages").Run())
	dst.answers(t, "SELECT group_concat(length(url) ORDER BY site, url) FROM pages", "900,1,902")

	src.exec(ctx, t, "INSERT INTO pages VALUES (1, repeat('x', 901))") // the index cannot tell it from the first row
	p.expect(5, "wait --timeout 3s")
	dst.answers(t, "SELECT group_concat(length(url) ORDER BY site, url) FROM pages", "900,1,902")
}

// The user has the guide's privileges, so the table of an extension cannot be published.
func TestPlanNamesUncopiedData(t *testing.T) {
	t.Parallel()
	ctx, src, dst := t.Context(), sideOf(t, "postgres", ""), sideOf(t, "postgres", "")
	_, c := nodes(t, 1, "--embedded-kafka", "127.0.0.1:0")
	user := "u" + src.name
	src.exec(ctx, t, "CREATE ROLE "+user+" LOGIN REPLICATION PASSWORD 'p'")
	t.Cleanup(func() { src.exec(context.WithoutCancel(ctx), t, "DROP OWNED BY "+user+" CASCADE", "DROP ROLE "+user) })
	src.exec(ctx, t, "GRANT CREATE ON DATABASE "+src.name+" TO "+user, `CREATE EXTENSION citext;
CREATE TABLE ref_sys (id int PRIMARY KEY); ALTER EXTENSION citext ADD TABLE ref_sys; SELECT lo_create(0);
CREATE TABLE paid (id int PRIMARY KEY); CREATE TABLE card (PRIMARY KEY (id)) INHERITS (paid)`,
		"ALTER TABLE paid OWNER TO "+user, "ALTER TABLE card OWNER TO "+user)
	from, err := url.Parse(src.url)
	noError(t, err)
	from.User = url.UserPassword(user, "p")
	provenPipeline{t, c, user}.expect(0, "plan --from "+from.String()+" --to "+dst.url,
		"are not copied: public.ref_sys", "public.paid lacks the rows of public.card", "has large objects")
}
