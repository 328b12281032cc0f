package pipelinetest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// editRun has a pipeline with targets of events, whose file a test edits while an application writes.
type editRun struct {
	tableRun
	file, trail string
	hook        *inbox
	// inserted has the application's changes.
	inserted []string
}

func startEditRun(t *testing.T, source *database, url string) *editRun {
	r := &editRun{
		source: source, node: startNode(t), tg: newTarget(t, "postgres", source), trail: t.TempDir(),
	}
	r.write(strings.Split(ordersTable, ";")...)
	hook, hookURL := httpInbox(t)
	r.hook = hook
	r.file = fmt.Sprintf(`{pipeline: copy, steps: [], sources: [{url: %q, name: source}], targets: [
		{name: dw, url: %q}, {name: trail, url: "audit://%s"}, {name: hook, url: "%s/in"},
		{name: topics, url: "kafka:///${table}"}]}`, url, r.tg.url, r.trail, hookURL)
	r.apply(r.file)
	r.wait("copy")
	return r
}

// edit replaces pairs of texts in the file, and applies it.
func (r *editRun) edit(pairs ...string) {
	r.t.Helper()
	edited := strings.NewReplacer(pairs...).Replace(r.file)
	if edited == r.file {
		r.t.Fatalf("the file lacks %q", pairs[0])
	}
	r.file = edited
	r.apply(edited)
}

// underWrites runs a function while the application inserts rows.
func (r *editRun) underWrites(run func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	ended := make(chan error)
	go func() {
		for pace := time.Tick(20 * time.Millisecond); ; <-pace {
			id := len(ordersLoad) + len(r.inserted) + 1
			_, err := r.source.db.Exec(fmt.Sprintf("INSERT INTO orders VALUES (%d, 0)", id))
			r.inserted = append(r.inserted, fmt.Sprint("orders INSERT ", id))
			if err != nil || ctx.Err() != nil {
				ended <- err
				return
			}
		}
	}()
	defer func() {
		cancel()
		check(r.t, <-ended)
	}()
	run()
}

// requireEachEventOnce checks all targets of events.
func (r *editRun) requireEachEventOnce() {
	r.t.Helper()
	r.wait("copy")
	var posted []string
	for _, body := range r.hook.all() {
		var batch []struct{ Value json.RawMessage }
		check(r.t, json.Unmarshal([]byte(body), &batch))
		for _, message := range batch {
			posted = append(posted, canalChange(r.t, message.Value))
		}
	}
	requireTexts(r.t, "endpoint", posted, r.inserted...)
	all := slices.Concat(ordersLoad, r.inserted)
	requireTexts(r.t, "topic", r.topicChanges("orders"), all...)
	requireTexts(r.t, "audit log", auditedChanges(r.t, r.trail), all...)
}

// Edits and reloads neither lose nor repeat an event, also for a receiver that is down.
func TestEditsKeepEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source := sourceServer(t, kind)(t)
			r := startEditRun(t, source, source.url())
			r.hook.setDown(true)
			r.underWrites(func() {
				r.edit("name: topics", "name: bus", "name: hook", `name: api, steps: [{mapping: 'row.without("total")'}]`)
				r.edit(`/in"`, `/v2"`)
				r.command("reload", "copy")
			})
			r.hook.setDown(false)
			r.requireEachEventOnce()
			r.requireEqual("copy", source, r.tg)

			r.underWrites(func() { // this step needs a connector of its own
				r.edit("name: bus", `name: bus, steps: [{mapping: 'row.without("total")', on_error: suspend-row}]`)
			})
			r.requireEachEventOnce()
			if status := string(r.status()); strings.Contains(status, "The target lacks") {
				t.Errorf("the status reports missed changes:\n%s", status)
			}
		})
	}
}

func TestNewSourceKeepsEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, second := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "REPLICATION")
	execute(t, second.db, "CREATE TABLE orders (id int PRIMARY KEY, total int); INSERT INTO orders VALUES (-1, 1)")
	r := startEditRun(t, source, source.url())
	added := fmt.Sprintf(", {url: %q, name: second}", second.url())
	r.underWrites(func() { r.edit("name: source}", "name: source}"+added, "steps: []", "shard_column: shard") })
	r.wait("copy")
	requireTexts(t, "copy", r.tg.sql.texts(t, "SELECT count(*) FROM orders"), fmt.Sprint(len(r.inserted)+3))
	r.underWrites(func() { r.edit(added, "") })
	r.wait("copy")
	want := slices.Concat(ordersLoad, r.inserted, []string{"orders INSERT -1"})
	requireTexts(t, "audit log", auditedChanges(t, r.trail), want...)
}

// A source continues on a promoted replica. PostgreSQL's has no slot, so the status must report a gap.
func TestMovedSourceKeepsEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newSourceServers(t, kind)
			s.setPassword()
			r := startEditRun(t, s.database, s.url(s.password))
			r.command("pause", "copy")
			r.awaitStatus("copy", "copy: paused")
			r.underWrites(func() {})
			if s.isPostgres() {
				execute(t, s.admin, "CHECKPOINT") // test servers commit without a flush
			}
			s.promote()
			r.edit(net.JoinHostPort(s.host, s.port), s.replicaAddr)
			r.command("resume", "copy")
			if kind == "mariadb" {
				r.requireEqual("copy", s.database, r.tg)
				r.requireEachEventOnce()
				return
			}
			r.awaitStatus("copy", "hook: The target has missed changes", "lost a part of its log")
			r.acceptMissed("copy")
			r.requireEqual("copy", s.database, r.tg)
			requireResult(t, s.database, "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")
		})
	}
}

// A target at a new address gets a load, and a reload removes the records from before a mask.
func TestNewDestinationAndPurge(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := startEditRun(t, source, source.url())
	r.write("UPDATE orders SET total = 918273 WHERE id = 1")
	r.wait("copy")
	moved := t.TempDir()
	r.edit(r.trail, moved, "kafka:///", "kafka:///new.")
	r.wait("copy")
	r.edit("steps: []", `steps: [{mapping: 'row.without("total")'}]`)
	r.wait("copy")
	stream := func() (records string) {
		for name := range strings.FieldsSeq(string(output(t, r.node.command("topic", "list")))) {
			if strings.HasPrefix(name, "millrace.copy.source.") {
				records += string(output(t, r.node.command("topic", "tail", name, "--from-beginning", "--follow=false")))
			}
		}
		return records
	}
	if !strings.Contains(stream(), "918273") {
		t.Fatal("the stream lacks the clear value before the reload")
	}
	r.command("reload", "copy")
	r.wait("copy")
	if records := stream(); strings.Contains(records, "918273") {
		t.Errorf("the stream keeps the clear value:\n%s", records)
	}
	requireTexts(t, "new topic", r.topicChanges("new.orders"), ordersLoad...)
	requireTexts(t, "new audit log", auditedChanges(t, moved), ordersLoad...)
}

// The changes of a table without a key reach targets of events while the table waits for a reload.
func TestKeylessReloadKeepsEvents(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			source, first, late := sourceServer(t, kind)(t), t.TempDir(), t.TempDir()
			r := tableRun{source: source, node: startNode(t), tg: newTarget(t, "postgres", source)}
			r.write("CREATE TABLE log (id int)", "INSERT INTO log VALUES (1), (2)")
			if source.isPostgres() {
				r.write("ALTER TABLE log REPLICA IDENTITY FULL")
			}
			file := fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{name: dw, url: %q},
				{name: first, url: "audit://%s"}`, source.url(), r.tg.url, first)
			r.apply(file + "]}")
			r.wait("copy")
			r.command("pause", "copy")
			r.awaitStatus("copy", "copy: paused")
			r.write("INSERT INTO log VALUES (3)", "UPDATE log SET id = 4 WHERE id = 1", "DELETE FROM log WHERE id = 2")
			r.apply(file + fmt.Sprintf(`, {name: late, url: "audit://%s"}]}`, late))
			r.command("resume", "copy")
			r.wait("copy")
			r.write("DELETE FROM log WHERE id = 3")
			r.wait("copy")
			requireTexts(t, "first log", auditedChanges(t, first),
				"log INSERT 1", "log INSERT 2", "log INSERT 3", "log UPDATE 4", "log DELETE 2", "log DELETE 3")
			requireTexts(t, "late log", auditedChanges(t, late), "log INSERT 3", "log INSERT 4", "log DELETE 3")
			requireTexts(t, "copy", r.tg.sql.texts(t, "SELECT id FROM log"), "4")

			r.command("pause", "copy")
			r.awaitStatus("copy", "copy: paused")
			r.write("TRUNCATE log", "INSERT INTO log VALUES (5)")
			r.command("reload", "copy")
			r.command("resume", "copy")
			r.wait("copy")
			requireTexts(t, "late log", auditedChanges(t, late)[3:], "log TRUNCATE", "log INSERT 5")
			requireTexts(t, "copy", r.tg.sql.texts(t, "SELECT id FROM log"), "5")
		})
	}
}

// A reload replaces a sink whose repair is still open. The kept source must not wait for that repair.
func TestReloadEndsOpenRepair(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := postgresDatabase(t, "REPLICATION")
	r := startEditRun(t, source, source.url())
	r.command("pause", "copy")
	r.edit("steps: []", "routes: [{from: orders, to: sales}]")
	r.command("reload", "copy")
	r.underWrites(func() { r.command("resume", "copy") })
	r.requireEachEventOnce()
	requireTexts(t, "copy", r.tg.sql.texts(t, "SELECT count(*) FROM sales"), fmt.Sprint(len(r.inserted)+2))
}
