package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Two targets hold the same row. One skips it, and the other gets it behind a new mask.
func TestSkipForOneTarget(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, status text); CREATE TABLE b (LIKE a INCLUDING ALL)")
	file := func(shared, keys string) string {
		return fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [%s], targets: [
			{name: one, url: "kafka:///one", when: %q},
			{name: two, url: "kafka:///two", when: %[3]q, on_error: suspend-row, %s}]}`,
			source.url(), shared, failingCondition, keys)
	}
	says := func(want string, args ...string) {
		t.Helper()
		if out, _ := n.command(args...).CombinedOutput(); !strings.Contains(string(out), want) {
			t.Fatalf("%v lacks %q:\n%s", args, want, out)
		}
	}
	warns := func(want, text string) {
		t.Helper()
		path := filepath.Join(t.TempDir(), "p.yaml")
		check(t, os.WriteFile(path, []byte(text), 0o600))
		says(want, "apply", "--dry-run", "-f", path)
	}
	n.apply(file("", ""))
	n.wait("p")
	execute(t, source.db, "INSERT INTO a VALUES (1, 'bad')")
	n.awaitStatus("p", "skip --target one p public.a", "skip --target two --row-key id=1 p public.a")
	says("skip --target two p public.a", "pipeline", "suspended", "skip", "p", "a")
	output(t, n.pipeline("suspended", "skip", "--target", "one", "p", "public.a"))
	n.awaitStatus("p", "public.a one: streaming")

	const mask = `{mapping: "row.change('status', 'masked')"}`
	warns("Changes of public.a still wait in Kafka", file("", "tables: [b]"))
	n.apply(file(mask, ""))
	n.wait("p")
	says("masked", "topic", "tail", "two", "--from-beginning", "--follow=false")
	n.Kill()
	n.start()
	n.awaitStatus("p", "public.a for target one: row id=1")
}

// A copy that lacks a skipped change stays doubted after a crash, until the row is corrected or a user answers.
func TestCopyLacksSkippedChange(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	tg, n := newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, v text); CREATE TABLE b (LIKE a INCLUDING ALL)")
	const step = `mapping: 'row.v != "bad" ? keep : fail("bad value")'`
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [{%s, tables: [a]}],
		targets: [{name: copy, url: %q, steps: [{%[2]s, tables: [b]}]}]}`, source.url(), step, tg.url))
	n.wait("p")
	for _, table := range []string{"public.a", "public.b"} {
		execute(t, source.db, "INSERT INTO "+table+" VALUES (1, 'bad')")
		n.awaitStatus("p", "row id=1 of table "+table)
		output(t, n.pipeline("suspended", "skip", "p", table))
		n.awaitStatus("p", "discarded changes of table "+table)
	}
	n.Kill()
	n.start()
	n.awaitStatus("p", "p: degraded", "pipeline keep p public.a", "pipeline confirm p public.b")
	output(t, n.pipeline("keep", "p", "public.a"))
	execute(t, source.db, "UPDATE b SET v = 'good'")
	output(t, n.pipeline("confirm", "p", "public.b"))
	n.wait("p")
	requireTexts(t, "corrected", tg.sql.texts(t, "SELECT v FROM b"), "good")
	status := string(output(t, n.pipeline("status", "p")))
	if strings.Count(status, "fails for some rows") != 1 || strings.Count(status, "asked to skip") != 2 {
		t.Errorf("the status after the skips:\n%s", status)
	}
}
