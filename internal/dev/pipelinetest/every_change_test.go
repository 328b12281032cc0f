package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// receivedChange is the part of a Canal message that these tests read.
type receivedChange struct {
	Table, Type string
	Data        []row
}

// text returns the type, followed by the value of a column.
func (c receivedChange) text(column string) string {
	if len(c.Data) == 0 {
		return c.Type
	}
	value, has := c.Data[0][column]
	if !has {
		return c.Type + " without " + column
	}
	return fmt.Sprint(c.Type, " ", value)
}

// receivedChanges returns the changes of a table that an endpoint has got. It skips known ids, as a
// receiver must after a crash.
func receivedChanges(t *testing.T, b *inbox, table, column string) (changes []string) {
	seen := map[string]bool{}
	for _, body := range b.all() {
		batch, err := parseJSON[[]struct {
			ID    string
			Value receivedChange
		}]([]byte(body))
		check(t, err)
		for _, m := range batch {
			if m.Value.Table == table && !seen[m.ID] {
				changes = append(changes, m.Value.text(column))
			}
			seen[m.ID] = true
		}
	}
	return changes
}

func (n node) publishedChanges(topic, column string) (changes []string) {
	for _, m := range committedMessages(n.t, n.embeddedKafka(), topic) {
		c, err := parseJSON[receivedChange](m.Value)
		check(n.t, err)
		changes = append(changes, c.text(column))
	}
	return changes
}

func requireChanges(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s has %q, want %q", what, got, want)
	}
}

func (r tableRun) requireNothingMissed() {
	r.t.Helper()
	if status := string(r.status()); strings.Contains(status, "has got no changes") {
		r.t.Errorf("the status reports missed changes: %s", status)
	}
}

const truncationHandlers = `
from millrace import on_change, on_transaction

def log(text):
    with open(%q, "a") as f:
        f.write(text + "\n")

%s
`

func TestTruncationsReachReceivers(t *testing.T) {
	testkit.Integration(t, "PostgreSQL, Python and its package registry")
	t.Parallel()
	r := tableRun{node: startNode(t), source: postgresDatabase(t, "REPLICATION")}
	all, allURL := httpInbox(t)
	inserts, insertsURL := httpInbox(t)
	chat, chatURL := httpInbox(t)
	calls := filepath.Join(t.TempDir(), "calls")
	for name, handler := range map[string]string{
		"rows":    `@on_change(name="rows")` + "\n" + `def handle(c): log(f"rows {c.row['id']}")`,
		"changes": `@on_change(name="changes")` + "\n" + `def handle(c): log(f"changes {c.op} {c.table}")`,
		"whole": `@on_transaction(name="whole")` + "\n" +
			`def handle(t): log("whole " + ",".join(c.op for c in t.changes))`,
	} {
		r.deployPythonText(name, fmt.Sprintf(truncationHandlers, calls, handler), "")
	}
	r.write("CREATE TABLE t (id int PRIMARY KEY)")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [
		{name: all, url: %q, when: "row.id > 0", config: {max.in.flight.requests: 8}},
		{name: inserts, url: %q, when: "op == 'insert'"},
		{name: chat, url: "slack+%s/hook?text={{row.id}}"},
		{name: kafka, url: "kafka:///out", format: debezium-json},
		{name: rows, function: rows},
		{name: changes, function: changes, truncations: send},
		{name: whole, function: whole, per: transaction, truncations: send}]}`,
		r.source.url(), allURL, insertsURL, chatURL))
	r.wait("copy")
	r.write("INSERT INTO t VALUES (1)", "TRUNCATE t; INSERT INTO t VALUES (2)")
	r.awaitStatus("copy", "rows: Before", "table public.t was truncated")
	r.await("the calls", func() bool {
		text, _ := os.ReadFile(calls) // the first call creates it
		return strings.Count(string(text), "\n") == 7
	})
	r.await("the requests", func() bool {
		return len(receivedChanges(t, all, "t", "id")) == 3 && len(receivedChanges(t, inserts, "t", "id")) >= 2 &&
			strings.Contains(strings.Join(chat.all(), ""), "Table public.t was truncated") &&
			len(committedMessages(t, r.embeddedKafka(), "out")) >= 3
	})
	requireChanges(t, "the endpoint", receivedChanges(t, all, "t", "id"), "INSERT 1", "TRUNCATE", "INSERT 2")
	requireChanges(t, "the endpoint of inserts", receivedChanges(t, inserts, "t", "id"), "INSERT 1", "INSERT 2")
	var ops []string
	for _, e := range envelopesOf(t, committedMessages(t, r.embeddedKafka(), "out")) {
		ops = append(ops, e.Op)
	}
	requireChanges(t, "the topic", ops, "c", "t", "c")
	text, err := os.ReadFile(calls)
	check(t, err)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	slices.SortStableFunc(lines, func(a, b string) int { return int(a[0]) - int(b[0]) })
	requireChanges(t, "the functions' log", lines, "changes insert t", "changes truncate t", "changes insert t",
		"rows 1", "rows 2", "whole insert", "whole truncate,insert")

	r.write("DROP TABLE t")
	r.awaitStatus("copy", "rows: Before", "table public.t was dropped")
	r.await("the truncations for the drop", func() bool {
		text, _ := os.ReadFile(calls) // it was read above
		return strings.Count(string(text), "changes truncate t\n") == 2 &&
			strings.Contains(string(text), "whole truncate\n") &&
			len(committedMessages(t, r.embeddedKafka(), "out")) == 4
	})
}

// The pipeline begins with only a copy, so its slot is older than the publication of inserts.
func TestEventsOfUnpublishedTables(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{node: startNode(t), source: source, tg: newTarget(t, "postgres", source)}
	events, url := httpInbox(t)
	r.write("CREATE TABLE clicks (n int); INSERT INTO clicks VALUES (0)", "CREATE UNLOGGED TABLE cache (n int)",
		"CREATE TABLE seats (n int PRIMARY KEY DEFERRABLE)")
	file := func(targets string) string {
		return fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{name: copy, url: %q}, %s]}`,
			source.url(), r.tg.url, targets)
	}
	r.apply(file(""))
	r.wait("copy")
	refused := filepath.Join(t.TempDir(), "refused.yaml")
	check(t, os.WriteFile(refused, []byte(file(fmt.Sprintf("{name: http, url: %q}", url))), 0o600))
	text, err := r.pipeline("plan", "-f", refused).CombinedOutput()
	if err == nil || !strings.Contains(string(text), "SET LOGGED") {
		t.Errorf("the plan takes an unlogged table: %s", text)
	}
	r.apply(file(fmt.Sprintf(`{name: http, url: %q, tables: [clicks, seats]},
		{name: kafka, url: "kafka:///out", tables: [clicks]}`, url)))
	r.wait("copy")

	var want []string
	for n := 1; n <= 300; n++ {
		if n == 150 {
			r.Kill()
			r.start()
		}
		r.write(fmt.Sprintf("INSERT INTO clicks VALUES (%d); SELECT pg_sleep(0.01)", n)) // reloads run meanwhile
		want = append(want, fmt.Sprint("INSERT ", n))
	}
	r.write("INSERT INTO seats VALUES (1)")
	r.wait("copy")
	awaitRows(t, r.tg.sql, "SELECT count(*) AS rows FROM clicks", "301")
	r.write("TRUNCATE clicks; INSERT INTO clicks VALUES (7), (7)")
	r.wait("copy")
	want = append(want, "TRUNCATE", "INSERT 7", "INSERT 7")
	requireChanges(t, "the endpoint", receivedChanges(t, events, "clicks", "n"), want...)
	requireChanges(t, "the endpoint", receivedChanges(t, events, "seats", "n"), "INSERT 1")
	requireChanges(t, "the topic", r.publishedChanges("out", "n"), append([]string{"INSERT 0"}, want...)...)
	awaitRows(t, r.tg.sql, "SELECT n FROM clicks", "7", "7")
	r.requireNothingMissed()

	r.write("ALTER TABLE clicks REPLICA IDENTITY FULL", "INSERT INTO clicks VALUES (8)")
	r.wait("copy")
	r.write("DELETE FROM clicks WHERE n = 8")
	r.wait("copy")
	requireChanges(t, "the endpoint", receivedChanges(t, events, "clicks", "n"),
		append(want, "INSERT 8", "DELETE 8")...)
	awaitRows(t, r.tg.sql, "SELECT n FROM clicks", "7", "7")
	r.requireNothingMissed()

	r.write("UPDATE seats SET n = 2") // the application's write must not fail
	r.awaitStatus("copy", "table public.seats has had updates, deletes or other changes")
	r.write("ALTER TABLE clicks REPLICA IDENTITY DEFAULT")
	r.await("the update to succeed", func() bool {
		_, err := source.db.Exec("UPDATE clicks SET n = 9")
		return err == nil
	})
	r.awaitStatus("copy", "table public.clicks has had updates, deletes or other changes")
	output(t, r.pipeline("delete", "copy", "--clean"))
	awaitRows(t, source, "SELECT count(*) AS publications FROM pg_publication", "0")
}

func TestEventsOfNewTables(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source := sourceServer(t, kind)(t)
			r := tableRun{node: startNode(t), source: source, tg: newTarget(t, "postgres", source)}
			events, url := httpInbox(t)
			apply := func(tables string) {
				r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], tables: [%s], targets: [
					{name: copy, url: %q}, {name: http, url: %q}, {name: kafka, url: "kafka:///out.${table}"}]}`,
					source.url(), tables, r.tg.url, url))
				r.wait("copy")
			}
			r.write("CREATE TABLE new_0 (n int PRIMARY KEY)", "CREATE TABLE old (n int PRIMARY KEY)",
				"INSERT INTO old VALUES (1)")
			apply(`"new_*"`)
			r.write("CREATE TABLE new_1 (n int PRIMARY KEY)", "INSERT INTO new_1 VALUES (1)",
				"CREATE TABLE new_2 AS SELECT n FROM old")
			want := []string{"INSERT 1"}
			for n := 2; n <= 200; n++ { // the source notices the tables meanwhile
				r.write(fmt.Sprintf("INSERT INTO new_1 VALUES (%d)", n),
					fmt.Sprintf("INSERT INTO new_2 VALUES (%d)", n))
				if source.isPostgres() {
					r.write("SELECT pg_sleep(0.03)")
				}
				want = append(want, fmt.Sprint("INSERT ", n))
			}
			r.wait("copy")
			r.Kill()
			r.write("CREATE TABLE new_3 (n int PRIMARY KEY)", "INSERT INTO new_3 VALUES (1)")
			r.start()
			r.wait("copy")
			apply(`"new_*", old`)
			for _, table := range []string{"new_1", "new_2"} {
				requireChanges(t, "the endpoint", receivedChanges(t, events, table, "n"), want...)
				requireChanges(t, "the topic", r.publishedChanges("out."+table, "n"), want...)
				awaitRows(t, r.tg.sql, "SELECT count(*) AS rows FROM "+table, "200")
			}
			requireChanges(t, "the endpoint", receivedChanges(t, events, "new_3", "n"), "INSERT 1")
			requireChanges(t, "the endpoint", receivedChanges(t, events, "old", "n"))
			requireChanges(t, "the topic", r.publishedChanges("out.old", "n"), "INSERT 1")
			r.requireNothingMissed()
		})
	}
}

func TestFailedLookUpWritesNoNull(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{node: startNode(t), source: source}
	kept, mapped, history := newTarget(t, "postgres", source), newTarget(t, "postgres", source),
		newTarget(t, "postgres", source)
	events, url := httpInbox(t)
	r.write("CREATE TABLE t (id int PRIMARY KEY, closed bool, body text NOT NULL)",
		"ALTER TABLE t ALTER body SET STORAGE EXTERNAL",
		"INSERT INTO t SELECT n, false, repeat('x', 3000) FROM generate_series(1, 3) n")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{name: kept, url: %q, shape: soft-delete},
		{name: mapped, url: %q, shape: soft-delete, steps: [{mapping: 'row.with({"size": size(row.body)})'}]},
		{name: history, url: %q, shape: history}, {name: http, url: %q}]}`,
		source.url(), kept.url, mapped.url, history.url, url))
	r.wait("copy")
	r.write("UPDATE t SET closed = true WHERE id = 1; DELETE FROM t WHERE id = 1",
		"UPDATE t SET closed = true WHERE id = 2; UPDATE t SET id = 20 WHERE id = 2",
		"INSERT INTO t VALUES (4, false, repeat('x', 3000)); UPDATE t SET closed = true WHERE id = 4; "+
			"DELETE FROM t WHERE id = 4")
	r.wait("copy")
	const closed = "SELECT id || ' ' || %s AS closed FROM t WHERE closed ORDER BY id"
	want := []string{"1 3000", "2 3000", "20 3000", "4 3000"}
	awaitRows(t, kept.sql, fmt.Sprintf(closed, "length(body)"), want...)
	awaitRows(t, mapped.sql, fmt.Sprintf(closed, "size"), want...)
	awaitRows(t, history.sql, fmt.Sprintf(closed, "length(body)"), want...)
	awaitRows(t, history.sql, "SELECT DISTINCT length(body) AS size FROM t", "3000")
	body := strings.Repeat("x", 3000)
	updates := slices.DeleteFunc(receivedChanges(t, events, "t", "body"), func(c string) bool { return c[0] != 'U' })
	requireChanges(t, "the endpoint", updates, "UPDATE without body", "UPDATE "+body, "UPDATE "+body)
}

func TestLookUpAfterAMigration(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{node: startNode(t), source: source, tg: newTarget(t, "postgres", source)}
	events, url := httpInbox(t)
	r.write("CREATE TABLE t (id int PRIMARY KEY, n int, body text)", "ALTER TABLE t ALTER body SET STORAGE EXTERNAL",
		"INSERT INTO t SELECT n, 0, repeat('x', 3000) FROM generate_series(1, 2) n")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}],
		targets: [{name: copy, url: %q}, {name: http, url: %q}]}`, source.url(), r.tg.url, url))
	r.wait("copy")
	r.write("UPDATE t SET n = 1 WHERE id = 1; UPDATE t SET id = 20, n = 2 WHERE id = 2; " +
		"ALTER TABLE t RENAME body TO note")
	r.wait("copy")
	awaitRows(t, r.tg.sql, "SELECT concat_ws(' ', id, n, length(note)) AS row FROM t ORDER BY id",
		"1 1 3000", "20 2 3000")
	requireChanges(t, "the endpoint", receivedChanges(t, events, "t", "id"), "UPDATE 1", "DELETE 2", "INSERT 20")

	r.write("UPDATE t SET n = 3 WHERE id = 1; REVOKE SELECT ON t FROM CURRENT_USER")
	r.awaitStatus("copy", "copy: failed", "GRANT SELECT", "pipeline resume copy")
	r.write("GRANT SELECT ON t TO CURRENT_USER")
	r.command("resume", "copy")
	r.await("the update", func() bool { return len(receivedChanges(t, events, "t", "note")) == 4 })
	requireChanges(t, "the endpoint", receivedChanges(t, events, "t", "note")[3:], "UPDATE "+strings.Repeat("x", 3000))
	r.requireNothingMissed()
}

// The mapping fails on the empty stand-in for the text, and the filter would pass it.
func TestStepWithoutLostValue(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := tableRun{node: startNode(t), source: source, tg: newTarget(t, "postgres", source)}
	events, url := httpInbox(t)
	kept := newTarget(t, "postgres", source)
	const sized = `{mapping: 'row.with({"share": 9000 / size(row.body)})'}`
	r.write("CREATE TABLE t (id int PRIMARY KEY, n int, doc jsonb, body text)",
		"ALTER TABLE t ALTER doc SET STORAGE EXTERNAL, ALTER body SET STORAGE EXTERNAL",
		"INSERT INTO t VALUES (1, 0, jsonb_build_object('kind', repeat('x', 3000)), repeat('secret', 500))")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [
		{name: copy, url: %q, steps: [%s]}, {name: kept, url: %q, shape: soft-delete, steps: [%[3]s]},
		{name: http, url: %[5]q, steps: [{mapping: '!row.body.contains("secret")'}]}]}`,
		source.url(), r.tg.url, sized, kept.url, url))
	r.wait("copy")
	r.write("UPDATE t SET n = 1; DELETE FROM t")
	r.awaitStatus("copy", "could no longer read values of table public.t", "http: degraded", "kept: degraded")
	doctorAsks := func() bool {
		out, _ := r.node.command("doctor").CombinedOutput() // it exits with 1 for a warning
		return strings.Contains(string(out), "[changes-missed]")
	}
	if !doctorAsks() {
		t.Error("doctor does not name the question")
	}
	r.command("missed", "accept", "copy")
	r.wait("copy")
	if doctorAsks() {
		t.Error("doctor names the question after its answer")
	}
	awaitRows(t, r.tg.sql, "SELECT count(*) AS rows FROM t", "0")
	if got := receivedChanges(t, events, "t", "id"); slices.Contains(got, "UPDATE 1") {
		t.Errorf("the filter has passed a secret row: %q", got)
	}
}

func TestFailedLookUpInOtherTargets(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"clickhouse", "iceberg"} {
		t.Run(kind, func(t *testing.T) {
			source := postgresDatabase(t, "REPLICATION")
			r := tableRun{node: startNode(t), source: source, tg: newTarget(t, kind, source)}
			r.write("CREATE TABLE t (id int PRIMARY KEY, n int, body text)",
				"ALTER TABLE t ALTER body SET STORAGE EXTERNAL", "INSERT INTO t VALUES (1, 0, repeat('x', 3000))")
			r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{url: %q, shape: soft-delete}]}`,
				source.url(), r.tg.url))
			r.wait("copy")
			r.write("UPDATE t SET n = 1; DELETE FROM t")
			if kind == "iceberg" { // it cannot keep the text, and so skips the update
				r.awaitStatus("copy", "copy: degraded", "REPLICA IDENTITY FULL", "millrace pipeline missed accept")
				r.prints("no longer has the rows", "missed", "send", "copy")
				r.command("missed", "accept", "copy")
			}
			r.wait("copy")
			if rows := r.rowsOf("t"); len(rows) != 1 || strings.Count(fmt.Sprint(rows[0]["body"]), "x") != 3000 {
				t.Errorf("the kept row has lost its text: %.200v", rows)
			}
		})
	}
}
