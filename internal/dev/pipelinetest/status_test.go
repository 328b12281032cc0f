package pipelinetest

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const joinedPipeline = `
pipeline: p
sources: [{name: shop, url: %q, config: {snapshot.max.threads: "1"}}]
targets:
  - name: copy
    url: %q
    steps:
      - join: {table: a_kept, with: {p: {table: parts, on: part=id, columns: [name]}}}
      - join: {table: b_dropped, with: {p: {table: parts, on: part=id, columns: [name], missing: drop}}}
`

// Both roots are loaded before their part.
func TestStatusAndLogsOfJoins(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE a_kept (id int PRIMARY KEY, part int);
		CREATE TABLE b_dropped (id int PRIMARY KEY, part int);
		CREATE TABLE parts (id int PRIMARY KEY, name text);
		INSERT INTO a_kept VALUES (1, 1), (2, 1), (3, 9);
		INSERT INTO b_dropped SELECT * FROM a_kept;
		INSERT INTO parts VALUES (1, 'bolt')`)
	n.apply(fmt.Sprintf(joinedPipeline, source.url(), tg.url))
	n.wait("p")
	awaitRows(t, tg.sql, "SELECT id, p_name FROM b_dropped", "1 bolt", "2 bolt")
	n.awaitStatus("p", "public.a_kept streaming 3 ", "public.b_dropped streaming 2 ")

	logs := output(t, n.pipeline("logs", "p"))
	for _, part := range []string{"shop", "copy/step", "copy"} {
		if !regexp.MustCompile(`(?m)^\S+ INFO +\S+ ` + part + ` msg=`).Match(logs) {
			t.Errorf("the log has no line of %s:\n%s", part, logs)
		}
	}
}
