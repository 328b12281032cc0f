package systest

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/migrate"
)

// A Debezium connector is moved from the real Kafka Connect to here and back again while its database is written to: the topic has each
// change once, in order per key, and the rows of one snapshot.
func TestMigrateFromKafkaConnect(t *testing.T) {
	t.Parallel()
	url := testkit.NeedConnect(t)
	for _, kind := range []string{"mysql", "mariadb", "postgres"} {
		t.Run(kind, func(t *testing.T) { migrateWhileWriting(t, url, kind, "") })
	}
	// The same jars run it here, with its offsets as they are.
	t.Run("jars", func(t *testing.T) {
		migrateWhileWriting(t, url, "postgres", "java:io.debezium.connector.postgresql.PostgresConnector",
			testkit.ConnectPlugins(t)...)
	})
}

const migrated = 40 // rows of the table

// migrateWhileWriting moves a connector of Debezium's and back. class, if set, is its class here.
func migrateWhileWriting(t *testing.T, url, kind, class string, args ...string) {
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	db, name, given, namespace := debeziumSource(t, kind)
	fillMigrated(ctx, t, db)
	_, c := nodes(t, 1, append(args, "--brokers", testkit.Kafka(t), "--offsets-topic", testkit.UniqueName("offsets"))...)
	theirs := connect(t, url, name, kind)
	given["topic.prefix"] = theirs.prefix
	if kind == "mariadb" { // these are the workers' own: the messages stay as they are all the same
		maps.DeleteFunc(given, func(k, _ string) bool { return strings.Contains(k, ".converter") })
	}
	theirs.post(given)
	orders := theirs.follow(namespace)
	connector := "diff-" + name
	w := writeOn(20*time.Millisecond, func(n int) error { return writeAll(ctx, db, n) })
	reached := func(when string) {
		t.Helper()
		reach, began := w.count()+5, time.Now()
		w.limit.Store(int64(reach) + 250) // on a slow machine, the backlog would grow as long as the test waits
		defer w.limit.Store(0)
		defer func() {
			t.Logf("%s: changes %s after %v", time.Now().Format("05.000"), when, time.Since(began).Round(time.Millisecond))
		}()
		testkit.Eventually(t, time.Minute, "changes "+when, func() error {
			if last := lastOf(orders.read(ctx, t)); last < reach {
				return fmt.Errorf("the topic is at %d of %d", last, reach)
			}
			return nil
		})
	}
	reached("in the snapshot")
	reached("by Debezium")
	before := len(orders.changes)

	report, shadow, apply, back := migrateCommands(t, url, connector)
	if kind == "mysql" { // Once is enough, and TestShadow covers the other databases.
		report := exec.CommandContext(ctx, bin, append([]string{"--url", c.URL}, report...)...)
		// The exit code depends on the connectors of other tests.
		if out, err := report.CombinedOutput(); !strings.Contains(string(out), connector) {
			t.Errorf("the report lacks the connector: %v\n%s", err, out)
		}
		millrace(ctx, t, c, append(shadow, "--records", "5")...)
	}
	m := &migrate.Migration{There: api.NewClient(url), Here: c.Client, Set: map[string]string{}}
	if class != "" {
		m.Set["connector.class"] = class
		apply = append(apply, "--set", "connector.class="+class)
	}
	reports, err := m.Look(ctx, []string{connector})
	if err != nil {
		t.Fatal(err)
	}
	if r := reports[0]; len(r.Blockers) > 0 || r.State != "RUNNING" || r.Offsets != 1 {
		t.Fatalf("the report: %+v", r)
	}
	millrace(ctx, t, c, apply...)
	if s, err := m.There.Status(ctx, connector); err != nil || s.Connector.State != "STOPPED" {
		t.Fatalf("at Kafka Connect: %+v, %v", s, err)
	}
	moved, err := m.There.Offsets(ctx, connector)
	t.Logf("the offsets that moved: %+v, %v", moved, err)
	reached("by Millrace")
	millrace(ctx, t, c, back...)
	reached("by Debezium again")
	total := w.stop(t)
	testkit.Eventually(t, time.Minute, "the last change", func() error {
		if last := lastOf(orders.read(ctx, t)); last != total {
			return fmt.Errorf("the topic is at %d of %d", last, total)
		}
		return nil
	})
	time.Sleep(time.Second) // what is doubled may come late
	eachOnce(t, orders.read(ctx, t), before, total)
}

// migrateCommands returns the arguments of the four commands of migrate.md, for this Kafka Connect and connector.
func migrateCommands(t *testing.T, url, connector string) (report, shadow, apply, back []string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/guides/migrate.md")
	if err != nil {
		t.Fatal(err)
	}
	local := strings.NewReplacer("http://connect:8083", url, " shop ", " "+connector+" ")
	var commands [][]string
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		for line := range strings.Lines(local.Replace(block[2])) {
			command, _, _ := strings.Cut(line, "#")
			commands = append(commands, strings.Fields(command)[1:])
		}
	}
	if len(commands) != 4 {
		t.Fatalf("the guide has %d commands, and the test runs 4", len(commands))
	}
	return commands[0], commands[1], commands[2], commands[3]
}

// debeziumSource is a new database and the config of Debezium's connector for it, without topic.prefix. namespace is what its topics have behind that.
func debeziumSource(t *testing.T, kind string) (db *sql.DB, name string, config map[string]string, namespace string) {
	config = map[string]string{
		"poll.interval.ms": "50", "key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
	}
	reach := func(class, host, port, user, password string) {
		config["connector.class"] = "io.debezium.connector." + class
		config["database.hostname"], config["database.port"], config["database.user"], config["database.password"] = host, port, user, password
	}
	if kind == "postgres" {
		srv := testkit.PostgreSQL(t)
		db, name = srv.Database(t)
		reach("postgresql.PostgresConnector", srv.Host(), srv.Port(), srv.User, srv.Password)
		config["database.dbname"], config["database.sslmode"], config["plugin.name"], config["publication.autocreate.mode"] = name, "disable", "pgoutput", "filtered"
		config["slot.name"], config["publication.name"] = name, name
		return db, name, config, "public"
	}
	srv, class := testkit.MySQL(t), "mysql.MySqlConnector"
	if kind == "mariadb" {
		srv, class = testkit.MariaDB(t), "mariadb.MariaDbConnector"
	}
	db, name = testkit.Database(t, srv)
	reach(class, srv.Host(), srv.Port(), srv.User, srv.Password)
	config["database.include.list"], config["include.schema.changes"] = name, "false"
	return db, name, config, name
}

func fillMigrated(ctx context.Context, t *testing.T, db *sql.DB) {
	t.Helper()
	var rows []string
	for id := range migrated {
		rows = append(rows, fmt.Sprintf("(%d,0)", id))
	}
	if _, err := db.ExecContext(ctx, "CREATE TABLE orders (id int PRIMARY KEY, v int NOT NULL); INSERT INTO orders VALUES "+strings.Join(rows, ",")); err != nil {
		t.Fatal(err)
	}
}

// writer makes transactions all the time, each with its number.
type writer struct {
	done    chan struct{}
	ended   chan error
	counted chan int
	total   int // once ended has told
	// limit is the number of transactions after which the writer pauses, or 0.
	limit atomic.Int64
}

func writeOn(every time.Duration, transaction func(n int) error) *writer {
	w := &writer{done: make(chan struct{}), ended: make(chan error, 1), counted: make(chan int)}
	go func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for n := 0; ; {
			select {
			case <-w.done:
				w.total = n
				w.ended <- nil
				return
			case w.counted <- n:
			case <-tick.C:
				if limit := w.limit.Load(); limit > 0 && int64(n) >= limit {
					continue
				}
				n++
				if err := transaction(n); err != nil {
					w.ended <- err
					return
				}
			}
		}
	}()
	return w
}

// writeAll changes all rows, by several statements, so that a stop falls within the transaction.
func writeAll(ctx context.Context, db *sql.DB, n int) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for part := range 4 {
		if _, err := tx.ExecContext(ctx, fmt.Sprintf("UPDATE orders SET v=%d WHERE id %% 4 = %d", n, part)); err != nil {
			return err
		}
	}
	return tx.Commit()
}

// count is how many transactions there have been.
func (w *writer) count() int {
	select {
	case n := <-w.counted:
		return n
	case err := <-w.ended:
		w.ended <- err // stop tells it
		return w.total
	}
}

func (w *writer) stop(t *testing.T) int {
	t.Helper()
	close(w.done)
	if err := <-w.ended; err != nil {
		t.Fatal(err)
	}
	return w.total
}

// orderChange is what this test needs of a Debezium event.
type orderChange struct {
	Op     string
	After  struct{ ID, V int }
	Source struct{ Version string } // tells who wrote it
	Offset int64                    `json:"-"`
}

// followed is the topic of the table orders, as far as it was read.
type followed struct {
	system  *system
	topic   string
	next    map[kafka.TopicPartition]int64
	changes []orderChange
}

func (s *system) follow(db string) *followed {
	return &followed{system: s, topic: s.prefix + "." + db + ".orders", next: map[kafka.TopicPartition]int64{}}
}

// read reads on, and returns all changes so far.
func (f *followed) read(ctx context.Context, t *testing.T) []orderChange {
	t.Helper()
	c, a, topics := f.system.topics(ctx, t)
	defer a.Close()
	if !slices.Contains(topics, f.topic) {
		return nil
	}
	end, err := a.ListOffsets(ctx, f.topic, kafka.Latest)
	if err != nil {
		t.Fatal(err)
	}
	for tp := range end {
		f.next[tp] += 0
	}
	err = kafka.ReadRange(ctx, c, kafka.ConsumerOptions{}, f.next, end, func(m kafka.Fetched) error {
		change := orderChange{Offset: m.Offset}
		if m.Value != nil {
			if err := json.Unmarshal(m.Value, &change); err != nil {
				return err
			}
		}
		f.changes = append(f.changes, change)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	f.next = end
	return f.changes
}

// lastOf is the last transaction of which the topic has all rows.
func lastOf(changes []orderChange) int {
	last := map[int]int{}
	for _, c := range changes {
		last[c.After.ID] = max(last[c.After.ID], c.After.V)
	}
	if len(last) < migrated {
		return 0
	}
	least := last[0]
	for _, v := range last {
		least = min(least, v)
	}
	return least
}

// eachOnce checks that each row came from one snapshot, and after it each of its changes once and in order. Debezium
// wrote changes[:alone] before the migration, so repeats in that part are only logged.
func eachOnce(t *testing.T, changes []orderChange, alone, total int) {
	t.Helper()
	at := map[int]orderChange{}
	for i, c := range changes {
		before, seen := at[c.After.ID]
		switch {
		case i > 0 && c.Offset <= changes[i-1].Offset:
			t.Fatalf("record %d: the consumer returns offset %d after %d", i, c.Offset, changes[i-1].Offset)
		case !seen && c.Op == "r":
		case c.Op == "r":
			t.Fatalf("record %d: row %d is read a second time", i, c.After.ID)
		case i < alone && seen && c.After.V <= before.After.V:
			t.Logf("record %d: Debezium repeats %+v after %+v", i, c, before)
			continue
		case c.After.V != before.After.V+1:
			t.Fatalf("record %d: %+v follows %+v", i, c, before)
		}
		at[c.After.ID] = c
	}
	for id := range migrated {
		if last := at[id].After.V; last != total {
			t.Errorf("row %d ends at %d of %d", id, last, total)
		}
	}
	t.Logf("%d transactions of %d rows", total, migrated)
}

// What can't move is named, with the reasons, and stays as it was.
func TestMigrateReport(t *testing.T) {
	t.Parallel()
	url := testkit.NeedConnect(t)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	_, c := nodes(t, 1, on(broker)...)
	there := api.NewClient(url)
	topic, name := testkit.UniqueName("numbers"), testkit.UniqueName("sink")
	produceNumbers(ctx, t, broker, topic, 0, 3)
	dir := t.TempDir()
	if _, err := there.Create(ctx, name, map[string]string{
		"connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "topics": topic, "file": dir + "/connect.txt", "of.another": "x", "errors.retries": "7",
		"key.converter": "org.apache.kafka.connect.storage.StringConverter", "value.converter": "org.apache.kafka.connect.storage.StringConverter",
		"transforms": "x", "transforms.x.type": "org.apache.kafka.connect.transforms.InsertField$Value", "transforms.x.static.field": "a", "transforms.x.static.value": "b",
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = there.Do(context.Background(), http.MethodDelete, "/connectors/"+name, nil, nil) })
	m := &migrate.Migration{There: there, Here: c.Client}
	testkit.Eventually(t, 30*time.Second, "a status there", func() error {
		_, err := m.Look(ctx, []string{name})
		return err
	})
	reports, err := m.Look(ctx, []string{name})
	if err != nil {
		t.Fatal(err)
	}
	blockers := strings.Join(reports[0].Blockers, "\n")
	for _, key := range []string{"of.another: ", "errors.retries: "} {
		if !strings.Contains(blockers, key) {
			t.Errorf("no blocker for %s in %s", key, blockers)
		}
	}
	if err := m.Apply(ctx, name, func(string) {}); err == nil || !strings.Contains(err.Error(), "stays unchanged") {
		t.Errorf("it was moved: %v", err)
	}
	if e, err := m.Shadow(ctx, name, migrate.ShadowOptions{}); err != nil || e.Verdict != migrate.NotShadowed || !strings.Contains(e.Reason, "it is a sink") {
		t.Errorf("its shadow: %+v, %v", e, err)
	}
	if s, err := there.Status(ctx, name); err != nil || s.Connector.State != "RUNNING" {
		t.Errorf("at Kafka Connect: %+v, %v", s, err)
	}
}

// A sink that keeps its offsets at the target moves here, back and here again: what Kafka Connect has written in between is not written again.
func TestMigrateSinkTwice(t *testing.T) {
	t.Parallel()
	url := testkit.NeedConnect(t)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	_, c := nodes(t, 1, on(broker)...)
	topic, name := testkit.UniqueName("numbers"), testkit.UniqueName("sink")
	dir := t.TempDir()
	theirs := filepath.Join(dir, "connect.txt")
	m := &migrate.Migration{There: api.NewClient(url), Here: c.Client, Set: map[string]string{"connector.class": "file", "file.path": dir, "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": "false"}, Drop: []string{"file"}}
	produceNumbers(ctx, t, broker, topic, 0, 3)
	if _, err := m.There.Create(ctx, name, map[string]string{
		"connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "topics": topic, "file": theirs,
		"key.converter": "org.apache.kafka.connect.storage.StringConverter", "value.converter": "org.apache.kafka.connect.storage.StringConverter",
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.There.Do(context.Background(), http.MethodDelete, "/connectors/"+name, nil, nil) })
	connect := func(want int) {
		t.Helper()
		testkit.Eventually(t, time.Minute, "lines by Kafka Connect", func() error {
			if b, _ := os.ReadFile(theirs); strings.Count(string(b), "\n") != want {
				return fmt.Errorf("%q, want %d", b, want)
			}
			return nil
		})
	}
	move := func(what string, f migrate.Mover) {
		t.Helper()
		if err := f(ctx, name, func(string) {}); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	connect(3)
	move("here", m.Apply)
	produceNumbers(ctx, t, broker, topic, 3, 5)
	waitLines(t, dir, 3, 4)
	move("back", m.Back)
	produceNumbers(ctx, t, broker, topic, 5, 9)
	connect(7)
	move("here again", m.Apply)
	produceNumbers(ctx, t, broker, topic, 9, 10)
	waitLines(t, dir, 3, 4, 9)
}

// Kafka's own file source moves here and back: its offsets are the same on both sides.
func TestMigrateFileSource(t *testing.T) {
	t.Parallel()
	url := testkit.NeedConnect(t)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	_, c := nodes(t, 1, "--brokers", broker, "--offsets-topic", testkit.UniqueName("offsets"))
	topic, name := testkit.UniqueName("lines"), testkit.UniqueName("source")
	file := filepath.Join(t.TempDir(), "lines.txt")
	m := &migrate.Migration{There: api.NewClient(url), Here: c.Client}
	add := func(line string) {
		t.Helper()
		f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err == nil {
			_, err = f.WriteString(line + "\n")
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	admin, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	has := func(want ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, fmt.Sprintf("%d lines", len(want)), func() error {
			var lines []string
			err := kafka.ReadToEnd(ctx, kafka.Config{Brokers: []string{broker}}, admin, topic, nil, func(m kafka.Fetched) error {
				lines = append(lines, string(m.Value))
				return nil
			})
			if err != nil || !slices.Equal(lines, want) {
				return fmt.Errorf("%q, %w", lines, err)
			}
			return nil
		})
	}
	add("one")
	if _, err := m.There.Create(ctx, name, map[string]string{
		"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "topic": topic, "file": file,
		"key.converter": "org.apache.kafka.connect.storage.StringConverter", "value.converter": "org.apache.kafka.connect.storage.StringConverter",
		"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.There.Do(context.Background(), http.MethodDelete, "/connectors/"+name, nil, nil) })
	has("one")
	if err := m.Apply(ctx, name, func(string) {}); err != nil {
		t.Fatal(err)
	}
	add("two")
	has("one", "two")
	if err := m.Back(ctx, name, func(string) {}); err != nil {
		t.Fatal(err)
	}
	add("three")
	has("one", "two", "three")
}
