package pipelinetest

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// requireQuestion compares the copies, and expects that the next wait fails with a question.
func (n node) requireQuestion(pipeline string, parts ...string) {
	n.t.Helper()
	if out, err := n.pipeline("verify", pipeline).CombinedOutput(); err == nil {
		n.t.Fatalf("the comparison finds nothing:\n%s", out)
	}
	out, err := n.pipeline("wait", pipeline, "--timeout", waitLimit.String()).CombinedOutput()
	status, _ := n.pipeline("status", pipeline).CombinedOutput() // An unhealthy pipeline gives an exit code.
	for _, part := range append(parts, "repair-unconfirmed") {
		if err == nil || !strings.Contains(string(status), part) {
			n.t.Fatalf("wait ends with %v, and the status must have %q:\n%s\n%s", err, part, out, status)
		}
	}
}

func (n node) checkMetrics(samples ...string) error {
	response, err := http.Get(n.REST + "/metrics")
	check(n.t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	for _, sample := range samples {
		if !strings.Contains(string(text), "\nmillrace_pipeline_"+sample) {
			return fmt.Errorf("the metrics lack %s: %q", sample, regexp.MustCompile(`\nmillrace_pipeline_.*`).FindAll(text, -1))
		}
	}
	return err
}

// TestRepairsAsk lets a new function and an application make copies differ.
func TestRepairsAsk(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, state text);
		INSERT INTO orders SELECT generate_series(1, 1000), 'open';
		CREATE TABLE users (id int PRIMARY KEY, email text, phone text); INSERT INTO users VALUES (1, 'a@b', '555')`)
	here, err := filepath.Abs(".")
	check(t, err)
	mask := func(column string) {
		output(t, n.command("function", "deploy", "mask-column", "--env", "COLUMN="+column, "--start-timeout", "2m",
			"--command", testkit.PythonWith(t, "grpc")+" -B "+here+"/testdata/mask_column.py",
			"--env", "PYTHONPATH="+here+"/../../../sdk/python/src"))
	}
	mask("email")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: "%s"}], steps: [{function: mask-column, tables: [users]}],
		targets: [{name: a, url: "%s"}]}`, source.url(), tg.url))
	n.wait("p")

	mask("phone")
	n.requireQuestion("p", "another version of a function", "changed id=1", "pipeline confirm p public.users --target a")
	requireTexts(t, "unconfirmed", tg.sql.texts(t, "SELECT email, phone FROM users"), "hidden 555")
	check(t, n.checkMetrics(`waiting_confirmations{pipeline="p",target="a"} 1`, `state{pipeline="p",state="degraded"} 1`))
	output(t, n.pipeline("confirm", "p", "public.users", "--target", "a"))
	n.wait("p")
	requireTexts(t, "confirmed", tg.sql.texts(t, "SELECT email, phone FROM users"), "a@b hidden")
	check(t, n.checkMetrics(`repaired_rows_total{effect="written",pipeline="p",target="a"} 1`))

	execute(t, tg.sql.db, `UPDATE orders SET state = 'paid' WHERE id <= 900; DELETE FROM orders WHERE id = 1000;
		INSERT INTO orders SELECT generate_series(1001, 1200), 'new'`)
	n.requireQuestion("p", "1 missing, 200 extra, 900 changed", "pipeline keep p public.orders")
	output(t, n.pipeline("keep", "p", "orders"))
	n.Kill() // the next leader has the answer
	n.start()
	n.wait("p")
	const states = "SELECT state, count(*) FROM orders GROUP BY state"
	requireTexts(t, "kept", tg.sql.texts(t, states), "new 200", "open 100", "paid 900")

	output(t, n.pipeline("table", "reload", "p", "orders"))
	n.wait("p")
	requireTexts(t, "given up", tg.sql.texts(t, states), "open 1000")

	output(t, n.pipeline("pause", "p"))
	testkit.Eventually(t, time.Minute, "the retained log is measured", func() error {
		return n.checkMetrics(`retained_log_bytes{pipeline="p",source="source"}`)
	})
}

// TestOlderDumpAsks restores a source, whose tables then have other identities and older rows.
func TestOlderDumpAsks(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const dump = `DROP TABLE IF EXISTS orders, notes;
		CREATE TABLE orders (id int PRIMARY KEY, g int); INSERT INTO orders SELECT generate_series(1, %[1]d), 7;
		CREATE TABLE notes (v int); INSERT INTO notes SELECT generate_series(1, %[1]d)`
	source := sourceServer(t, "postgres")(t)
	r := emptySourceRun{tg: newTarget(t, "postgres", source), source: source, node: startNode(t)}
	r.from.schema, r.targets = "public", []target{r.tg}
	r.write(fmt.Sprintf(dump, 200))
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], steps: [{sum: {table: orders, by: [g]}}],
		targets: [{name: a, url: %q}, {name: events, url: "kafka:///"}]}`, source.url(), r.tg.url))
	r.wait("copy")
	r.loseLog(fmt.Sprintf(dump, 50))
	r.awaitQuestions("orders", "totals", "notes")
	const content = "SELECT (SELECT count(*) FROM orders), row_count FROM totals"
	requireTexts(t, "unanswered", r.tg.sql.texts(t, content), "200 200")
	r.answer("keep", "notes")
	r.answer("confirm", "orders", "totals")
	r.acceptMissed("copy")
	check(t, r.checkMetrics(`missed_events_total{pipeline="copy",target="events"} 1`))
	requireTexts(t, "answered", r.tg.sql.texts(t, content), "50 50")
	r.awaitStatus("copy", "before its comparison")
	backup := regexp.MustCompile(`notes__old_\w+`).FindString(string(r.status()))
	requireTexts(t, "without a key", r.tg.sql.texts(t, "SELECT count(*) FROM "+backup), "200")
}
