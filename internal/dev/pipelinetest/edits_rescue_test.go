package pipelinetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// A reload that keeps its source still corrects a copy, and ends the loss of the source's topic.
func TestReloadRescuesBesideEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := startEditRun(t, source, source.url())
	execute(t, r.tg.sql.db, "UPDATE orders SET total = 9; INSERT INTO orders (id, total) VALUES (-1, 1)")
	r.command("reload", "copy")
	r.requireEachEventOnce()
	r.requireEqual("copy", source, r.tg)

	admin, err := kafka.NewAdmin(t.Context(), r.embeddedKafka())
	check(t, err)
	defer admin.Close()
	for name := range strings.FieldsSeq(string(output(t, r.node.command("topic", "list")))) {
		if strings.HasPrefix(name, "millrace.copy.source.") {
			check(t, admin.DeleteTopic(t.Context(), name))
		}
	}
	r.command("reload", "copy")
	r.awaitStatus("copy", "Records were lost on their way",
		"millrace pipeline missed send copy public.orders --target hook")
	output(t, r.pipeline("missed", "accept", "copy"))
	r.wait("copy")
	r.write("DELETE FROM orders WHERE id = 1")
	r.requireEqual("copy", source, r.tg)
}

// A target that has joined without a load keeps getting changes when it asks for loads.
func TestAddedOriginKeepsEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, trail := postgresDatabase(t, "REPLICATION"), t.TempDir()
	r := startEditRun(t, source, source.url())
	r.edit("{name: dw", fmt.Sprintf(`{name: later, url: "audit://%s", origins: [log]}, {name: dw`, trail))
	r.wait("copy")
	r.underWrites(func() { r.edit("[log]", "[log, load]") })
	r.wait("copy")
	r.underWrites(func() {})
	r.wait("copy")
	requireTexts(t, "audit log", auditedChanges(t, trail), r.inserted...)
}
