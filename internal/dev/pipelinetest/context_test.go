package pipelinetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// auditedActors describes the logged changes in an audit log, as in "t UPDATE 7 alice".
func auditedActors(t *testing.T, folder string) (changes []string) {
	files, err := filepath.Glob(folder + "/*/*/*.jsonl")
	check(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		check(t, err)
		for line := range strings.Lines(strings.ReplaceAll(string(text), `"_id"`, `"id"`)) {
			var e struct {
				Value       json.RawMessage
				Transaction string
				Context     struct{ Actor, Email string }
				UnknownOld  json.RawMessage `json:"unknown_old"`
			}
			if check(t, json.Unmarshal([]byte(line), &e)); e.Transaction != "" {
				actor := cmp.Or(e.Context.Actor, "nobody") + e.Context.Email
				changes = append(changes, canalChange(t, e.Value)+" "+actor+string(e.UnknownOld))
			}
		}
	}
	return changes
}

func contextRow(actor string) string {
	return "INSERT INTO who (id, actor, email) VALUES (1, '" + actor + "', 'secret'); DELETE FROM who WHERE id = 1;"
}

const contextTableSQL = "CREATE TABLE who (id int PRIMARY KEY, actor varchar(20), email varchar(20))"

func TestContext(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb", "mysql"} {
		t.Run(kind, func(t *testing.T) {
			testContextOf(t, &recipeRun{source: sourceServer(t, kind)(t), node: startNode(t)})
		})
	}
}

func testContextOf(t *testing.T, r *recipeRun) {
	all, selected := t.TempDir(), t.TempDir()
	r.write("CREATE TABLE t (id int PRIMARY KEY, email varchar(20))",
		"CREATE TABLE child (id int PRIMARY KEY, t int, FOREIGN KEY (t) REFERENCES t (id) ON DELETE CASCADE)",
		"INSERT INTO t VALUES (100, 'a'); INSERT INTO child VALUES (100, 100)")
	r.text = fmt.Sprintf(`pipeline: p
sources: [{url: '%s'}]
tables: [t, child]
steps: [{mapping: 'row.change("email", "*")'}]
targets:
  - {name: all, url: 'audit://%s'}
`, r.source.url(), all)
	r.edit()
	r.wait("p")
	connectors := func() string { return string(output(t, r.command("connector", "list"))) }
	before := strings.Fields(connectors())

	declared := "table: who"
	if r.source.isPostgres() {
		declared += ", prefix: app"
	}
	r.text = strings.Replace(r.text, "'}]", "', context: {"+declared+"}}]", 1)
	file := filepath.Join(t.TempDir(), "p.yaml")
	check(t, os.WriteFile(file, []byte(r.text), 0o600))
	out, err := r.command("apply", "-f", file).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "does not exist") {
		t.Fatalf("without the context table: %v\n%s", err, out)
	}
	r.write(contextTableSQL, "INSERT INTO who VALUES (2, 'earlier', 'secret')")
	for _, table := range r.planOf(file).Tables {
		if table.Copies[0].Load {
			t.Errorf("the context loads %s again", table.Table)
		}
	}
	r.text += fmt.Sprintf(`  - {name: some, url: 'audit://%s', origins: [log], when: "context.actor != 'first'",
      steps: [{mapping: "context.actor != 'last'"}]}`, selected)
	r.edit()
	r.wait("p")
	after := connectors()
	for _, name := range before {
		if strings.HasPrefix(name, "p.") && !strings.Contains(after, name) {
			t.Errorf("connector %s was replaced:\n%s", name, after)
		}
	}

	want := writeContexts(r)
	r.wait("p")
	requireTexts(t, "all changes", auditedActors(t, all), append(want, "t INSERT 1 first", "t INSERT 3 last")...)
	requireTexts(t, "the selected changes", auditedActors(t, selected), want...)
	r.awaitStatus("p", "streaming")
}

// writeContexts writes transactions, and returns their changes, except those of first and last.
func writeContexts(r *recipeRun) (want []string) {
	insert := func(id int) string { return fmt.Sprintf("INSERT INTO t VALUES (%d, 'a');", id) }
	commit := func(statements string, changes ...string) {
		r.write("BEGIN;" + statements + "COMMIT")
		want = append(want, changes...)
	}
	commit(contextRow("first") + insert(1))
	commit(contextRow("alone"))
	commit(insert(2), "t INSERT 2 nobody")
	r.Kill()
	commit(insert(3) + contextRow("last"))
	r.write("ALTER TABLE who ADD COLUMN reason varchar(20)")
	commit(contextRow("a")+insert(4)+contextRow("b")+insert(5), "t INSERT 4 a", "t INSERT 5 b")
	r.start()
	commit(insert(6)+"UPDATE who SET actor = 'updated';", "t INSERT 6 updated")
	// A table without transactions makes MariaDB log the rolled-back row.
	untransacted := ""
	if r.source.kind == "mariadb" {
		r.write("CREATE TABLE plain (id int) ENGINE=MyISAM")
		untransacted = "INSERT INTO plain VALUES (1);"
	}
	commit(insert(7)+"SAVEPOINT s; UPDATE who SET actor = 'undone';"+untransacted+"ROLLBACK TO SAVEPOINT s;"+insert(8),
		"t INSERT 7 nobody", "t INSERT 8 nobody")
	cascade := "DELETE FROM t WHERE id = 100;" + contextRow("c")
	if !r.source.isPostgres() {
		commit(cascade, "t DELETE 100 c", "child DELETE 100 c")
		r.write("XA START 'x';"+insert(9)+contextRow("xa")+"XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'", "TRUNCATE child")
		return append(want, "t INSERT 9 xa", "child TRUNCATE nobody")
	}
	commit(cascade, `t DELETE 100 c"*"`, `child DELETE 100 c"*"`)
	const message = `SELECT pg_logical_emit_message(true, '%s', '{"actor": "%[1]s"}');`
	commit(fmt.Sprintf(message, "other")+"UPDATE t SET email = 'b' WHERE id = 2; TRUNCATE child;"+
		fmt.Sprintf(message, "app"), `t UPDATE 2 app"*"`, "child TRUNCATE app")
	return want
}

func TestContextOfLargeTransactions(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		const rows = 150_000
		log := t.TempDir()
		r.write("CREATE TABLE t (id int PRIMARY KEY)", contextTableSQL)
		r.apply(fmt.Sprintf("{pipeline: p, sources: [{url: '%s', context: {table: who}}], tables: [t], "+
			"targets: [{url: 'audit://%s'}]}", r.source.url(), log))
		r.wait("p")
		numbers := fmt.Sprint("seq_1_to_", rows)
		if r.source.isPostgres() {
			numbers = fmt.Sprintf("generate_series(1, %d) seq", rows)
		}
		r.write("BEGIN;" + contextRow("early") + "INSERT INTO t SELECT seq FROM " + numbers + "; COMMIT")
		testkit.Eventually(t, time.Minute, "the first entries", func() error {
			files, _ := filepath.Glob(log + "/*/*/*.jsonl")
			if text, _ := os.ReadFile(files[0]); !strings.Contains(string(text), "early") {
				return os.ErrNotExist
			}
			return nil
		})
		r.Kill()
		r.start()
		r.wait("p")
		changes := auditedActors(t, log)
		if n := strings.Count(strings.Join(changes, " "), "early"); n != rows || len(changes) != rows {
			t.Fatalf("%d of %d changes have the context, want %d", n, len(changes), rows)
		}
		r.write("BEGIN; DELETE FROM t;" + contextRow("late") + "COMMIT")
		r.awaitStatus("p", "came too late")
		r.wait("p")
	})
}

func TestContextInMongoDB(t *testing.T) {
	testkit.Integration(t, "database servers")
	server := testkit.MongoDB(t)
	t.Parallel()
	db, n, log := server.Database(t), startNode(t), t.TempDir()
	check(t, cmp.Or(db.CreateCollection(t.Context(), "t"), db.CreateCollection(t.Context(), "who")))
	n.apply(fmt.Sprintf("{pipeline: p, sources: [{url: '%s', context: {table: who}}], tables: [t], "+
		"targets: [{url: 'audit://%s'}]}", mongoURL(t, server, db), log))
	n.wait("p")
	n.Kill() // a lookup now finds the last actor
	session, err := db.Client().StartSession()
	check(t, err)
	defer session.EndSession(t.Context())
	who := db.Collection("who")
	for id, write := range []func(ctx context.Context) (any, error){
		func(ctx context.Context) (any, error) { return who.InsertOne(ctx, bson.M{"actor": "a"}) },
		func(ctx context.Context) (any, error) {
			return who.UpdateOne(ctx, bson.M{}, bson.M{"$set": bson.M{"actor": "b"}})
		},
		func(ctx context.Context) (any, error) { return who.ReplaceOne(ctx, bson.M{}, bson.M{"actor": "c"}) },
	} {
		_, err := session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
			if _, err := db.Collection("t").InsertOne(ctx, bson.M{"_id": id}); err != nil {
				return nil, err
			}
			return write(ctx)
		})
		check(t, err)
	}
	_, err = db.Collection("t").InsertOne(t.Context(), bson.M{"_id": 3})
	check(t, err)
	n.start()
	n.wait("p")
	requireTexts(t, "changes", auditedActors(t, log), "t INSERT 0 a", "t INSERT 1 b", "t INSERT 2 c", "t INSERT 3 nobody")
	n.awaitStatus("p", "may lack values")
}

func TestAuditedDeletesOfMongoDB(t *testing.T) {
	testkit.Integration(t, "database servers")
	server := testkit.MongoDB(t)
	t.Parallel()
	db, n, log := server.Database(t), startNode(t), t.TempDir()
	withImages := bson.D{
		{Key: "create", Value: "logged"}, {Key: "changeStreamPreAndPostImages", Value: bson.M{"enabled": true}},
	}
	check(t, cmp.Or(db.CreateCollection(t.Context(), "plain"), db.CreateCollection(t.Context(), "masked"),
		db.RunCommand(t.Context(), withImages).Err()))
	n.apply(fmt.Sprintf(`{pipeline: p, targets: [{url: 'audit://%s', when: 'op == "delete"'}],
		sources: [{url: '%s', config: {change.stream.full.document.before.change: whenAvailable}}],
		steps: [{mapping: 'row.change("doc", {})', tables: [masked]}]}`, log, mongoURL(t, server, db)))
	n.wait("p")
	session, err := db.Client().StartSession()
	check(t, err)
	defer session.EndSession(t.Context())
	for _, name := range []string{"plain", "masked", "logged"} {
		_, err := db.Collection(name).InsertOne(t.Context(), bson.M{"_id": 1, "v": 1})
		check(t, err)
		_, err = session.WithTransaction(t.Context(), func(ctx context.Context) (any, error) {
			return db.Collection(name).DeleteOne(ctx, bson.M{})
		})
		check(t, err)
	}
	n.wait("p")
	requireTexts(t, "changes", auditedActors(t, log),
		`plain DELETE 1 nobody"*"`, `masked DELETE 1 nobody"*"`, "logged DELETE 1 nobody")
}
