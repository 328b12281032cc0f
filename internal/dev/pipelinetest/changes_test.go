package pipelinetest

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestChangesLoadLittle changes a pipeline. A reload would remove the rows that only the copies have.
func TestChangesLoadLittle(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	first, second, n := newTarget(t, "postgres", source), newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE big (id int PRIMARY KEY); CREATE TABLE users (id int PRIMARY KEY, email text);
		INSERT INTO big VALUES (1); INSERT INTO users VALUES (1, 'a')`)
	apply := func(mask, targets string) {
		n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], verify: {every: "off"}, on_new: hold,
			steps: [{mapping: 'row.change("email", "%s")', tables: [users]}], targets: [{name: a, url: "%s"}, %s]}`,
			source.url(), mask, first.url, targets))
		n.wait("p")
	}
	apply("x", "")
	execute(t, first.sql.db, "INSERT INTO big VALUES (0)")
	apply("y", "")
	awaitRows(t, first.sql, "SELECT * FROM users", "1 y")

	execute(t, first.sql.db, "INSERT INTO users VALUES (0, 'own')")
	events := `{name: c, url: "kafka:///${table}", tables: [big]}, `
	apply("y", events+`{name: b, url: "`+second.url+`", tables: [users]}`)
	awaitRows(t, second.sql, "SELECT * FROM users", "1 y")
	execute(t, second.sql.db, "INSERT INTO users VALUES (0, 'own')")
	apply("y", events+`{name: b, url: "`+second.url+`", tables: [users, big],
		steps: [{mapping: 'row.with({"n": 2})', tables: [big]}]}`)
	awaitRows(t, second.sql, "SELECT * FROM big", "1 2")
	awaitRows(t, first.sql, "SELECT * FROM big", "0", "1")

	execute(t, source.db, `ALTER TABLE users ADD phone text; INSERT INTO users VALUES (2, 'b', '22');
		CREATE TABLE secrets (id int PRIMARY KEY); INSERT INTO secrets VALUES (1); TRUNCATE big; INSERT INTO big VALUES (2)`)
	n.wait("p")
	for _, tg := range []target{first, second} {
		awaitRows(t, tg.sql, "SELECT * FROM users", "0 own", "1 y", "2 y")
	}
	requireTexts(t, "topic", n.topicChanges("big"), "big INSERT 1", "big TRUNCATE", "big INSERT 2")
	n.awaitStatus("p", "held back: phone", "The new table public.secrets is held back")
	output(t, n.pipeline("table", "approve", "p", "users"))
	output(t, n.pipeline("table", "approve", "p", "secrets"))
	n.wait("p")
	awaitRows(t, first.sql, "SELECT id, coalesce(phone, '-') AS phone FROM users UNION ALL SELECT id, 's' FROM secrets",
		"1 -", "1 s", "2 22")
}
