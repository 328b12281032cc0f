package pipelinetest

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// paidService counts the calls of a function, and answers each after a delay.
type paidService struct{ calls, delayMS atomic.Int64 }

// deployPaid deploys a function that calls a new service for each change.
func (n node) deployPaid(name string) *paidService {
	s, command := startPaidService(n.t)
	output(n.t, n.command("function", "deploy", name, "--command", command, "--start-timeout", "2m"))
	return s
}

// startPaidService returns a new service, and the command of a function that calls it.
func startPaidService(t *testing.T) (s *paidService, command string) {
	s = &paidService{}
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		s.calls.Add(1)
		time.Sleep(time.Duration(s.delayMS.Load()) * time.Millisecond)
	}))
	t.Cleanup(server.Close)
	here, err := filepath.Abs(".")
	check(t, err)
	return s, fmt.Sprintf("env PYTHONPATH=%s/../../../sdk/python/src %s %[1]s/testdata/call_service.py %[3]s",
		here, testkit.PythonWith(t, "grpc"), server.URL)
}

func TestPlannedCallsAreTheRealOnes(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, v int); CREATE TABLE users (LIKE orders INCLUDING ALL);
		CREATE TABLE bag (v int); ALTER TABLE bag REPLICA IDENTITY FULL; CREATE TABLE extra (LIKE orders INCLUDING ALL);
		INSERT INTO orders SELECT generate_series(1, 40); INSERT INTO users SELECT generate_series(1, 9);
		INSERT INTO bag VALUES (1), (2); INSERT INTO extra SELECT generate_series(1, 5); ANALYZE orders, users, bag, extra`)
	services := map[string]*paidService{}
	for _, name := range []string{"shared", "own", "apart", "loads", "reloads"} {
		services[name] = n.deployPaid(name)
	}
	requireCalls := func(what string, response []byte) {
		t.Helper()
		planned, err := parseJSON[struct{ Calls []api.PlannedCalls }](response)
		check(t, err)
		n.wait("p")
		rows := map[string]int64{}
		for _, c := range planned.Calls {
			rows[c.Function] += c.Rows
		}
		for name, s := range services {
			if got := s.calls.Swap(0); got != rows[name] {
				t.Errorf("%s: function %s has got %d rows, but %d were planned", what, name, got, rows[name])
			}
		}
	}
	copyTo := func(name, more string) string {
		return fmt.Sprintf("{name: %s, url: %q, %s},", name, newTarget(t, "postgres", source).url, more)
	}
	var steps, targets string
	for _, c := range [][3]string{
		{"new pipeline", "{function: shared}", copyTo("a", "")},
		{"own step", "", copyTo("b", "steps: [{function: own}]")},
		{"own connector", "", copyTo("c", "tables: [users], steps: [{function: apart, on_error: suspend-row}]")},
		{"function targets", "", `{name: l, function: loads, origins: [log, load]},
			{name: r, function: reloads, origins: [log, reload]},`},
		{"later mapping", `{function: shared}, {mapping: 'row.without("v")', tables: [users]}`, ""},
		{"order", `{function: shared, order_by: [id], on_slow: wait}, {mapping: 'row.without("v")', tables: [users]}`, ""},
		{"changed step", `{function: shared, config: {function.config.x: y}}`, ""},
	} {
		steps, targets = cmp.Or(c[1], steps), targets+c[2]
		file := fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], exclude: [extra], steps: [%s], targets: [%s],
			verify: {every: "off"}}`, source.url(), steps, targets)
		plan := n.pipeline("plan", "-f", "-", "--json")
		plan.Stdin = strings.NewReader(file)
		planned := output(t, plan)
		n.apply(file)
		requireCalls(c[0], planned)
	}
	for _, command := range []string{"table reload p users", "table add p extra", "reload p"} {
		requireCalls(command, output(t, n.pipeline(append(strings.Fields(command), "--json")...)))
	}
	output(t, n.pipeline("verify", "p"))
	output(t, n.pipeline("preview", "p"))
	f, err := parseJSON[api.Function](output(t, n.command("function", "status", "shared", "--json")))
	check(t, err)
	compared, previewed := f.UsageOutsideTasks[api.PurposeComparisons], f.UsageOutsideTasks[api.PurposePreviews]
	got := services["shared"].calls.Load()
	if min(compared.RecordsIn, previewed.RecordsIn) == 0 || int64(compared.RecordsIn+previewed.RecordsIn) != got {
		t.Errorf("the function has got %d rows, but its usage is %+v", got, f.UsageOutsideTasks)
	}
}

// TestQueuedChangesArrive changes the definition, waits and cuts over, each while a table queues.
func TestQueuedChangesArrive(t *testing.T) {
	testkit.Integration(t, "database servers and Python")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	tg, service := newTarget(t, "postgres", source), n.deployPaid("f")
	execute(t, source.db, "CREATE TABLE orders (id serial PRIMARY KEY, v int); CREATE TABLE other (id int PRIMARY KEY)")
	apply := func(policy string) {
		n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [{function: f, tables: [orders], on_slow: %s}],
			targets: [{name: a, url: %q}, {name: k, url: "kafka:///${table}"}], verify: {every: 2s}}`,
			source.url(), policy, tg.url))
	}
	fillQueue := func() {
		service.delayMS.Store(500)
		execute(t, source.db, "INSERT INTO orders (v) SELECT generate_series(1, 150)")
		n.awaitStatus("p", "public.orders queue in Kafka", "catching-up", "function scale f --max auto")
	}
	apply("queue")
	n.wait("p")
	fillQueue()
	if out := string(output(t, n.pipeline("suspended", "list", "p"))); !strings.Contains(out, "nothing has failed") {
		t.Errorf("the list of parked rows is:\n%s", out)
	}
	service.delayMS.Store(30) // a reload waits only 30 seconds for the queue
	output(t, n.pipeline("reload", "p"))
	apply("wait")
	n.requireEqual("p", source, tg)
	apply("queue")
	n.wait("p")
	fillQueue()
	service.delayMS.Store(50)
	n.ready("p", "--accept", "*")
	requireTexts(t, "rows", tg.sql.texts(t, "SELECT count(*) FROM orders"), "300")
	if events := n.topicChanges("orders"); len(events) != 300 {
		t.Errorf("the topic has %d events, want 300", len(events))
	}
	status, err := parseJSON[api.PipelineStatus](output(t, n.pipeline("status", "p", "--json")))
	check(t, err)
	for _, x := range status.Incidents {
		if x.Code != string(connectors.CodeSnapshotWaits) { // other tests have open transactions on the server
			t.Errorf("a queue has caused the incident %+v", x)
		}
	}
}
