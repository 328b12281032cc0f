package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestCutoverOpensNothing(t *testing.T) {
	testkit.Integration(t, "database servers")
	testkit.Program(t, "pg_dump")
	t.Parallel()
	guest := postgresDatabase(t, "").user
	source, target := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "")
	const body = " RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1';"
	execute(t, source.db, `CREATE TYPE grade AS ENUM ('a'); CREATE FUNCTION early()`+body+` CREATE FUNCTION late()`+body+`
CREATE TABLE pay (id serial PRIMARY KEY, g grade, n int DEFAULT early()+late()); CREATE VIEW v AS TABLE pay;
CREATE FUNCTION "Top"(grade)`+body+` CREATE FUNCTION "Top"()`+body+` CREATE FUNCTION weak()`+body+`
CREATE PROCEDURE p(n int) LANGUAGE sql AS ''; CREATE AGGREGATE total(int) (SFUNC=int4pl, STYPE=int); CREATE SCHEMA s;
REVOKE ALL ON ROUTINE early, "Top"(grade), p, total FROM PUBLIC; REVOKE ALL ON TYPE grade FROM PUBLIC;
CREATE TABLE mine (id int PRIMARY KEY); ALTER TABLE mine ENABLE ROW LEVEL SECURITY;
GRANT SELECT ON v, mine TO `+guest)
	execute(t, open(t, "pgx", testkit.PostgreSQL(t).WithDatabase(source.name)), "ALTER FUNCTION weak OWNER TO "+guest)
	for _, kind := range []string{"TABLES", "SEQUENCES", "SCHEMAS"} {
		execute(t, target.db, "ALTER DEFAULT PRIVILEGES GRANT ALL ON "+kind+" TO "+guest)
	}
	may := func(kind, object, privilege string) string {
		return fmt.Sprintf("SELECT has_%s_privilege('%s', '%s', '%s')", kind, guest, object, privilege)
	}
	m, _ := startMove(t, source, target)
	m.wait()
	m.expectSame(may("function", "early()", "EXECUTE"), may("table", "pay", "SELECT"), may("type", "grade", "USAGE"))
	m.expectSame("SELECT relrowsecurity FROM pg_class WHERE relname='mine'")

	execute(t, source.db, "REVOKE ALL ON ROUTINE late FROM PUBLIC; CREATE TABLE later (id int PRIMARY KEY)")
	m.wait()
	execute(t, target.db, "GRANT DELETE ON pay TO "+guest)
	m.expectUnready(1, "public.weak()", "REVOKE DELETE ON TABLE public.pay")
	for _, routine := range []string{"late()", `"Top"(grade)`, `"Top"()`, "p(int)", "total(int)"} {
		m.expectSame(may("function", routine, "EXECUTE"))
	}
	m.expectSame(may("table", "v", "SELECT"), may("table", "v", "UPDATE"), may("sequence", "pay_id_seq", "USAGE"),
		may("schema", "s", "USAGE"), may("table", "later", "SELECT"))
	target.expect(t, may("function", "weak()", "EXECUTE"), "false")
}

func TestCutoverNamesChangedDefiners(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target := mysqlSource(t, "mariadb", testkit.MariaDB(t)), newTarget(t, "mariadb", nil).sql
	execute(t, source.db, "GRANT SHOW VIEW, TRIGGER, EXECUTE, EVENT ON "+source.name+".* TO "+source.user)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY); CREATE VIEW v AS SELECT id FROM t; "+
		"CREATE PROCEDURE report(q text) EXECUTE IMMEDIATE q")
	m, _ := startMove(t, source, target)
	m.wait()
	out, _ := m.pipeline("cutover", "app").CombinedOutput()
	expectTexts(t, string(out), "not ready", "it builds statements", "its privileges now apply within v")
}

// A renamed field stops at the mask. The pipeline continues after each way out that the status names.
func TestRenamedFieldStaysMasked(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	target, n, dir := postgresDatabase(t, ""), startNode(t), t.TempDir()
	drop := func(name, text string) {
		check(t, os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600))
		check(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, name)))
	}
	apply := func(columns, step string) {
		n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: 'file://%s/*.csv', table: leads, key: [id], columns: {%s}}],
  steps: [{tables: [leads], %s}], targets: [{url: '%s'}]}`, dir, columns, step, target.url()))
		n.wait("p")
	}
	const rowsAndLeaks = "SELECT count(*) AS n, count(*) FILTER (WHERE leads::text LIKE '%@%') FROM leads"
	drop("1.csv", "id,email\n1,ann@example.com\n")
	apply("", `mapping: 'row.change("email", "***")'`)
	drop("2.csv", "id,contact\n2,bob@example.com\n")
	n.awaitStatus("p", "has column contact in place of email")
	target.expect(t, rowsAndLeaks, "1 0")

	const both = `mapping: 'row.change("email", "***").change("contact", "***")'`
	apply("contact: text", both)
	drop("3.csv", "id,city\n3,Bonn\n")
	n.awaitStatus("p", "has column city in place of", "millrace pipeline accept")
	output(t, n.pipeline("accept", "p", "leads"))
	n.wait("p")
	drop("4.csv", "id,contact,zip\n4,cy@example.com,53111\n") // it has the address under one of its names
	n.wait("p")
	drop("5.csv", "id,town\n5,Ulm\n")
	n.awaitStatus("p", "has column town in place of")
	apply("contact: text", both+", config: {function.renames.accepted: leads.town}")
	target.expect(t, rowsAndLeaks, "5 0")
}

// The plan samples only the newest delivery, which has the other name of a masked field.
func TestMaskOutlastsRenamedDelivery(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	target, n, dir := postgresDatabase(t, ""), startNode(t), t.TempDir()
	deliver := func(night int, column string) {
		text := fmt.Sprintf("id,night,%s\n1,%d,ann@example.com\n", column, night)
		check(t, os.WriteFile(filepath.Join(dir, "new"), []byte(text), 0o600))
		check(t, os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, fmt.Sprint(night, ".csv"))))
	}
	fileWith := func(columns, mapping string) string {
		return fmt.Sprintf(`{pipeline: p, steps: [{mapping: '%s'}], targets: [{url: '%s'}],
  sources: [{url: 'file://%s/*.csv', table: leads, key: [id], complete: newest, columns: {%s}}]}`,
			mapping, target.url(), dir, columns)
	}
	const nightAndLeak = "SELECT night, (leads::text LIKE '%@%')::int FROM leads"
	deliver(1, "email")
	n.apply(fileWith("", `row.change("email", "***")`))
	n.wait("p")
	deliver(2, "E-Mail")
	n.awaitStatus("p", "has column E-Mail in place of email")

	plan := n.pipeline("plan", "-f", "-")
	plan.Stdin = strings.NewReader(fileWith("E-Mail: text", `row.change("E-Mail", "***")`))
	expectTexts(t, string(output(t, plan)), "No mapping masks email any more")

	n.apply(fileWith("E-Mail: text", `row.change("email", "***").change("E-Mail", "***")`))
	awaitRows(t, target, nightAndLeak, "2 0")
	deliver(3, "email")
	awaitRows(t, target, nightAndLeak, "3 0")
}
