package pipelinetest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/distance"
)

// awaitTrace waits until the trace of a row sums up a target with a state, a cause and a part of the reason.
func (n node) awaitTrace(table, key, target string, state api.VerdictState, cause api.VerdictCause, reason string) {
	n.t.Helper()
	testkit.Eventually(n.t, 30*time.Second, "the trace of "+table+" "+key, func() error {
		text := output(n.t, n.pipeline("trace", "p", table, key, "--json"))
		if strings.Contains(string(text), "@private") {
			n.t.Fatalf("the trace shows a masked value: %s", text)
		}
		var trace api.RowTrace
		check(n.t, json.Unmarshal(text, &trace))
		for _, v := range trace.Rows[0].Targets {
			if v.Target == target && v.State == state && v.Cause == cause && strings.Contains(v.Reason, reason) {
				return nil
			}
		}
		return fmt.Errorf("%s is not %s by %q with %q: %s", target, state, cause, reason, text)
	})
}

// logOutput shows a command as a user sees it.
func (n node) logOutput(args ...string) {
	n.t.Helper()
	text, _ := n.pipeline(args...).CombinedOutput()
	n.t.Logf("pipeline %s\n%s", strings.Join(args, " "), text)
}

func TestTraceMissingRow(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source := sourceServer(t, "postgres")(t)
	warehouse, replica, n := newTarget(t, "clickhouse", source), newTarget(t, "postgres", source), startNode(t)
	execute(t, source.db, `CREATE TABLE orders (id int PRIMARY KEY, status text, email text);
		INSERT INTO orders VALUES (1, 'paid', 'a@private'), (2, 'test', 'b@private'), (3, 'draft', 'c@private');
		CREATE TABLE lines (shop text, line int, PRIMARY KEY (shop, line)); INSERT INTO lines VALUES ('it''s, a\b', 2);
		CREATE TABLE secrets (id int PRIMARY KEY)`)
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], exclude: [secrets], protect: [orders.email],
		steps: [{tables: [orders], mapping: "row.change('email', '***')"},
			{tables: [orders], mapping: "row.status != 'test'"}],
		targets: [{name: warehouse, url: %q, steps: [{tables: [orders], mapping: "row.status != 'draft'"}]},
			{name: replica, url: %q, tables: [orders]}]}`, source.url(), warehouse.url, replica.url))
	n.wait("p")
	n.awaitTrace("orders", "1", "warehouse", api.VerdictDelivered, "", "")
	n.awaitTrace("orders", "2", "warehouse", api.VerdictFiltered, api.CauseStep, "step 2 drops")
	n.awaitTrace("orders", "id=3", "warehouse", api.VerdictFiltered, api.CauseStep, "step 1 of warehouse drops")
	n.awaitTrace("public.orders", "3", "replica", api.VerdictDelivered, "", "")
	n.awaitTrace("orders", "4", "warehouse", api.VerdictAbsent, "", "")
	n.awaitTrace("secrets", "1", "warehouse", api.VerdictFiltered, api.CausePipelineTables, "")
	n.awaitTrace("lines", `line=2, shop=it's\, a\\b`, "warehouse", api.VerdictDelivered, "", "")
	n.awaitTrace("lines", `it's\, a\b,2`, "replica", api.VerdictFiltered, api.CauseTargetTables, "")
	n.prints("write it as shop=VALUE,line=VALUE", "trace", "p", "lines", "2")
	n.prints("cannot have the key id=abc", "trace", "p", "orders", "abc")
	n.prints("not found", "trace", "p", "ordres", "2")

	execute(t, replica.sql.db, "ALTER TABLE orders ADD CONSTRAINT no_refunds CHECK (status <> 'refund')")
	execute(t, source.db, "INSERT INTO orders VALUES (5, 'refund', 'e@private')")
	execute(t, source.db, "UPDATE orders SET status = 'draft' WHERE id = 1")
	n.awaitTrace("orders", "1", "replica", api.VerdictWaiting, api.CauseSuspendedTable, "no_refunds")
	n.awaitTrace("orders", "5", "replica", api.VerdictRejected, api.CauseTarget, "no_refunds")
	n.awaitStatus("p", "the row id=5")
	n.awaitTrace("orders", "1", "warehouse", api.VerdictFiltered, api.CauseStep, "step 1 of warehouse drops")
	n.logOutput("trace", "p", "orders", "1")

	output(t, n.pipeline("table", "pause", "p", "lines"))
	n.awaitStatus("p", "paused")
	execute(t, source.db, "INSERT INTO lines VALUES ('b', 1)")
	n.awaitTrace("lines", "b,1", "warehouse", api.VerdictWaiting, api.CausePause, "")
}

func TestTraceUnsentMail(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := sourceServer(t, "mariadb")(t), startNode(t)
	mail, hook := rejectingMailServer(n), rejectingEndpoint(http.StatusUnprocessableEntity, "")(n)
	mail.reject(true)
	hook.reject(true)
	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "is bad") {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, "invalid_payload")
		}
	}))
	t.Cleanup(chat.Close)
	execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY, status text, email text)")
	execute(t, source.db, "INSERT INTO orders VALUES (1, 'paid', 'a@private')")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [{mapping: "row.change('email', '***')"}],
		targets: [{name: mail, when: "row.status != 'new'", on_error: suspend-row, %s}, {name: hook, %s},
			{name: chat, url: "slack+%s/hook?%s"}]}`, source.url(), mail.keys, hook.keys, chat.URL, noticeTemplate))
	n.wait("p")
	execute(t, source.db, "INSERT INTO orders VALUES (2, 'new', 'b@private'), (3, 'paid', 'c@private')")
	execute(t, source.db, "INSERT INTO orders VALUES (4, 'bad', 'd@private')")
	execute(t, source.db, "UPDATE orders SET status = 'paid' WHERE id = 4")
	execute(t, source.db, "INSERT INTO orders VALUES (5, 'paid', 'e@private')")
	n.awaitTrace("orders", "1", "mail", api.VerdictFiltered, api.CauseOrigins, "")
	n.awaitTrace("orders", "2", "mail", api.VerdictFiltered, api.CauseWhen, "")
	n.awaitTrace("orders", "3", "mail", api.VerdictDelivered, "", "")
	n.awaitTrace("orders", "3", "hook", api.VerdictDelivered, "", "200 OK")
	n.awaitTrace("orders", "4", "mail", api.VerdictRejected, api.CauseTarget, "554")
	n.awaitTrace("orders", "4", "hook", api.VerdictRejected, api.CauseTarget, "422")
	n.awaitTrace("orders", "4", "chat", api.VerdictRejected, api.CauseTarget, "invalid_payload")
	n.awaitTrace("orders", "5", "chat", api.VerdictWaiting, api.CauseSuspendedTable, "id=4")
	n.awaitTrace("orders", "5", "mail", api.VerdictDelivered, "", "")
	n.prints("id=4 rejected 1", "deliveries", "p", "mail")
	n.logOutput("trace", "p", "orders", "4")
	n.logOutput("deliveries", "p")

	output(t, n.pipeline("suspended", "skip", "p", "orders", "--target", "mail"))
	n.awaitTrace("orders", "4", "mail", api.VerdictDelivered, "", "")
	n.prints("mail skipped", "trace", "p", "orders", "4")
}

const busyHandler = `
import urllib.error, urllib.request
from millrace import ConfigKey, RetryError, on_change

@on_change(name="ship", config=[ConfigKey("url", required=True)])
def handle(change, config):
    try:
        urllib.request.urlopen(config["url"]).close()
    except urllib.error.HTTPError as e:
        raise RetryError(f"the service answers {e.code}")
`

// TestBusyReceivers checks that no busy service counts as a bad row.
func TestBusyReceivers(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	var isBusy atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isBusy.Load() {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(service.Close)
	n.deployPythonText("ship", busyHandler, service.URL)
	execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY)")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{name: hook, url: %[2]q},
		{name: chat, url: "slack+%[2]s/hook"}, {name: ship, function: ship},
		{name: parks, function: ship, on_error: suspend-row}]}`, source.url(), service.URL))
	n.wait("p")
	isBusy.Store(true)
	execute(t, source.db, "INSERT INTO orders VALUES (1), (2), (3)")
	n.awaitTrace("orders", "1", "hook", api.VerdictWaiting, api.CauseOutage, "429")
	n.awaitTrace("orders", "1", "chat", api.VerdictWaiting, api.CauseOutage, "429")
	n.awaitTrace("orders", "1", "ship", api.VerdictWaiting, api.CauseSuspendedTable, "429")
	n.awaitTrace("orders", "1", "parks", api.VerdictWaiting, api.CauseStepQueue, "429")
	n.awaitStatus("p", "chat: degraded", "hook: degraded", "asks to retry")
	if status, _ := n.pipeline("status", "p").Output(); strings.Contains(string(status), "suspended skip") {
		t.Errorf("the status blames a row:\n%s", status)
	}
	n.logOutput("status", "p")
	n.logOutput("deliveries", "p")
	n.awaitPositive(`millrace_task_lag_seconds\{connector="p\.ship`)
	n.awaitPositive(`millrace_function_backlog_changes\{connector="p\.ship`)

	isBusy.Store(false)
	for _, target := range []string{"hook", "chat", "ship", "parks"} {
		n.awaitTrace("orders", "1", target, api.VerdictDelivered, "", "")
	}
	n.logOutput("trace", "p", "orders", "1")
	if list := string(output(t, n.pipeline("deliveries", "p", "ship"))); !strings.Contains(list, "id=1") {
		t.Errorf("the function's deliveries lack the row:\n%s", list)
	}
}

// awaitPositive waits for a sample of at least 1, whose line begins with a pattern.
func (n node) awaitPositive(pattern string) {
	n.t.Helper()
	testkit.Eventually(n.t, 10*time.Second, pattern, func() error {
		response, err := http.Get(n.REST + "/metrics")
		check(n.t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if !regexp.MustCompile(`(?m)^` + pattern + `.*\} [1-9]`).Match(text) {
			name, _, _ := strings.Cut(pattern, `\{`)
			return fmt.Errorf("the samples are %q", regexp.MustCompile(name+`\{.*`).FindAll(text, -1))
		}
		return err
	})
}

// TestQueuesDown cuts the connections to queues, and then starts the targets' tasks anew.
func TestQueuesDown(t *testing.T) {
	testkit.Integration(t, "database servers and queues")
	t.Parallel()
	source, n, prefix := sourceServer(t, "postgres")(t), startNode(t), testkit.UniqueName("shop")
	urls := map[string]string{
		"rabbitmq": "amqp://guest:guest@%s/?exchange=amq.direct&routing_key=%s",
		"redis":    "redis://%s/0?stream=%s", "mosquitto": "mqtt://%s/%s",
	}
	var proxies []*distance.Proxy
	var targets string
	for kind, url := range urls {
		_, address := testkit.Queue(t, kind)
		proxy, err := distance.Listen(address)
		check(t, err)
		t.Cleanup(proxy.Close)
		proxies = append(proxies, proxy)
		targets += fmt.Sprintf("{name: %s, url: %q},", kind, fmt.Sprintf(url, proxy.Addr(), prefix))
	}
	execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY)")
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [%s]}`, source.url(), targets))
	n.wait("p")
	for _, proxy := range proxies {
		proxy.Close()
	}
	execute(t, source.db, "INSERT INTO orders VALUES (1)")
	requireDown := func() {
		for kind := range urls {
			n.awaitTrace("orders", "1", kind, api.VerdictWaiting, api.CauseOutage, "")
		}
		testkit.Eventually(t, 20*time.Second, "the degraded tables", func() error {
			var status api.PipelineStatus
			text, _ := n.pipeline("status", "p", "--json").Output()
			check(t, json.Unmarshal(text, &status))
			isHealthy := func(t api.PipelineTable) bool { return t.State != api.TableDegraded }
			if status.State != api.PipelineDegraded || len(status.Tables) != len(urls) ||
				slices.ContainsFunc(status.Tables, isHealthy) {
				return fmt.Errorf("the status is %s", text)
			}
			return nil
		})
	}
	requireDown()
	n.logOutput("deliveries", "p")
	n.Kill()
	n.start()
	requireDown()
	n.logOutput("trace", "p", "orders", "1")
}

const droppingHandler = `
import urllib.request
from millrace import ConfigKey, on_change

@on_change(name="pay", config=[ConfigKey("url", required=True)])
def handle(change, config):
    if change.row["id"] == 3:
        return None
    if change.row["id"] == 4:
        raise ValueError("no account")
    urllib.request.urlopen(config["url"]).close()
    return change
`

// TestTraceThroughSteps follows the rows of two sources through a function with side effects.
func TestTraceThroughSteps(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	eu, us, n := sourceServer(t, "postgres")(t), sourceServer(t, "mariadb")(t), startNode(t)
	var calls atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	t.Cleanup(service.Close)
	n.deployPythonText("pay", droppingHandler, service.URL)
	for _, source := range []*database{eu, us} {
		execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY, status text)")
		execute(t, source.db, "CREATE TABLE people (name varchar(20) PRIMARY KEY, age text)")
	}
	n.apply(fmt.Sprintf(`{pipeline: p, sources: [{name: eu, url: %q}, {name: us, url: %q}],
		steps: [{tables: [people], mapping: "int(row.age) > 17", on_error: suspend-row}],
		targets: [{name: hook, %s, steps: [{function: pay, tables: [orders], on_error: suspend-row}]}]}`,
		eu.url(), us.url(), rejectingEndpoint(0, "")(n).keys))
	n.wait("p")
	execute(t, eu.db, "INSERT INTO orders VALUES (2, 'a'), (3, 'b'), (4, 'c'); UPDATE orders SET status = 'd'")
	execute(t, eu.db, "INSERT INTO people VALUES ('ann', 'old')")
	execute(t, us.db, "INSERT INTO orders VALUES (7, 'a'), (4, 'b'), (8, 'c')")
	execute(t, us.db, "INSERT INTO people VALUES ('Bob', '30')")
	n.awaitTrace("orders", "2", "hook", api.VerdictDelivered, "", "200 OK")
	n.awaitTrace("orders", "3", "hook", api.VerdictUnknown, "", "not declared deterministic")
	n.awaitTrace("orders", "4", "hook", api.VerdictRejected, api.CauseStep, "step 1 of hook fails on id=4")
	n.awaitTrace("people", "ann", "hook", api.VerdictRejected, api.CauseStep, "step 1 fails")
	n.awaitTrace(us.name+".orders", "4", "hook", api.VerdictRejected, api.CauseStep, "no account")
	n.awaitTrace(us.name+".orders", "8", "hook", api.VerdictDelivered, "", "200 OK")
	n.awaitTrace(us.name+".people", "bob", "hook", api.VerdictDelivered, "", "200 OK") // the collation ignores case
	before := calls.Load()
	n.prints("hook absent", "trace", "p", "orders", "2", "--source", "us")
	n.logOutput("trace", "p", "orders", "2")
	n.logOutput("trace", "p", "orders", "4")
	if after := calls.Load(); after != before {
		t.Errorf("the traces have called the function %d times", after-before)
	}
}

// TestTraceAfterEdits asks for changes that a target has passed before its edit, or before its start.
func TestTraceAfterEdits(t *testing.T) {
	testkit.Integration(t, "PostgreSQL")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	execute(t, source.db, "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
	logs, hook := postgresDatabase(t, "").url(), rejectingEndpoint(0, "")(n).keys
	apply := func(ofAudit, ofHook, added string) {
		n.apply(fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], targets: [{name: audit, url: "audit+%s"%s},
			{name: hook, %s%s}%s]}`, source.url(), logs, ofAudit, hook, ofHook, added))
		n.wait("p")
	}
	apply(", when: 'row.id != 2'", ", origins: [reload]", "")
	execute(t, source.db, "INSERT INTO orders VALUES (2), (3)")
	n.wait("p")
	n.awaitTrace("orders", "2", "audit", api.VerdictFiltered, api.CauseWhen, "")
	n.awaitTrace("orders", "2", "hook", api.VerdictFiltered, api.CauseOrigins, "")
	apply("", ", origins: [log]", fmt.Sprintf(`, {name: late, origins: [log], url: "audit+%s"}`,
		postgresDatabase(t, "").url()))
	execute(t, source.db, "INSERT INTO orders VALUES (4)")
	for _, target := range []string{"audit", "hook", "late"} {
		n.awaitTrace("orders", "4", target, api.VerdictDelivered, "", "")
		n.awaitTrace("orders", "2", target, api.VerdictUnknown, "", "added or edited")
	}
}
