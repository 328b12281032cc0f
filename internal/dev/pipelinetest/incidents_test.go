package pipelinetest

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestIncidents lets a pipeline with a trimmed topic get a target with a sum, lose a target's tables,
// and lose the slot of its stopped source. It must recover without a person, and remember it.
func TestIncidents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	first, second, n := newTarget(t, "postgres", source), newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, "CREATE TABLE t (id int PRIMARY KEY, g int); INSERT INTO t VALUES (1, 7), (2, 7)")
	apply := func(more string) {
		n.apply(fmt.Sprintf(`{pipeline: p, retention: 10s, sources: [{url: "%s"}], targets: [{name: a, url: "%s"}, %s]}`,
			source.url(), first.url, more))
		n.wait("p")
	}
	apply("")
	topic := regexp.MustCompile(`millrace\.p\.source\.\w+`).Find(output(t, n.command("topic", "list")))
	testkit.Eventually(t, time.Minute, "the load leaves Kafka", func() error {
		out := output(t, n.command("topic", "tail", string(topic), "--from-beginning", "--follow=false"))
		if strings.Contains(string(out), "id=2") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	apply(`{name: b, url: "` + second.url + `", steps: [{sum: {table: t, by: [g]}}]}`)
	awaitRows(t, second.sql, "SELECT g, row_count FROM totals", "7 2")

	execute(t, second.sql.db, "DROP OWNED BY current_user CASCADE")
	execute(t, source.db, "INSERT INTO t VALUES (3, 7)")
	awaitRows(t, second.sql, "SELECT g, row_count FROM totals", "7 3")
	n.awaitStatus("p", "p: streaming", "b: Records were lost, so Millrace starts")

	// A paused task would keep its connection, and notice the loss by itself.
	output(t, n.command("connector", "stop", strings.TrimPrefix(string(topic), "millrace.")))
	testkit.Eventually(t, time.Minute, "the slot is dropped", func() error {
		_, err := source.db.Exec(`SELECT pg_drop_replication_slot(slot_name)
			FROM pg_replication_slots WHERE database = current_database()`)
		return err
	})
	execute(t, source.db, "DELETE FROM t WHERE id = 1")
	n.awaitStatus("p", "The server has no usable slot")
	output(t, n.pipeline("resume", "p"))
	awaitRows(t, first.sql, "SELECT id FROM t", "2", "3")
	awaitRows(t, second.sql, "SELECT g, row_count FROM totals", "7 2")
	n.awaitStatus("p", "p: streaming", "Table public.t was loaded again")
	n.Kill()
	n.start()
	n.awaitStatus("p", "p: streaming", "b: Records were lost, so Millrace starts",
		"The server has no usable slot")
	output(t, n.command("verify", "topic", string(topic))) // trimmed records are not missing
}
