package pipelinetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// losingSource is a source that can lose rows together with its log.
type losingSource struct {
	url, schema string
	// key and value are the columns of all tables. Each value contains "present".
	key, value string
	insert     func(table string, id int)
	// lose empties tables while the node is down.
	lose func(tables ...string)
}

func losingSQL(r tableRun, kind string, joins bool) losingSource {
	r.source = sourceServer(r.t, kind)(r.t)
	for _, name := range emptiedTables {
		key := "PRIMARY KEY"
		if name == "users" && !joins { // the source reloads it by itself, so the sinks must ask
			key = ""
		}
		r.write("CREATE TABLE " + name + " (id int " + key + ", v varchar(9))")
	}
	return losingSource{
		url: r.source.url(), schema: r.source.schema(), key: "id", value: "v",
		insert: func(table string, id int) { r.write(fmt.Sprintf("INSERT INTO %s VALUES (%d, 'present')", table, id)) },
		lose: func(tables ...string) {
			var statements []string
			for _, name := range tables {
				statements = append(statements, "TRUNCATE "+name)
			}
			r.loseLog(statements...)
		},
	}
}

func losingMongo(n node) losingSource {
	t, ctx := n.t, n.t.Context()
	server := testkit.MongoInstance(t, "oplogSize=1", "syncdelay=1")
	d, filler := documents{node: n, db: server.Database(t)}, server.Database(t).Collection("filler")
	oplog := d.db.Client().Database("local").Collection("oplog.rs")
	return losingSource{
		url: mongoURL(t, server, d.db), schema: d.db.Name(), key: "_id", value: "doc",
		insert: func(table string, id int) {
			d.must(d.db.Collection(table).InsertOne(ctx, bson.M{"_id": id, "v": "present"}))
		},
		lose: func(tables ...string) {
			n.Kill()
			for _, name := range tables {
				d.must(d.db.Collection(name).DeleteMany(ctx, bson.D{}))
			}
			d.must(filler.InsertOne(ctx, bson.M{"last": true}))
			testkit.Eventually(t, 2*time.Minute, "the oplog to lose the deletes", func() error {
				d.must(filler.InsertOne(ctx, bson.M{"v": strings.Repeat("x", 100_000)}))
				if err := oplog.FindOne(ctx, bson.M{"o.last": true}).Err(); !errors.Is(err, mongo.ErrNoDocuments) {
					return errors.Join(errors.New("it still has them"), err)
				}
				return nil
			})
			n.start()
		},
	}
}

// emptySourceRun copies the tables plain, kept, orders and users to table targets and to Kafka.
type emptySourceRun struct {
	tableRun
	from    losingSource
	targets []target
	// joined is the column of orders that comes from users, or else its own value.
	joined string
}

var emptiedTables = []string{"plain", "kept", "orders", "users"}

// rowsBeforeLoss is more than the rows that a repair may always overwrite after a lost log.
const rowsBeforeLoss = 120

func startEmptySource(t *testing.T, source string, kinds []string, joins bool) emptySourceRun {
	r := emptySourceRun{node: startNode(t)}
	if source == "mongodb" {
		r.from = losingMongo(r.node)
	} else {
		r.from = losingSQL(r.tableRun, source, joins)
	}
	for id := range rowsBeforeLoss {
		r.insertEverywhere(id)
	}
	steps, targets := "", `{name: events, url: "kafka:///${table}"}`
	r.joined = r.from.value
	if joins {
		r.joined = "u_" + r.from.value
		steps = fmt.Sprintf("{join: {table: orders, with: {u: {table: users, on: %s=%[1]s, columns: [%s]}}}}",
			r.from.key, r.from.value)
	}
	for _, kind := range kinds {
		tg := newLifeTarget(t, kind)
		r.targets = append(r.targets, tg)
		targets += fmt.Sprintf(", {name: %s, url: %q}", kind, tg.url)
	}
	r.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], steps: [%s], targets: [%s]}", r.from.url, steps, targets))
	r.wait("copy")
	return r
}

func (r emptySourceRun) insertEverywhere(id int) {
	for _, name := range emptiedTables {
		r.from.insert(name, id)
	}
}

// awaitQuestions waits until each target asks about each table. The barrier must not pass then.
func (r emptySourceRun) awaitQuestions(tables ...string) {
	r.t.Helper()
	r.await("the questions", func() bool {
		problems := r.parsedStatus().Problems
		return !slices.ContainsFunc(tables, func(name string) bool {
			return countQuestions(problems, r.from.schema+"."+name) < len(r.targets)
		})
	})
	if out, err := r.pipeline("wait", "copy", "--timeout", "3s").CombinedOutput(); err == nil {
		r.t.Fatalf("the wait succeeds although copies need a confirmation: %s", out)
	}
}

func countQuestions(problems []api.PipelineProblem, table string) (n int) {
	for _, p := range problems {
		explainsKeep := strings.Contains(p.Fix, "pipeline keep copy") || strings.Contains(p.Fix, "A sum or join cannot")
		offersBoth := strings.Contains(p.Fix, "pipeline confirm copy") && explainsKeep
		if p.Code == string(connectors.CodeRepairUnconfirmed) && p.Table == table && offersBoth {
			n++
		}
	}
	return n
}

func (r emptySourceRun) answer(verb string, tables ...string) {
	r.t.Helper()
	args := []string{verb, "copy"}
	for _, name := range tables {
		args = append(args, r.from.schema+"."+name)
	}
	output(r.t, r.pipeline(args...))
}

// requireCounts reads each target once. It takes the numbers of rows of emptiedTables, and that of
// the orders which have their joined value.
func (r emptySourceRun) requireCounts(want ...int) {
	r.t.Helper()
	for _, tg := range r.targets {
		var got []int
		copies := tg.read(emptiedTables)
		for _, name := range emptiedTables {
			got = append(got, len(copies[name].rows))
		}
		complete := slices.DeleteFunc(copies["orders"].rows, func(order row) bool {
			return r.joined != r.from.value && !strings.Contains(fmt.Sprintf("%s", order[r.joined]), "present")
		})
		if got = append(got, len(complete)); !slices.Equal(got, want) {
			r.t.Fatalf("%s has %v rows, want %v:\n%s", tg.kind, got, want, r.status())
		}
	}
}

func (r emptySourceRun) loseAllTables() {
	const n = rowsBeforeLoss
	r.from.lose(emptiedTables...)
	r.awaitQuestions(emptiedTables...)
	r.requireCounts(n, n, n, n, n)
	r.answer("keep", "kept")
	r.answer("confirm", "plain", "orders", "users")
	r.acceptMissed("copy")
	r.requireCounts(0, n, 0, 0, 0)
	r.insertEverywhere(n)
	r.wait("copy")
	r.requireCounts(1, n+1, 1, 1, 1)
}

// loseJoinedTable loses no order, but the join would overwrite them all.
func (r emptySourceRun) loseJoinedTable() {
	const n = rowsBeforeLoss
	r.from.lose("users")
	r.awaitQuestions("orders", "users")
	r.requireCounts(n, n, n, n, n)
	r.answer("confirm")
	r.acceptMissed("copy")
	r.requireCounts(n, n, n, 0, 0)
}

// refuseKeepBehindJoin cannot keep joined rows, which no later change of their parts would reach.
func (r emptySourceRun) refuseKeepBehindJoin() {
	const n = rowsBeforeLoss
	r.from.lose("orders", "users")
	r.awaitQuestions("orders", "users")
	for _, table := range []string{"orders", "users"} {
		if out, err := r.pipeline("keep", "copy", table).CombinedOutput(); err == nil {
			r.t.Fatalf("keep succeeds: %s", out)
		}
	}
	r.requireCounts(n, n, n, n, n)
	r.answer("confirm")
	r.acceptMissed("copy")
	r.requireCounts(n, n, 0, 0, 0)
}

// I10: the copies of a source that returns empty keep their rows until a user decides.
func TestEmptySourceKeepsCopies(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	t.Run("one-target", func(t *testing.T) {
		startEmptySource(t, "postgres", []string{"postgres"}, true).loseAllTables()
	})
	cases := []string{
		"postgres/join", "postgres/direct", "postgres/part", "postgres/keep", "mysql/direct", "mariadb/join",
		"mongodb/direct", "mongodb/join",
	}
	kinds := []string{"postgres", "mysql", "clickhouse", "mongodb", "opensearch", "iceberg"}
	scenarios := map[string]func(emptySourceRun){
		"direct": emptySourceRun.loseAllTables, "join": emptySourceRun.loseAllTables,
		"part": emptySourceRun.loseJoinedTable, "keep": emptySourceRun.refuseKeepBehindJoin,
	}
	for _, name := range cases {
		source, scenario, _ := strings.Cut(name, "/")
		t.Run(name, func(t *testing.T) { scenarios[scenario](startEmptySource(t, source, kinds, scenario != "direct")) })
	}
}
