package pipelinetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// takeChanges returns the distinct changes that an endpoint has got since the last call.
func takeChanges(t *testing.T, endpoint *inbox, taken *int) (changes []string) {
	bodies := endpoint.all()
	for _, body := range bodies[*taken:] {
		var batch []struct{ Value json.RawMessage }
		check(t, json.Unmarshal([]byte(body), &batch))
		for _, message := range batch {
			changes = append(changes, canalChange(t, message.Value))
		}
	}
	*taken = len(bodies)
	return slices.Compact(slices.Sorted(slices.Values(changes)))
}

// acceptMissed answers the targets of events until the pipeline has caught up. One loss can ask for
// its tables at different times.
func (n node) acceptMissed(pipeline string) {
	n.t.Helper()
	n.awaitStatus(pipeline, "millrace pipeline missed")
	tableRun{node: n}.await("the pipeline to catch up", func() bool {
		_ = n.pipeline("missed", "accept", pipeline).Run() // it fails while no target asks
		return n.pipeline("wait", pipeline, "--timeout", "20s").Run() == nil
	})
}

// TestMissedEvents loses a part of the log. Two endpoints must ask, also after a kill, and each
// gets only the rows of its own answer.
func TestMissedEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for kind, series := range map[string]string{"postgres": "generate_series(1, 500)", "mariadb": "seq_1_to_500"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source := sourceServer(t, kind)(t)
			r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
			r.write("CREATE TABLE t (id int PRIMARY KEY, v int DEFAULT 0)", "INSERT INTO t (id) SELECT * FROM "+series,
				"CREATE TABLE uncopied (id int PRIMARY KEY)", "INSERT INTO uncopied VALUES (1), (2)",
				"CREATE TABLE quiet (id int PRIMARY KEY)", "INSERT INTO quiet VALUES (1)")
			cache, cacheURL := httpInbox(t)
			mails, mailsURL := httpInbox(t)
			file := fmt.Sprintf(`{pipeline: copy, sources: [{url: "%s"}], steps: [{mapping: 'row.id != 3'}], targets: [
				{name: db, url: "%s", tables: [t, quiet]}, {name: cache, url: "%s/in"}, {name: mails, url: "%s/in"}]}`,
				source.url(), r.tg.url, cacheURL, mailsURL)
			r.apply(file)
			r.wait("copy")

			r.loseLog("UPDATE t SET v = 1 WHERE id <= 3", "DELETE FROM t WHERE id = 500", "INSERT INTO t VALUES (0, 0)")
			requireQuestion := func(texts ...string) {
				t.Helper()
				out, err := r.pipeline("wait", "copy", "--timeout", waitLimit.String()).CombinedOutput()
				if err == nil || !strings.Contains(string(out), "has missed changes") {
					t.Fatalf("pipeline wait: %v\n%s", err, out)
				}
				r.awaitStatus("copy", append(texts, "copy: degraded")...)
			}
			requireQuestion("has found to differ (4)", "all rows of "+source.schema()+".uncopied")
			r.write("UPDATE t SET v = 2 WHERE id = 2")
			r.Kill()
			r.start()
			requireQuestion("millrace pipeline missed send copy --target cache")
			var cacheAt, mailsAt int
			requireTexts(t, "before an answer", takeChanges(t, cache, &cacheAt), "t UPDATE 2")

			r.prints("choose one with --target", "missed", "send", "copy")
			output(t, r.pipeline("missed", "send", "copy", "--target", "cache"))
			requireQuestion("--target mails")
			requireTexts(t, "the differences", takeChanges(t, cache, &cacheAt),
				"t INSERT 0", "t INSERT 1", "t INSERT 2", "t DELETE 500", "uncopied INSERT 1", "uncopied INSERT 2")

			r.apply(strings.Replace(file, "name: mails", "name: letters", 1))
			requireQuestion("--target letters")
			output(t, r.pipeline("missed", "accept", "copy"))
			r.wait("copy")
			r.awaitStatus("copy", "copy: streaming")
			requireTexts(t, "the other endpoint", takeChanges(t, mails, &mailsAt), "t UPDATE 2")
			requireTexts(t, "after the answers", takeChanges(t, cache, &cacheAt))
		})
	}
}

// TestNewCascadeAsksOnlyAfterALoss adds foreign keys on MariaDB, whose binlog lacks their cascades.
// That alone must not need a person. A cascade that runs before the source knows its key must.
func TestNewCascadeAsksOnlyAfterALoss(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "mariadb")(t)
	r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
	const cascade = "FOREIGN KEY (a) REFERENCES a (id) ON DELETE CASCADE"
	r.write("CREATE TABLE a (id int PRIMARY KEY)", "INSERT INTO a VALUES (1), (2)",
		"CREATE TABLE b (id int PRIMARY KEY, a int)", "INSERT INTO b VALUES (1, 1)",
		"CREATE TABLE c (id int PRIMARY KEY, a int)", "INSERT INTO c VALUES (2, 2)")
	hook, hookURL := httpInbox(t)
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: "%s"}], targets: [{name: db, url: "%s"},
		{name: hook, url: "%s/in"}]}`, source.url(), r.tg.url, hookURL))
	r.wait("copy")

	r.write("ALTER TABLE b ADD "+cascade, "CREATE TABLE d (id int PRIMARY KEY, a int, "+cascade+")")
	r.wait("copy")
	r.write("DELETE FROM a WHERE id = 1")
	r.wait("copy")
	r.awaitStatus("copy", "copy: streaming")
	var taken int
	requireTexts(t, "a known cascade", takeChanges(t, hook, &taken), "a DELETE 1", "b DELETE 1")

	r.command("pause", "copy")
	r.awaitStatus("copy", "copy: paused")
	r.write("ALTER TABLE c ADD "+cascade, "DELETE FROM a WHERE id = 2")
	r.command("resume", "copy")
	r.awaitStatus("copy", "copy: degraded", "millrace pipeline missed send copy")
}

// TestTableMovesIn changes the type of a key, which loses no change. Then a table with rows enters
// the captured schema. PostgreSQL sends these rows, and on MariaDB the target asks.
func TestTableMovesIn(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for kind, widen := range map[string]string{"postgres": "ALTER id TYPE bigint", "mariadb": "MODIFY id bigint"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := tableRun{node: startNode(t), source: sourceServer(t, kind)(t)}
			r.write("CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1)",
				"CREATE TABLE staged (id int PRIMARY KEY)", "INSERT INTO staged VALUES (7)")
			hook, hookURL := httpInbox(t)
			r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: "%s"}], exclude: [staged],
				targets: [{url: "%s/in"}]}`, r.source.url(), hookURL))
			r.wait("copy")
			r.write("ALTER TABLE t " + widen)
			r.wait("copy")
			r.write("ALTER TABLE staged RENAME TO x")
			if kind == "mariadb" {
				r.awaitStatus("copy", "copy: degraded", "has got the rows of table")
				r.command("missed", "send", "copy")
			}
			r.wait("copy")
			var taken int
			requireTexts(t, "the events", takeChanges(t, hook, &taken), "x INSERT 7")
		})
	}
}

// TestReloadKeepsASkippedRow skips a row of a reload at a failed step. The source still has that
// row, so the copy must keep it.
func TestReloadKeepsASkippedRow(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const (
		fails    = `{mapping: 'origin != "reload" || 10 / (row.id - 2) != 7'}`
		tolerant = ", config: {errors.tolerance: all}"
		join     = "{join: {table: t, with: {u: {table: u, on: id=id, columns: [name]}}}}"
	)
	ownConnector := strings.TrimSuffix(fails, "}") + ", own_connector: true" + tolerant + "}"
	for name, c := range map[string]struct{ source, steps, target string }{
		"in the source":           {steps: fails},
		"in the sink":             {target: ", steps: [" + fails + "]"},
		"before a join":           {steps: fails + ", " + join},
		"tolerated in the source": {source: tolerant, steps: fails + ", " + join},
		"tolerated in a step":     {steps: ownConnector},
		"tolerated in the sink":   {target: ", steps: [" + fails + "]" + tolerant},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source := postgresDatabase(t, "REPLICATION")
			r := tableRun{startNode(t), source, newTarget(t, "postgres", source)}
			r.write("CREATE TABLE t (id int PRIMARY KEY, v int)", "INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
				"CREATE TABLE u (id int PRIMARY KEY, name text)")
			r.apply(fmt.Sprintf(`{pipeline: copy, verify: {every: "off"}, sources: [{url: "%s"%s}], steps: [%s],
				targets: [{url: "%s"%s}]}`, source.url(), c.source, c.steps, r.tg.url, c.target))
			r.wait("copy")
			r.command("table", "reload", "copy", "t")
			if strings.HasPrefix(name, "tolerated") {
				r.awaitStatus("copy", "public.t was loaded again")
			} else {
				r.awaitStatus("copy", "id=2")
				r.command("suspended", "skip", "copy", "t")
			}
			r.write("INSERT INTO t VALUES (4, 0)") // it follows the end of the reload
			awaitRows(t, r.tg.sql, "SELECT count(*) AS n FROM t WHERE id = 4", "1")
			found, err := r.tg.sql.query("SELECT id FROM t")
			check(t, err)
			requireTexts(t, "the copy", found.texts("id"), "1", "2", "3", "4")
		})
	}
}
