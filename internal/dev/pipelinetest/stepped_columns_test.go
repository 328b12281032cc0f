package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// MySQL cannot tell two of the columns apart, so the plan passes only if it checks the step's result.
func TestPlanChecksColumnsBehindSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	n, source, target := startNode(t), sourceServer(t, "postgres")(t), newTarget(t, "mariadb", nil).sql
	execute(t, source.db, `CREATE TABLE items (id int PRIMARY KEY, code text, "Code" text, note text);
INSERT INTO items VALUES (1, 'low', 'high', 'x')`)
	file := func(mapping string) string {
		return fmt.Sprintf("{pipeline: app, sources: [{url: %q}], steps: [{mapping: %q}], targets: [{url: %q}]}",
			source.url(), mapping, target.url())
	}
	answer, err := n.applyAnswer(file(`row.without("Code").rename("note", "CODE")`))
	if err == nil {
		t.Fatalf("the plan accepts a step that makes such columns: %s", answer)
	}
	expectTexts(t, answer, `"CODE"`, "differ only in case")

	n.apply(file(`row.rename("Code", "code2")`))
	n.wait("app")
	var got string
	check(t, target.db.QueryRowContext(t.Context(), "SELECT concat(code, code2) FROM items").Scan(&got))
	if got != "lowhigh" {
		t.Errorf("the copy has %q", got)
	}
}

// SQL compares these columns with constants of another kind, so no table may wait for a person.
func TestConstantsOfOtherKinds(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	n, source, target := startNode(t), sourceServer(t, "mariadb")(t), newTarget(t, "postgres", nil).sql
	execute(t, source.db, `CREATE TABLE items (id int PRIMARY KEY, ok tinyint(1), qty int, doc json);
INSERT INTO items VALUES (1, 1, 1, '{}'), (2, 0, 3, '{}'), (3, 0, 1, '{"n": 5}'), (4, 0, 1, '{}')`)
	n.apply(fmt.Sprintf("{pipeline: app, sources: [{url: %q}], steps: [{mapping: %q}], targets: [{url: %q}]}",
		source.url(), `row.ok == true || row.qty == "3" || json(row.doc).n > 2`, target.url()))
	n.wait("app")
	target.expect(t, "SELECT id FROM items ORDER BY id",
		source.answer(t, "SELECT id FROM items WHERE ok = true OR qty = '3' OR JSON_VALUE(doc, '$.n') > 2 ORDER BY id"))
}

func TestPlanFollowsValuesThroughSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	n, source, target := startNode(t), sourceServer(t, "mariadb")(t), newTarget(t, "postgres", nil).sql
	execute(t, source.db, `CREATE TABLE people (id int PRIMARY KEY, dob date, land char(2)) CHARSET utf8mb4;
INSERT INTO people VALUES (1, '1985-00-00', 'de')`)
	file := func(config, mapping string) string {
		return fmt.Sprintf("{pipeline: app, sources: [{url: %q, config: {%s}}], steps: [{mapping: %q}], "+
			"targets: [{url: %q}]}", source.url(), config, mapping, target.url())
	}
	plan := func(text string) string {
		cmd := n.pipeline("plan", "-f", "-")
		cmd.Stdin = strings.NewReader(text)
		out, _ := cmd.CombinedOutput() // a refusal gives an exit code
		return strings.Join(strings.Fields(string(out)), " ")
	}
	expectTexts(t, plan(file("", `row.rename("dob", "born")`)), "Column dob of table", "a date that no calendar has")
	if out := plan(file("", `row.change("dob", "1900-01-01")`)); strings.Contains(out, "no calendar has") {
		t.Errorf("the plan warns of a value that the step replaces: %s", out)
	}

	const otherFormat = "value.converter: debezium-json"
	answer, err := n.applyAnswer(file(otherFormat, `row.land == "DE"`))
	if err == nil {
		t.Fatalf("the plan accepts a comparison without its collation: %s", answer)
	}
	expectTexts(t, strings.Join(strings.Fields(answer), " "), "format has no collations", "bytes(")
	if out := plan(file(otherFormat, `bytes(row.land) == bytes("de")`)); strings.Contains(out, "no collations") {
		t.Errorf("the plan refuses the form that it has named: %s", out)
	}
}
