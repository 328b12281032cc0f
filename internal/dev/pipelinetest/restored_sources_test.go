package pipelinetest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// restoreSteps leave the columns id and state of the orders alone.
var restoreSteps = []struct{ name, text string }{
	{"direct", ""},
	{"mapping", `{mapping: 'row.with({"tag": "x"})', tables: [orders]}`},
	{"join", "{join: {table: orders, with: {u: {table: users, on: id=id, columns: [name]}}}}"},
	{"sum", "{sum: {table: orders, by: [state]}}"},
	{"function", "{function: paid, tables: [orders]}"},
}

// restoreIncident is the restore of a source's disk. Orders up to the key last were placed after the backup.
type restoreIncident struct {
	name string
	last int
	// then is a second event, which does not wait for the recovery.
	then func(r undoRun)
}

var restoreIncidents = []restoreIncident{
	{"few", 215, func(undoRun) {}},
	{"new-orders", 400, func(r undoRun) { r.insert(201, 400, "other") }},
	{"migration", 400, func(r undoRun) {
		r.write("ALTER TABLE orders ADD COLUMN rush int", "UPDATE orders SET state = 'late' WHERE id <= 100")
	}},
	{"new-address", 215, func(r undoRun) {
		r.source, _ = behindProxy(r.t, r.source)
		r.applyAgain()
	}},
}

// I10: after a true restore, each order is in each copy or saved, and a successful wait means equal
// copies. The cases cover all pairs of source, step and incident.
func TestRestoredSources(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for i, step := range restoreSteps {
		for j, incident := range restoreIncidents {
			source := []string{"postgres", "mysql", "mariadb"}[(i+j)%3]
			t.Run(source+"/"+step.name+"/"+incident.name, func(t *testing.T) { runRestore(t, source, step.text, incident) })
		}
	}
}

func runRestore(t *testing.T, kind, step string, incident restoreIncident) {
	r := undoRun{node: startNode(t), keys: "steps: [" + step + "]"}
	if kind == "postgres" {
		r.source = postgresDatabaseOn(t, testkit.PostgresInstance(t), "REPLICATION")
	} else {
		r.source = mysqlSource(t, kind, testkit.Instance(t, kind))
	}
	r.deployPaid("paid")
	r.source.db.SetMaxIdleConns(0) // the server restarts
	r.write("CREATE TABLE users (id int PRIMARY KEY, name varchar(9))", "INSERT INTO users VALUES (1, 'a')")
	r.begin(tableTargets)

	restore := testkit.DiskSnapshot(t, kind)
	r.insert(201, incident.last, "new")
	r.write("UPDATE orders SET state = 'sent' WHERE id <= 10")
	r.wait("copy")
	before := r.sourceOrders()
	restore()
	incident.then(r)

	hasCaughtUp := r.awaitCaughtUpOrQuestions()
	for _, tg := range r.targets {
		copied := ordersIn(tg, "orders")
		if hasCaughtUp && !maps.Equal(copied, r.sourceOrders()) {
			t.Errorf("the wait has succeeded, but the copy in %s differs:\n%s", tg.kind, r.status())
		}
		r.await("the former orders of "+tg.kind, func() bool {
			found := ordersIn(tg, append(r.savedTablesOf(tg), "orders")...)
			return !slices.ContainsFunc(slices.Collect(maps.Keys(before)), func(order string) bool { return !found[order] })
		})
	}
}

// TestRestoredMongoDB is TestRestoredSources for a replica set. A user keeps the lost documents.
func TestRestoredMongoDB(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	t.Run("direct/new-address", func(t *testing.T) { runMongoRestore(t, "", true) })
	t.Run("function/same-address", func(t *testing.T) { runMongoRestore(t, "{function: paid}", false) })
}

func runMongoRestore(t *testing.T, step string, moves bool) {
	r, server := undoRun{node: startNode(t)}, testkit.MongoInstance(t)
	r.deployPaid("paid")
	d := documents{node: r.node, db: server.Database(t)}
	orders := d.db.Collection("orders")
	insert := func(first, last int, state string) {
		var list []bson.M
		for id := first; id <= last; id++ {
			list = append(list, bson.M{"_id": id, "tag": fmt.Sprintf("order-%d-%s", id, state)})
		}
		d.must(orders.InsertMany(t.Context(), list))
	}
	var targets []string
	for _, kind := range tableTargets {
		tg := newLifeTarget(t, kind)
		r.targets = append(r.targets, tg)
		targets = append(targets, fmt.Sprintf("{name: %s, url: %q}", tg.kind, tg.url))
	}
	apply := func(url string) {
		r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], steps: [%s], targets: [%s]}",
			url, step, strings.Join(targets, ", ")))
	}
	requireTags := func(when string, want map[string]int) {
		t.Helper()
		for _, tg := range r.targets {
			got := map[string]int{}
			for _, order := range tg.read([]string{"orders"})["orders"].rows {
				got[regexp.MustCompile(`order-\d+-(\w+)`).FindStringSubmatch(fmt.Sprintf("%s", order))[1]]++
			}
			if !maps.Equal(got, want) {
				t.Fatalf("%s: %s has %v, want %v:\n%s", when, tg.kind, got, want, r.status())
			}
		}
	}
	insert(1, 200, "paid")
	url := mongoURL(t, server, d.db)
	apply(url)
	r.wait("copy")
	restore := testkit.DiskSnapshot(t, "mongo")
	insert(201, 400, "new")
	r.wait("copy")
	restore()
	if moves {
		apply(strings.Replace(url, "127.0.0.1", "localhost", 1))
	}
	insert(401, 405, "later") // the new oplog passes the old position
	if r.awaitCaughtUpOrQuestions() {
		t.Fatalf("the wait has succeeded:\n%s", r.status())
	}
	r.command("keep", "copy")
	r.wait("copy")
	requireTags("kept", map[string]int{"paid": 200, "new": 200, "later": 5})
	r.requireKeptByKeys()

	restore = testkit.DiskSnapshot(t, "mongo")
	insert(406, 410, "lost")
	r.wait("copy")
	restore()
	insert(411, 411, "later")
	r.awaitSaved(5)
	r.wait("copy")
	requireTags("restored again", map[string]int{"paid": 200, "new": 200, "later": 6})
}

// awaitCaughtUpOrQuestions reports whether a wait succeeds before each target has a question.
func (r undoRun) awaitCaughtUpOrQuestions() (hasCaughtUp bool) {
	r.t.Helper()
	asks := func(p api.PipelineProblem) bool { return p.Code == string(connectors.CodeRepairUnconfirmed) }
	r.await("the recovery, or its questions", func() bool {
		hasCaughtUp = r.pipeline("wait", "copy", "--timeout", "10s").Run() == nil
		asking := map[string]bool{}
		for _, p := range r.parsedStatus().Problems {
			asking[p.Part] = asking[p.Part] || asks(p)
		}
		return hasCaughtUp || !slices.ContainsFunc(r.targets, func(tg target) bool { return !asking[tg.kind] })
	})
	return hasCaughtUp
}

func (r undoRun) sourceOrders() map[string]bool { return ordersIn(sqlTarget(r.t, r.source), "orders") }

// savedTablesOf returns the names in the status, without the target's prefix.
func (r undoRun) savedTablesOf(tg target) (names []string) {
	for _, saved := range r.parsedStatus().SavedRows {
		if saved.Target == tg.kind && strings.HasSuffix(saved.Table, ".orders") {
			names = append(names, regexp.MustCompile(`orders__\w+`).FindString(saved.SavedIn))
		}
	}
	return names
}

// ordersIn returns the key and the state of each row of some tables.
func ordersIn(tg target, tables ...string) map[string]bool {
	orders := map[string]bool{}
	for _, tbl := range tg.read(tables) {
		for _, order := range tbl.rows {
			orders[plainText(order["id"])+" "+plainText(order["state"])] = true
		}
	}
	return orders
}

func plainText(value any) string {
	if text, isBytes := value.([]byte); isBytes {
		return string(text)
	}
	return strings.TrimSpace(fmt.Sprint(value))
}
