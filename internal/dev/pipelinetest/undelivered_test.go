package pipelinetest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/port"
	"github.com/millrace/millrace/internal/kafka"
)

// shutOut makes a database of the shared server refuse its user, and returns a function that ends
// this. The test's own connections end too.
func (d *database) shutOut(t *testing.T) (admit func()) {
	admin := open(t, "pgx", testkit.PostgreSQL(t).URL)
	execute(t, admin, "ALTER ROLE "+d.user+" NOLOGIN")
	d.db.SetMaxIdleConns(0)
	execute(t, admin, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '"+d.user+"'")
	return func() { execute(t, admin, "ALTER ROLE "+d.user+" LOGIN") }
}

// applyAnswer returns the output of apply, which may fail.
func (n node) applyAnswer(text string, flags ...string) (string, error) {
	file := filepath.Join(n.t.TempDir(), "pipeline.yaml")
	check(n.t, os.WriteFile(file, []byte(text), 0o600))
	out, err := n.command(append([]string{"apply", "-f", file}, flags...)...).CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " "), err
}

// streamOf returns the topic of a pipeline's only source.
func (n node) streamOf(pipeline string) string {
	n.t.Helper()
	for name := range strings.FieldsSeq(string(output(n.t, n.command("topic", "list")))) {
		if strings.HasPrefix(name, "millrace."+pipeline+".source.") && strings.Count(name, ".") == 3 {
			return name
		}
	}
	n.t.Fatal("the pipeline has no topic")
	return ""
}

func (n node) awaitInKafka(pipeline, text string) {
	n.t.Helper()
	testkit.Eventually(n.t, *waitLimit, text+" in Kafka", func() error {
		out, err := n.command("topic", "tail", n.streamOf(pipeline), "--from-beginning", "--follow=false").Output()
		if err == nil && !strings.Contains(string(out), text) {
			err = errors.New("the topic lacks it")
		}
		return err
	})
}

// The newest orders exist only in Kafka when the user points the pipeline at a restored source.
func TestRestoredSourceKeepsTheBacklog(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target, n := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, ""), startNode(t)
	server, restored := testkit.PostgresInstance(t), *source
	admin := open(t, "pgx", server.URL)
	execute(t, admin, fmt.Sprintf("CREATE ROLE %s LOGIN REPLICATION PASSWORD '%s'", source.user, password))
	execute(t, admin, "CREATE DATABASE "+source.name+" OWNER "+source.user)
	restored.host, restored.port = server.Host(), server.Port()
	restored.db = open(t, "pgx", restored.url())
	for _, d := range []*database{source, &restored} {
		execute(t, d.db, "CREATE TABLE orders (id int PRIMARY KEY, day text)")
		execute(t, d.db, "INSERT INTO orders SELECT g, 'earlier' FROM generate_series(1, 2000) g")
	}
	const file = "{pipeline: p, sources: [{url: %q}], targets: [{url: %q}]}"
	n.apply(fmt.Sprintf(file, source.url(), target.url()))
	n.wait("p")
	admit := target.shutOut(t)
	execute(t, source.db, "INSERT INTO orders SELECT g, 'today' FROM generate_series(2001, 2010) g")
	n.awaitInKafka("p", "today")
	n.apply(fmt.Sprintf(file, restored.url(), target.url()))
	n.Kill()
	admit()
	n.start()
	n.wait("p")
	target.expect(t, "SELECT count(*) FROM orders", "2000")
	const tables = "SELECT oid::regclass::text FROM pg_class WHERE relkind = 'r' AND oid >= 16384 " +
		"AND relpersistence = 'p'"
	saved := 0
	for _, table := range target.texts(t, tables) {
		saved += len(target.texts(t, "SELECT x::text FROM "+table+" x WHERE x::text LIKE '%today%'"))
	}
	if saved < 10 {
		t.Errorf("the target has saved %d of the 10 newest orders", saved)
	}
	requireResult(t, source, "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")
}

func TestEditsDeliverFirst(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target, n := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, ""), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, v text); CREATE TABLE b (LIKE a INCLUDING ALL)")
	dir := t.TempDir()
	history := fmt.Sprintf("{name: history, url: %q, shape: history},", target.url())
	file := func(targets string) string {
		return fmt.Sprintf("{pipeline: p, sources: [{url: %q}], targets: [%s {name: files, url: 'file://%s'}]}",
			source.url(), targets, dir)
	}
	passingVersion := func(id int, text string) {
		execute(t, source.db, fmt.Sprintf("INSERT INTO a VALUES (%d, '%s')", id, text))
		execute(t, source.db, fmt.Sprintf("UPDATE a SET v = 'after %s' WHERE id = %d", text[:3], id))
		n.awaitInKafka("p", "after "+text[:3])
	}
	n.apply(file(history))
	n.wait("p")

	output(t, n.pipeline("table", "pause", "p", "a"))
	passingVersion(1, "paused version")
	n.prints("Changes of public.a still wait in Kafka", "reload", "p")
	n.prints("--discard-waiting", "table", "remove", "p", "a")
	output(t, n.pipeline("table", "resume", "p", "a"))
	n.wait("p")
	passingVersion(2, "gathered version") // the file target keeps it in an open file
	output(t, n.pipeline("reload", "p"))
	n.wait("p")
	target.expect(t, "SELECT count(*) FROM a WHERE v LIKE '% version'", "2")
	var written strings.Builder
	check(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !strings.HasPrefix(entry.Name(), ".") {
			text, _ := os.ReadFile(path) // a missing text fails the test
			written.Write(text)
		}
		return err
	}))
	if s := written.String(); !strings.Contains(s, "paused version") || !strings.Contains(s, "gathered version") {
		t.Errorf("the files lack a version:\n%s", &written)
	}

	output(t, n.pipeline("pause", "p"))
	n.awaitStatus("p", "p: paused")
	n.prints("The source is paused", "table", "remove", "p", "b")
	output(t, n.pipeline("reload", "p")) // nothing waits
	output(t, n.pipeline("resume", "p"))
	n.wait("p")
	defer target.shutOut(t)()
	passingVersion(3, "given up")
	n.awaitStatus("p", "history:")
	if out, _ := n.applyAnswer(file(""), "--dry-run"); !strings.Contains(out, `Kafka for the target "history"`) {
		t.Errorf("the plan does not name the waiting changes: %s", out)
	}
	if out, err := n.applyAnswer(file("")); err == nil || !strings.Contains(out, "Nothing was changed") {
		t.Errorf("the removal of the target is not refused: %s", out)
	}
	if out, err := n.applyAnswer(file(""), "--discard-waiting"); err != nil {
		t.Fatal(out)
	}
	n.wait("p")
	output(t, n.pipeline("delete", "p"))
}

// The source reads a long transaction when the requests come, so the later changes are only in its log.
func TestRemovalsDeliverFirst(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (LIKE a INCLUDING ALL); "+
		"CREATE TABLE other (id int)")
	hook, hookURL := httpInbox(t)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], tables: [a, b], targets: [{name: hook, url: "%s/in"}]}`,
		source.url(), hookURL))
	n.wait("p")
	insertUnread := func(statement string) {
		output(t, n.pipeline("pause", "p"))
		n.awaitStatus("p", "p: paused")
		execute(t, source.db, "INSERT INTO other SELECT generate_series(1, 200000)")
		execute(t, source.db, statement)
		n.prints("The source is paused", "delete", "p", "--clean")
		output(t, n.pipeline("resume", "p"))
	}
	var taken int
	insertUnread("INSERT INTO b VALUES (1)")
	output(t, n.pipeline("table", "remove", "p", "b"))
	requireTexts(t, "the removed table", takeChanges(t, hook, &taken), "b INSERT 1")
	insertUnread("INSERT INTO a VALUES (2)")
	output(t, n.pipeline("delete", "p", "--clean"))
	requireTexts(t, "the deleted pipeline", takeChanges(t, hook, &taken), "a INSERT 2")
}

func TestEditsReadTheLogFirst(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	first, second, n := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, "REPLICATION"), startNode(t)
	execute(t, first.db, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE unused (LIKE a INCLUDING ALL)")
	execute(t, second.db, "CREATE TABLE b (id int PRIMARY KEY)")
	hook, hookURL := httpInbox(t)
	file := func(moreSources string) string {
		return fmt.Sprintf(`{pipeline: p, sources: [{name: first, url: %q}, %s], tables: [a, b, unused],
			targets: [{name: hook, url: "%s/in", tables: [a, b]}]}`, first.url(), moreSources, hookURL)
	}
	n.apply(file(fmt.Sprintf("{name: second, url: %q}", second.url())))
	n.wait("p")
	output(t, n.pipeline("pause", "p"))
	n.awaitStatus("p", "p: paused")
	execute(t, second.db, "INSERT INTO b VALUES (1)")
	if text, err := n.applyAnswer(file("")); err == nil || !strings.Contains(text, "The source is paused") {
		t.Fatalf("the edit drops a slot with an unread change: %s", text)
	}
	output(t, n.pipeline("table", "remove", "p", "unused")) // the target never gets it
	output(t, n.pipeline("resume", "p"))
	n.apply(file(""))
	var taken int
	requireTexts(t, "the removed source", takeChanges(t, hook, &taken), "b INSERT 1")
}

// No successor would continue at the binlog position of a deleted pipeline.
func TestDeletionReadsTheBinlog(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target, n := sourceServer(t, "mariadb")(t), postgresDatabase(t, ""), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY)")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{url: %q, shape: history}]}`,
		source.url(), target.url()))
	n.wait("p")
	output(t, n.pipeline("pause", "p"))
	n.awaitStatus("p", "p: paused")
	execute(t, source.db, "INSERT INTO a VALUES (1)")
	n.prints("is paused (millrace pipeline resume p starts it)", "delete", "p")
	output(t, n.pipeline("resume", "p"))
	output(t, n.pipeline("delete", "p"))
	requireResult(t, target, "SELECT id FROM a", "1")
}

// During an outage, a table can reload, but the pipeline cannot go without the waiting changes.
func TestRequestsDuringAnOutage(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target, n := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, ""), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1, 'first')")
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer hook.Close()
	file := func(hookName, steps string) string {
		return fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{name: copy, url: %q, steps: [%s]},
			{%s url: "%s/in"}]}`, source.url(), target.url(), steps, hookName, hook.URL)
	}
	n.apply(file("name: first,", ""))
	n.wait("p")
	hook.Close()
	admit := target.shutOut(t)
	execute(t, source.db, "INSERT INTO a VALUES (2, 'waiting')")
	n.awaitInKafka("p", "waiting")
	n.apply(file("name: second,", `{mapping: 'row.with({"tag": 1})'}`))
	output(t, n.pipeline("table", "reload", "p", "a"))
	admit()
	awaitRows(t, target, "SELECT count(tag) FROM a", "2")

	n.prints(`still wait in Kafka for the target "second"`, "delete", "p", "--clean")
	execute(t, source.db, "INSERT INTO a VALUES (3, 'after the refusal')")
	awaitRows(t, target, "SELECT count(tag) FROM a", "3")
	output(t, n.pipeline("delete", "p", "--clean", "--discard-waiting"))
	requireResult(t, source, "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()")
}

// hookSender posts payments to a webhook.
type hookSender struct {
	t        *testing.T
	address  string
	accepted int
}

func newHookSender(t *testing.T) *hookSender {
	address, err := port.Addr()
	check(t, err)
	return &hookSender{t: t, address: address}
}

func (s *hookSender) source() string {
	return "url: 'webhook://shop:secret@" + s.address + "/payments', key: [id]"
}

// postUntil posts new payments until one gets a status.
func (s *hookSender) postUntil(status int) {
	s.t.Helper()
	testkit.Eventually(s.t, *waitLimit, "the status "+strconv.Itoa(status), func() error {
		body := fmt.Sprintf(`{"id": %d, "note": %q}`, s.accepted, strings.Repeat("x", 2000))
		url := "http://shop:secret@" + s.address + "/payments"
		answer, err := http.Post(url, "application/json", strings.NewReader(body))
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode == http.StatusOK {
			s.accepted++
		}
		if answer.StatusCode != status || status != http.StatusOK && answer.Header.Get("Retry-After") == "" {
			return errors.New(answer.Status)
		}
		return nil
	})
}

// A webhook turns senders away at the limit. Its backlog then follows the target to a restored
// server, but not to an empty server.
func TestWebhookWaitsAtItsLimit(t *testing.T) {
	testkit.Integration(t, "database servers")
	testkit.Program(t, "pg_dump")
	t.Parallel()
	target, sender, n := postgresDatabase(t, ""), newHookSender(t), startNode(t)
	file := func(d *database) string {
		return fmt.Sprintf("{pipeline: p, max_backlog: 10kB, sources: [{%s}], targets: [{name: copy, url: %q}]}",
			sender.source(), d.url())
	}
	n.apply(file(target))
	sender.postUntil(http.StatusOK)
	n.wait("p")
	admit := target.shutOut(t)
	sender.postUntil(http.StatusServiceUnavailable)
	n.awaitStatus("p", `of records for the target "copy", and max_backlog is 10 kB`)
	n.Kill()
	n.start()
	n.awaitStatus("p", "max_backlog is 10 kB")
	admit()
	sender.postUntil(http.StatusOK)
	n.wait("p")
	target.expect(t, "SELECT count(*) FROM payments", strconv.Itoa(sender.accepted))

	server, moved := testkit.PostgresInstance(t), *target
	admin := open(t, "pgx", server.URL)
	execute(t, admin, fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD '%s'", target.user, password))
	execute(t, admin, "CREATE DATABASE "+target.name+" OWNER "+target.user)
	moved.host, moved.port = server.Host(), server.Port()
	moved.db = open(t, "pgx", moved.url())
	restore := exec.Command("psql", "--quiet", moved.url())
	restore.Stdin = bytes.NewReader(output(t, exec.Command("pg_dump", "--no-acl", target.url())))
	defer target.shutOut(t)()
	sender.postUntil(http.StatusServiceUnavailable)
	if out, _ := n.applyAnswer(file(&moved), "--dry-run"); !strings.Contains(out, "cannot be read again") {
		t.Errorf("the plan for an empty server does not name the waiting changes: %s", out)
	}
	output(t, restore)
	n.apply(file(&moved))
	sender.postUntil(http.StatusOK)
	awaitRows(t, &moved, "SELECT count(*) FROM payments", strconv.Itoa(sender.accepted))
}

// A suspended table holds the start of the topic, and only a reload through the waiting source
// frees it.
func TestReloadPassesAWaitingSource(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, target, n := postgresDatabase(t, "REPLICATION"), postgresDatabase(t, ""), startNode(t)
	execute(t, source.db, "CREATE TABLE a (id int PRIMARY KEY, v text); CREATE TABLE b (LIKE a INCLUDING ALL)")
	n.apply(fmt.Sprintf("{pipeline: p, max_backlog: 50kB, sources: [{url: %q}], targets: [{url: %q}]}",
		source.url(), target.url()))
	n.wait("p")
	execute(t, target.db, "ALTER TABLE a ADD CHECK (v <> 'bad')")
	execute(t, source.db, "INSERT INTO a VALUES (1, 'bad')")
	n.awaitStatus("p", "suspended")
	execute(t, source.db, "INSERT INTO b SELECT g, repeat('x', 1000) FROM generate_series(1, 100) g")
	n.awaitStatus("p", "max_backlog is 50 kB")
	// A poll that has begun before the wait still delivers its transaction.
	for _, statements := range []string{
		"UPDATE b SET v = 'polled' WHERE id = 1", "UPDATE a SET v = 'good'; INSERT INTO b VALUES (0, 'later')",
	} {
		execute(t, source.db, statements)
		if out, err := n.pipeline("wait", "p", "--timeout", "2s").CombinedOutput(); err == nil {
			t.Errorf("wait succeeds while the source waits: %s", out)
		}
	}
	target.expect(t, "SELECT count(*) FROM b", "100")
	output(t, n.pipeline("table", "reload", "p", "a"))
	n.wait("p")
	target.expect(t, "SELECT v FROM a", "good")
	target.expect(t, "SELECT count(*) FROM b", "101")
	output(t, n.pipeline("delete", "p"))
}

func TestOnlyMillraceTrimsItsTopics(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	target, sender, n := postgresDatabase(t, ""), newHookSender(t), startNode(t)
	n.apply(fmt.Sprintf("{pipeline: p, retention: 10s, sources: [{%s}], targets: [{url: %q}]}",
		sender.source(), target.url()))
	sender.postUntil(http.StatusOK)
	n.wait("p")
	ctx, topic := t.Context(), n.streamOf("p")
	admin, err := kafka.NewAdmin(ctx, n.embeddedKafka())
	check(t, err)
	defer admin.Close()
	awaitKept := func(want bool) {
		t.Helper()
		testkit.Eventually(t, *waitLimit, "the retention of the topic", func() error {
			settings, err := admin.TopicSettings(ctx, topic)
			if err == nil && kafka.KeepsRecords(settings) != want {
				err = errors.New("it is " + settings[kafka.RetentionMS])
			}
			return err
		})
	}
	awaitKept(true)
	check(t, admin.ExpireRecords(ctx, topic))
	awaitKept(false)
	output(t, n.pipeline("table", "pause", "p", "payments"))
	awaitKept(true)
	sender.postUntil(http.StatusOK)
	testkit.Eventually(t, *waitLimit, "the end of the delivered payment", func() error {
		out, err := n.command("topic", "tail", topic, "--from-beginning", "--follow=false").Output()
		if err == nil && strings.Count(string(out), strings.Repeat("x", 2000)) != 1 {
			err = fmt.Errorf("the topic has: %.300s", out)
		}
		return err
	})
	output(t, n.pipeline("table", "resume", "p", "payments"))
	n.wait("p")
	target.expect(t, "SELECT count(*) FROM payments", "2")
	output(t, n.pipeline("delete", "p"))
	awaitKept(false)
}

// A topic with a limit exists, and Millrace's user may not alter it.
func TestSourceWaitsForUnlimitedRetention(t *testing.T) {
	testkit.Integration(t, "Kafka and database servers")
	t.Parallel()
	broker := fmt.Sprint("127.0.0.1:", testkit.KafkaInstance(t, func(int) []string {
		return []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"allow.everyone.if.no.acl.found=true",
		}
	}))
	target, sender := postgresDatabase(t, ""), newHookSender(t)
	n := startOnlyNode(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: []string{"--brokers", broker}})
	n.apply(fmt.Sprintf("{pipeline: p, sources: [{%s}], targets: [{url: %q}]}", sender.source(), target.url()))
	sender.postUntil(http.StatusOK)
	ctx, topic := t.Context(), n.streamOf("p")
	n.Kill()
	admin, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{broker}})
	check(t, err)
	defer admin.Close()
	check(t, admin.ExpireRecords(ctx, topic))
	client, err := kgo.NewClient(kgo.SeedBrokers(broker))
	check(t, err)
	defer client.Close()
	allow := func(operations ...kmsg.ACLOperation) {
		request := kmsg.NewPtrCreateACLsRequest()
		for _, operation := range operations {
			request.Creations = append(request.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, Principal: "User:*", Host: "*",
				ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, PermissionType: kmsg.ACLPermissionTypeAllow,
				Operation: operation,
			})
		}
		_, err := request.RequestWith(ctx, client)
		check(t, err)
	}
	allow(kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationDescribeConfigs)
	n.start()
	n.awaitStatus("p", "The source waits, because Kafka would delete", "AlterConfigs")
	sender.postUntil(http.StatusServiceUnavailable)
	allow(kmsg.ACLOperationAlterConfigs)
	sender.postUntil(http.StatusOK)
	n.wait("p")
	target.expect(t, "SELECT count(*) FROM payments", strconv.Itoa(sender.accepted))
}
