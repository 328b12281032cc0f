package pipelinetest

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// maskRun is a pipeline p with a copy and a target of events. No text with "secret" may leave its source.
type maskRun struct {
	node
	source, copied *database
	events         *inbox
	eventsURL      string
	marks          int
}

func newMaskRun(t *testing.T, kind string) *maskRun {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	r := &maskRun{source: sourceServer(t, kind)(t), copied: postgresDatabase(t, ""), node: startNode(t)}
	r.events, r.eventsURL = httpInbox(t)
	r.write("CREATE TABLE marks (id int PRIMARY KEY)")
	return r
}

func (r *maskRun) write(statements ...string) {
	r.t.Helper()
	for _, statement := range statements {
		execute(r.t, r.source.db, statement)
	}
}

// file returns the pipeline's file. The arguments are further fields of it, and of its two targets.
func (r *maskRun) file(fields, ofCopy, ofEvents string) string {
	return fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{name: copy, url: %q, %s},
		{name: events, url: %q, %s}], %s}`, r.source.url(), r.copied.url(), ofCopy, r.eventsURL, ofEvents, fields)
}

// deployBody deploys the Python function f, whose handler has a change c.
func (r *maskRun) deployBody(body string) {
	r.deployPythonText("f", "from millrace import ConfigKey, on_change\n"+
		"@on_change(name='f', config=[ConfigKey('url')])\ndef handle(c):\n    "+body+"\n    return c\n", "none")
}

func (r *maskRun) holds() (tables []string, status api.PipelineStatus) {
	out, _ := r.pipeline("status", "p", "--json").Output()
	check(r.t, json.Unmarshal(out, &status))
	for _, p := range status.Problems {
		if p.Code == "contract-broken" || p.Code == "table-uncovered" || p.Code == "value-exposed" {
			tables = append(tables, p.Table[strings.IndexByte(p.Table, '.')+1:])
		}
	}
	return tables, status
}

// requireOthersContinue waits for a change of a table that no step uses.
func (r *maskRun) requireOthersContinue() {
	r.t.Helper()
	r.marks++
	r.write(fmt.Sprintf("INSERT INTO marks VALUES (%d)", r.marks))
	awaitRows(r.t, r.copied, "SELECT max(id) FROM marks", fmt.Sprint(r.marks))
}

func (r *maskRun) requireHeld(texts ...string) {
	r.t.Helper()
	r.awaitStatus("p", texts...)
	r.requireOthersContinue()
}

func (r *maskRun) accept(table string) {
	r.t.Helper()
	expectTexts(r.t, string(output(r.t, r.pipeline("accept", "p", table))), "continues")
	r.wait("p")
}

func (r *maskRun) requireRefusal(text string, args ...string) {
	r.t.Helper()
	if out, err := r.pipeline(args...).CombinedOutput(); err == nil || !strings.Contains(string(out), text) {
		r.t.Errorf("pipeline %v: got %v, %s; want %q", args, err, out, text)
	}
}

// requireNoSecretInTargets searches the targets, the log and the status.
func (r *maskRun) requireNoSecretInTargets() {
	r.t.Helper()
	requireMaskedTables(r.t, r.copied)
	requireMasked(r.t, "the target of events", r.events.all())
	for _, args := range [][]string{{"status", "p", "--json"}, {"suspended", "list", "p"}} {
		out, _ := r.pipeline(args...).CombinedOutput()
		requireMasked(r.t, args[0], string(out))
	}
	for line := range strings.Lines(r.Log(math.MaxInt64)) {
		if strings.Contains(line, "secret-") {
			r.t.Errorf("the log has a secret: %s", line)
		}
	}
}

func (r *maskRun) requireNoSecret() {
	r.t.Helper()
	r.requireNoSecretInTargets()
	for _, topic := range r.topicNames() {
		tail := r.command("topic", "tail", topic, "--from-beginning", "--follow=false")
		if out, _ := tail.Output(); strings.Contains(string(out), "secret-") {
			r.t.Errorf("topic %s has a secret", topic)
		}
	}
}

func (r *maskRun) topicNames() (names []string) {
	for word := range strings.FieldsSeq(string(output(r.t, r.command("topic", "list")))) {
		if strings.Contains(word, "millrace") {
			names = append(names, word)
		}
	}
	if len(names) == 0 {
		r.t.Fatal("the node lists no topic")
	}
	return names
}

// Each way out that a status names ends the wait.
func TestHeldTablesContinue(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE users (id int PRIMARY KEY, email text, phone text, deleted smallint, n int)",
		"INSERT INTO users VALUES (1, 'secret-1', 'secret-2', 0, 1), (2, 'secret-3', NULL, 1, 2)")
	const mask = `{mapping: 'row.change("%s", "***").without("phone")', tables: [%s]}`
	apply := func(fields, column, tables, filter string) {
		r.apply(r.file(fmt.Sprintf("%s steps: ["+mask+", {mapping: '%s', tables: [users]}]",
			fields, column, tables, filter), "", ""))
		r.wait("p")
	}
	apply("", "email", "users", "row.deleted == 0")
	r.write("ALTER TABLE users ADD note text, ALTER deleted TYPE bigint", "ALTER TABLE users RENAME n TO m",
		"INSERT INTO users VALUES (3, 'secret-4', 'secret-5', 0, 3, 'x')")
	r.wait("p")

	r.write("ALTER TABLE users ALTER deleted TYPE boolean USING deleted <> 0")
	r.requireHeld("Step 2 suspends table public.users", "column deleted has changed from number to boolean")
	r.requireRefusal("suspends the whole table", "suspended", "skip", "p", "users")
	r.copied.expect(t, "SELECT count(*) FROM users", "2")
	apply("", "email", "users", "!row.deleted")

	r.write("ALTER TABLE users RENAME email TO mail", "INSERT INTO users VALUES (4, 'secret-6', NULL, false)")
	r.requireHeld("Step 1 suspends table public.users", "column mail in place of email")
	r.Kill()
	r.start()
	output(t, r.pipeline("reload", "p"))
	r.requireHeld("column mail in place of email")
	apply("", "mail", "users", "!row.deleted")

	r.write("CREATE TABLE users_2 (LIKE users INCLUDING ALL)", "INSERT INTO users_2 SELECT * FROM users WHERE id = 1",
		"CREATE TABLE backup AS SELECT * FROM users", "CREATE TABLE cities (id int PRIMARY KEY, note text)")
	r.requireHeld("public.users_2: the table is new and has the columns of public.users", "public.backup")
	output(t, r.pipeline("table", "remove", "p", "backup", "--discard-waiting"))
	r.apply(r.file(fmt.Sprintf("exclude: [backup], steps: ["+mask+", {mapping: '!row.deleted', tables: ['users*']}]",
		"mail", "'users*'"), "", ""))
	r.wait("p")
	r.copied.expect(t, "SELECT mail FROM users_2", "***")

	r.write("ALTER TABLE users DROP phone", "INSERT INTO users VALUES (5, 'secret-7', false)")
	r.requireHeld("the table lacks column phone", "millrace pipeline accept p public.users")
	r.accept("users")
	r.requireRefusal("No step of pipeline p has suspended", "accept", "p", "users")
	r.copied.expect(t, "SELECT string_agg(id || mail, ' ' ORDER BY id) FROM users", "1*** 3*** 4*** 5***")
	r.requireNoSecret()
}

// Joins, conditions and a target's own steps have contracts too.
func TestContractsBehindTheSource(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE users (id int PRIMARY KEY, name text)", "INSERT INTO users VALUES (1, 'Ann')",
		"CREATE TABLE orders (id int PRIMARY KEY, user_id int)", "INSERT INTO orders VALUES (1, 1)",
		"CREATE TABLE cards (id int PRIMARY KEY, pin text, vip int)", "INSERT INTO cards VALUES (1, 'secret-1', 1)")
	apply := func(name, pin, when string) {
		r.apply(r.file(
			"steps: [{join: {table: orders, with: {user: {table: users, on: user_id=id, columns: ["+name+"]}}}}]",
			`steps: [{mapping: 'row.change("`+pin+`", "***")', tables: [cards]}]`,
			`tables: [cards], when: 'op != "delete" && `+when+`', steps: [{mapping: 'row.without("`+pin+`")'}]`))
		r.wait("p")
	}
	apply("name", "pin", "row.vip == 1")
	r.write("ALTER TABLE users RENAME name TO title", "UPDATE users SET title = 'Anna'")
	r.requireHeld("Step 1 suspends table public.users", "column title in place of name")
	apply("title", "pin", "row.vip == 1")
	r.copied.expect(t, "SELECT user_title FROM orders", "Anna")

	r.write("ALTER TABLE cards RENAME pin TO code", "INSERT INTO cards VALUES (2, 'secret-2', 1)")
	r.requireHeld("suspends table public.cards", "column code in place of pin")
	apply("title", "code", "row.vip == 1")

	r.write("ALTER TABLE cards ALTER vip TYPE boolean USING vip = 1", "INSERT INTO cards VALUES (3, 'secret-3', true)")
	r.requireHeld("The condition in when suspends table public.cards", "from number to boolean")
	apply("title", "code", "row.vip == true")
	r.copied.expect(t, "SELECT string_agg(code, ' ') FROM cards", "*** *** ***")
	if got := r.events.all(); strings.Count(fmt.Sprint(got), `"INSERT"`) != 2 {
		t.Errorf("got the events %v, want the inserts of the cards 2 and 3", got)
	}
	r.requireNoSecretInTargets()
}

// A function's contract has the columns that it was seen to change, and those that it declares.
func TestFunctionContracts(t *testing.T) {
	r := newMaskRun(t, "mariadb")
	r.write("CREATE TABLE users (id int PRIMARY KEY, email text, name text, level int)",
		"INSERT INTO users VALUES (1, 'secret-1', 'Ann', 1)")
	r.deployBody("c.replace('email', lambda _: '***')")
	r.apply(r.file("steps: [{function: f, tables: [users], config: {function.columns: level}}]", "", ""))
	r.wait("p")
	r.write("ALTER TABLE users CHANGE name title text", "INSERT INTO users VALUES (2, 'secret-2', 'Bob', 1)")
	r.wait("p")
	r.write("ALTER TABLE users MODIFY level varchar(9)")
	r.requireHeld("the type of column level has changed from number to text")
	r.accept("users")

	r.write("ALTER TABLE users CHANGE email title text, CHANGE title email text",
		"INSERT INTO users VALUES (3, 'secret-3', 'Cy', 1)")
	r.requireHeld("column title in place of email")
	r.deployBody("c.replace('title', lambda _: '***')")
	r.accept("users")
	r.copied.expect(t, "SELECT title || email FROM users WHERE id = 3", "***Cy")
	r.requireNoSecret()
}

// After a swap of names, the edit that follows it is enough.
func TestEditsFollowSwaps(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE a (id int PRIMARY KEY, pin text, nick text)", "INSERT INTO a VALUES (1, 'secret-1', 'Anna')",
		"CREATE TABLE b (id int PRIMARY KEY, city text)", "INSERT INTO b VALUES (1, 'Bonn')")
	apply := func(table, column string) {
		r.apply(r.file(fmt.Sprintf(`protect: [%s.%s], steps: [{mapping: 'row.change("%[2]s", "***")', tables: [%[1]s]}]`,
			table, column), "", "origins: [log, reload]")) // the target gets the rows of a swap, and need not ask
		r.wait("p")
	}
	apply("a", "pin")
	r.write("ALTER TABLE a RENAME pin TO x; ALTER TABLE a RENAME nick TO pin; ALTER TABLE a RENAME x TO nick",
		"INSERT INTO a VALUES (2, 'secret-2', 'Bert')")
	r.requireHeld("column nick in place of pin")
	r.requireRefusal("could show protected values", "preview", "p", "a")
	apply("a", "nick")

	r.write("ALTER TABLE a RENAME TO x; ALTER TABLE b RENAME TO a; ALTER TABLE x RENAME TO b",
		"INSERT INTO b VALUES (3, 'secret-3', 'Cleo')", "INSERT INTO a VALUES (2, 'Ulm')")
	r.requireHeld("suspends table public.")
	apply("b", "nick")
	r.copied.expect(t, "SELECT string_agg(nick || pin, ' ' ORDER BY id) FROM b", "***Anna ***Bert ***Cleo")
	r.copied.expect(t, "SELECT count(city) FROM a", "2")

	r.write("ALTER TABLE b RENAME TO members", "INSERT INTO members VALUES (4, 'secret-4', 'Dora')")
	r.requireHeld("renamed from public.b")
	output(t, r.pipeline("accept", "p", "members"))
	r.requireHeld("The setting protect suspends the row")
	apply("members", "nick")
	r.requireNoSecret()
}

// I11: a protected value reaches no topic, target, log or status.
func TestProtect(t *testing.T) {
	r := newMaskRun(t, "postgres")
	r.write("CREATE TABLE users (id int PRIMARY KEY, email text, city text)", "ALTER TABLE users REPLICA IDENTITY FULL",
		"INSERT INTO users SELECT g, 'secret-' || g, 'Bonn' FROM generate_series(1, 300) g",
		"INSERT INTO users VALUES (301, NULL, NULL), (302, '', ''), (303, '***', 'Bonn')")
	const mask = "c.replace('email', lambda _: '***')"
	r.deployBody("print(c.row, flush=True); " + mask)
	for fields, cause := range map[string]string{
		"protect: [users.emial], steps: [{function: f}]":                  "Did you mean users.email?",
		"protect: [users.email]":                                          "no step inside the source masks it",
		"protect: [email], steps: [{function: f}]":                        "as TABLE.COLUMN",
		"protect: [users.email], steps: [{function: f, tables: [marks]}]": "no step inside the source masks it",
	} {
		plan := r.pipeline("plan", "-f", "-")
		plan.Stdin = strings.NewReader(r.file(fields, "", ""))
		out, err := plan.CombinedOutput()
		if err == nil || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), cause) {
			t.Errorf("%s: got %v, want a refusal with %q:\n%s", fields, err, cause, out)
		}
	}
	r.apply(r.file("protect: [users.email], steps: [{function: f, tables: [users]}]", "", ""))
	r.wait("p")
	requireMasked(t, "the preview", string(output(t, r.pipeline("preview", "p", "users"))), "(protected)", "***")
	expectTexts(t, r.Log(math.MaxInt64), "'email': '(protected)'")

	for id, bad := range []struct{ body, status string }{
		{"pass", "would pass unchanged, in column email"},
		{"c.row['extra'] = {'to': [c.row['email']]}; " + mask, "would pass unchanged, in column extra"},
		{"int(c.row['email'])", "invalid literal for int() with base 10: '(protected)'"},
	} {
		r.deployBody(bad.body)
		r.write(fmt.Sprintf("INSERT INTO users VALUES (%d, 'secret-x%[1]d', 'Bonn')", 400+id))
		r.requireHeld(bad.status)
		if id == 0 {
			r.requireRefusal("nobody can accept", "accept", "p", "users")
		}
		r.deployBody(mask)
		r.wait("p")
	}

	r.write("ALTER TABLE users ADD login text", "UPDATE users SET login = email WHERE id = 1")
	r.requireHeld("The setting protect suspends the row id=1 of table public.users", "in column login")
	r.deployBody(mask + "; c.replace('login', lambda _: '***')")
	r.wait("p")
	r.write("UPDATE users SET email = 'Bonn' WHERE id = 2")
	r.requireHeld("in column city")
	r.accept("users")
	r.write("CREATE TABLE leads (LIKE users INCLUDING ALL)", "INSERT INTO leads VALUES (1, 'public@example.com')")
	r.requireHeld("public.leads: the table is new")
	r.accept("leads")
	r.write("DELETE FROM users WHERE id = 3", "UPDATE users SET id = 1000 WHERE id = 4")
	r.wait("p")
	r.requireNoSecret()
}

// All collections have the same columns, so their documents decide which new ones wait.
func TestContractsOfDocuments(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	server := testkit.MongoDB(t)
	db, copied, n := server.Database(t), postgresDatabase(t, ""), startNode(t)
	insert := func(collection string, document bson.M) {
		_, err := db.Collection(collection).InsertOne(t.Context(), document)
		check(t, err)
	}
	insert("users", bson.M{"email": "secret-1"})
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{url: %q}], protect: [users.doc/email], steps: [
		{mapping: 'has(row.doc.email) ? row.change("doc", row.doc.change("email", "***")) : row', tables: [users]}]}`,
		mongoURL(t, server, db), copied.url()))
	n.wait("p")
	insert("cities", bson.M{"name": "Bonn"})
	n.wait("p")
	insert("old_users", bson.M{"email": "secret-2"})
	n.awaitStatus("p", "old_users: the table is new and has the columns of")
	insert("users", bson.M{"email": "secret-3", "login": bson.M{"name": "secret-3"}})
	n.awaitStatus("p", "the value of column doc/email would pass unchanged")
	insert("cities", bson.M{"name": "Ulm"})
	awaitRows(t, copied, "SELECT count(*) FROM cities", "2")
	requireMaskedTables(t, copied)
}

// awaitOutcome waits until all changes have arrived, or a step holds a table.
func (r *maskRun) awaitOutcome() (held []string) {
	testkit.Eventually(r.t, 2*time.Minute, "the end of the changes", func() error {
		var status api.PipelineStatus
		if held, status = r.holds(); len(held) > 0 || r.pipeline("wait", "p", "--timeout", "3s").Run() == nil {
			return nil
		}
		return fmt.Errorf("the state is %s: %+v", status.State, status.Problems)
	})
	return held
}
