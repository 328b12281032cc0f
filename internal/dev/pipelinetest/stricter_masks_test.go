package pipelinetest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// In these tests, each value that no target may get has the word "secret".

func hashed(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// requireMasked searches all that a target has got.
func requireMasked(t *testing.T, target string, got any, wanted ...string) {
	t.Helper()
	text := fmt.Sprint(got)
	if strings.Contains(text, "secret") {
		t.Errorf("%s has got a secret: %s", target, text)
	}
	for _, want := range wanted {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %s: %s", target, want, text)
		}
	}
}

func (r *replayRun) addPlain(name, keys string) {
	got, url := r.receiver()
	r.got[name], r.targets = got, append(r.targets, fmt.Sprintf("{name: %s, url: %q, %s}", name, url, keys))
}

func (r *replayRun) applyWith(fields string) {
	r.text = fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], %s, targets: [%s]}`,
		r.source.url(), fields, strings.Join(r.targets, ","))
	r.edit()
	r.wait("p")
}

func (r *replayRun) planFor(from, to string) string {
	plan := r.pipeline("plan", "-f", "-")
	plan.Stdin = strings.NewReader(strings.Replace(r.text, from, to, 1))
	return string(output(r.t, plan))
}

func (r *replayRun) awaitParked(n int) {
	tableRun{node: r.node}.await("the rejections", func() bool { return len(r.parked("p")) == n })
}

// awaitInKafka waits until a topic of the pipeline has a text.
func (r *replayRun) awaitInKafka(connector, text string) {
	tableRun{node: r.node}.await(text+" in Kafka", func() bool {
		for topic := range strings.FieldsSeq(string(output(r.t, r.command("topic", "list")))) {
			if strings.HasPrefix(topic, "millrace.p."+connector) && !strings.HasSuffix(topic, ".parked") {
				tail := output(r.t, r.command("topic", "tail", topic, "--from-beginning", "--follow=false"))
				if strings.Contains(string(tail), text) {
					return true
				}
			}
		}
		return false
	})
}

// requireMaskedTables searches all tables for secrets, including Millrace's own. A reload that ends drops
// its side table, so the search starts again if a listed table cannot be read.
func requireMaskedTables(t *testing.T, d *database) {
	t.Helper()
	testkit.Eventually(t, 10*time.Second, "a search of all tables", func() error {
		for _, tbl := range d.tables(t) {
			dump, err := readDump(d, d.quote(tbl.name))
			if err != nil {
				return err
			}
			requireMasked(t, "table "+tbl.name, dump)
		}
		return nil
	})
}

func dumpOf(t *testing.T, d *database, table string) string {
	t.Helper()
	dump, err := readDump(d, table)
	check(t, err)
	return dump
}

func readDump(d *database, table string) (dump string, err error) {
	err = d.db.QueryRow("SELECT coalesce(string_agg(t::text, ' '), '') FROM " + table + " t").Scan(&dump)
	return dump, err
}

func filesIn(t *testing.T, dir string) (text string) {
	check(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			content, _ := os.ReadFile(path) // a temporary file can vanish
			text += string(content)
		}
		return nil
	}))
	return text
}

func TestStricterMaskCoversWaitingChanges(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r, dir := newReplayRun(t, "mariadb"), t.TempDir()
	r.write("CREATE TABLE people (id int PRIMARY KEY, note text, email varchar(20) NOT NULL, " +
		"card varchar(20) NOT NULL, pin int NOT NULL, n int)")
	r.addPlain("waits", "on_error: suspend-table")
	r.addPlain("parks", "on_error: suspend-row")
	r.addFunction("f-parks", ", on_error: suspend-row", "")
	r.targets[2] = "{name: f-parks, function: f-parks, on_error: suspend-row}"
	copies := map[string]*database{}
	for _, shape := range []string{"mirror", "history", "soft-delete"} {
		copies[shape] = postgresDatabase(t, "")
		r.targets = append(r.targets, fmt.Sprintf("{name: %s, shape: %[1]s, url: %q}", shape, copies[shape].url()))
	}
	r.targets = append(r.targets, fmt.Sprintf(`{name: files, url: "file://%s?format=jsonl"}`, dir))
	r.applyWith(`tables: [people], steps: [{mapping: 'row.change("n", row.n * 2)'}]`)

	since := time.Now().Format(time.RFC3339Nano)
	r.edit("tables:", fmt.Sprintf("paused: [%s.people], tables:", r.source.schema()))
	r.rejects.Store(true)
	r.write("INSERT INTO people VALUES (1, 'poison', 'secret1', 'secret', 77777, 21)")
	r.awaitParked(3)
	r.write("UPDATE people SET email = 'secret2', note = 'second'", "DELETE FROM people",
		"INSERT INTO people VALUES (1, 'last', 'secret3', 'secret', 77777, 21)")
	r.awaitInKafka("source", "secret3")
	output(t, r.pipeline("pause", "p"))
	r.edit(`row.n * 2)`, `row.n * 2).change("email", sha256(row.email))`)
	r.edit(`sha256(row.email))`, `sha256(row.email)).change("card", "*")`, "tables:", "protect: [people.pin], tables:",
		"row.change(", `row.change("pin", 0).change(`, fmt.Sprintf("paused: [%s.people],", r.source.schema()), "")
	r.rejects.Store(false)
	output(t, r.pipeline("resume", "p"))
	r.Kill()
	r.start()
	r.wait("p")

	all := []string{hashed("secret1"), hashed("secret2"), hashed("secret3"), "42"}
	again := r.during(func() {
		r.replay("waits", since)
		r.replay("parks", since, "--partial")
		r.replay("f-parks", since, "--across-edits")
	})
	everything := filesIn(t, dir)
	for name, got := range r.got {
		requireMasked(t, name, got(), all...)
		requireTexts(t, name, again[name], got()[:4]...)
		everything += fmt.Sprint(got())
	}
	for shape, copy := range copies {
		dump := dumpOf(t, copy, "people")
		requireMasked(t, shape, dump, hashed("secret3"), ",42")
		everything += dump
	}
	requireMasked(t, "history", dumpOf(t, copies["history"], "people"), all...)
	requireMasked(t, "files", filesIn(t, dir), all...)
	if strings.Contains(everything, "77777") {
		t.Errorf("a target has got the pin: %s", everything)
	}
}

// The target's waiting results have the join's copies, and so has the join's state until the reload.
func TestStricterMaskCoversJoins(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, history := newReplayRun(t, "mariadb"), postgresDatabase(t, "")
	r.write("CREATE TABLE people (id int PRIMARY KEY, email varchar(20))", "INSERT INTO people VALUES (1, 'secret1')",
		"CREATE TABLE sales (id int PRIMARY KEY, person int, note text)")
	r.addPlain("hook", "tables: [sales]")
	r.targets = append(r.targets, fmt.Sprintf("{name: dw, shape: history, tables: [sales], url: %q}", history.url()))
	r.applyWith(`tables: [people, sales], steps: [{mapping: 'row.with({"x": 1})', tables: [people]},
		{join: {table: sales, with: {flat: {table: people, on: person = id, columns: [email]},
			whole: {table: people, on: person = id, as: object}}}}]`)

	since := time.Now().Format(time.RFC3339Nano)
	r.edit("tables: [people, sales]", fmt.Sprintf("paused: [%s.sales], tables: [people, sales]", r.source.schema()))
	r.rejects.Store(true)
	r.write("INSERT INTO sales VALUES (1, 1, 'poison')", "UPDATE sales SET note = 'joined'")
	r.awaitInKafka("source.step2", "joined")
	r.pauseConnectors("p.source.step2.")
	r.write("INSERT INTO sales VALUES (2, 1, 'from the state')", "UPDATE people SET email = 'secret2'")
	r.awaitInKafka("source", "secret2")
	r.edit(`row.with({"x": 1})`, `row.with({"x": 1}).change("email", sha256(row.email))`,
		fmt.Sprintf("paused: [%s.sales],", r.source.schema()), "")
	r.rejects.Store(false)
	output(t, r.pipeline("resume", "p"))
	r.wait("p")
	r.during(func() { r.replay("hook", since) })
	wanted := []string{hashed("secret1"), hashed("secret2"), "poison", "joined", "from the state"}
	requireMasked(t, "hook", r.got["hook"](), wanted...)
	requireMasked(t, "history", dumpOf(t, history, "sales"), wanted...)
	history.expect(t, "SELECT count(DISTINCT id) FROM sales WHERE flat_email = '"+hashed("secret2")+"'", "2")
}

// A new function cannot run on earlier records, so protect must name its masked columns.
func TestProtectCoversANewFunction(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r := newReplayRun(t, "mariadb")
	r.deployOpaque("hide")
	r.write("CREATE TABLE gone (id int PRIMARY KEY, v text)")
	r.addPlain("hook", "on_error: suspend-row")
	r.applyWith("tables: [orders, others, gone], steps: []")
	since := time.Now().Format(time.RFC3339Nano)
	r.edit("steps: []", "steps: [{function: hide, tables: [others]}]")
	r.refuses("hook", since, "added a filter or function")

	since = time.Now().Format(time.RFC3339Nano)
	r.rejects.Store(true)
	r.write("INSERT INTO orders VALUES (2, 'poison', 'secret')", "INSERT INTO gone VALUES (1, 'secret poison')")
	r.awaitParked(2)
	expectTexts(t, r.planFor("[others]", "[others, orders]"), "cannot apply step 1", "to protect")
	edit := strings.NewReplacer("[others]}]", "[others, orders]}], protect: [orders.card]", ", gone]", "]")
	r.text = edit.Replace(r.text)
	if out, err := r.applyAnswer(r.text, "--discard-waiting"); err != nil { // the row of gone
		t.Fatalf("apply: %v: %s", err, out)
	}
	r.rejects.Store(false)
	r.wait("p")
	r.during(func() { r.replay("hook", since) })
	requireMasked(t, "hook", r.got["hook"](), `"card":null`)
	if got := r.got["hook"](); len(got) != 2 || len(r.parked("p")) > 0 {
		t.Errorf("the target has got %q", got)
	}
}

// The receiver is unavailable during the edits. The messages are Debezium's, with their schemas.
func TestExcludedColumnLeavesWaitingChanges(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	r, box := newReplayRun(t, "postgres"), &inbox{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if body, _ := io.ReadAll(request.Body); r.rejects.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if len(body) > 0 {
			box.add(string(body))
		}
	}))
	t.Cleanup(server.Close)
	r.write("ALTER TABLE orders REPLICA IDENTITY FULL")
	r.text = fmt.Sprintf(`{pipeline: p, steps: [], targets: [{name: hook, url: %q}], sources: [{url: %q,
		config: {value.converter: debezium-json, value.converter.schemas.enable: "true"}}]}`,
		server.URL, r.source.url())
	r.edit()
	r.wait("p")
	since := time.Now().Format(time.RFC3339Nano)
	r.rejects.Store(true)
	r.write("INSERT INTO orders VALUES (2, 'secret1', 'secret')", "UPDATE orders SET id = 3 WHERE id = 2",
		"UPDATE orders SET note = 'secret2' WHERE id = 3", "DELETE FROM orders WHERE id = 3")
	r.awaitInKafka("source", "secret2")
	r.edit("config: {", "config: {column.exclude.list: public.orders.card, ")
	r.edit("steps: []", `steps: [{mapping: 'row.change("note", sha256(row.note))', tables: [orders]}]`)
	r.rejects.Store(false)
	r.wait("p")
	first := len(box.all())
	r.replay("hook", since)
	r.wait("p")
	for _, got := range [][]string{box.all()[:first], box.all()[first:]} {
		requireMasked(t, "hook", got, hashed("secret1"), hashed("secret2"), `"op":"d"`)
	}
}
