package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestRemovalFreesTheSource(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY)")
	file := func(name, config string) string {
		return fmt.Sprintf("{pipeline: %s, sources: [{url: %q, config: {%s}}], targets: [{url: 'kafka:///%[1]s'}]}",
			name, source.url(), config)
	}
	create := func(name, config string) {
		n.apply(file(name, config))
		n.wait(name)
	}
	const slots = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database() ORDER BY 1"
	requireNothing := func() {
		t.Helper()
		requireTexts(t, "the slots", source.texts(t, slots))
		requireTexts(t, "the publications", source.texts(t, "SELECT pubname FROM pg_publication"))
	}
	name := func(role string) string { return role + strings.TrimPrefix(source.user, "u") } // slots share a server

	create(name("a"), "")
	n.apply(file(name("a"), "slot.name: "+name("named")))
	awaitRows(t, source, slots, name("named"))
	output(t, n.pipeline("delete", name("a")))
	requireNothing()

	execute(t, source.db, "CREATE PUBLICATION own FOR TABLE t")
	execute(t, source.db, "SELECT pg_create_logical_replication_slot('"+name("own")+"', 'pgoutput')")
	create(name("b"), "publication.name: own, slot.name: "+name("own"))
	n.prints("pg_drop_replication_slot('"+name("own")+"')", "delete", name("b"), "--clean")
	execute(t, source.db, "SELECT pg_drop_replication_slot('"+name("own")+"')")
	execute(t, source.db, "DROP PUBLICATION own")

	create(name("c"), "")
	abandoned := source.texts(t, slots)[0]
	create(name("d"), "")
	output(t, n.pipeline("delete", name("c"), "--keep-slots"))
	output(t, n.pipeline("pause", name("d")))
	out, _ := n.command("doctor").CombinedOutput() // it exits with 1 for a warning
	if text := string(out); !strings.Contains(text, "pg_drop_replication_slot('"+abandoned+"')") ||
		!strings.Contains(text, "of the server's log") || strings.Contains(text, "slot millrace_"+name("d")) {
		t.Errorf("doctor must name only the slot %s:\n%s", abandoned, out)
	}

	output(t, n.pipeline("resume", name("d"))) // its deletion first reads the slot to its end
	create(name("c"), "")                      // it takes the slot over
	dir := t.TempDir()
	check(t, os.WriteFile(filepath.Join(dir, "c.yaml"), []byte(file(name("c"), "")), 0o600))
	output(t, n.command("apply", "--prune", "-f", dir))
	requireTexts(t, "the slots after pruning", source.texts(t, slots), abandoned)
	output(t, n.pipeline("delete", name("c"), "--clean"))
	requireNothing()

	target := postgresDatabase(t, "")
	n.apply(fmt.Sprintf("{pipeline: %s, sources: [{url: %q}], targets: [{url: %q}]}", name("e"), source.url(),
		target.url()))
	n.wait(name("e"))
	output(t, n.pipeline("cutover", name("e")))
	awaitRows(t, source, "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()", "0")
}
