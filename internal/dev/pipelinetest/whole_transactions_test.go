package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// countingHandler reports each transaction as its order and its number of changes.
const countingHandler = `
from urllib.request import urlopen
from millrace import on_transaction

@on_transaction(name="count", concurrency=4)
def handle(t, config):
    order = next((c.row for c in t.changes if c.table == "orders"), {})
    if order.get("total") == 13:
        raise ValueError("unlucky total")
    urlopen(config["url"], f"{order.get('id')}:{len(t.changes)}".encode()).close()
`

const fickleStep = `
import time
from urllib.request import urlopen
from millrace import on_change

@on_change(name="fickle")
def handle(c, config):
    if c.row["total"] == 66:
        raise ValueError("bad total")
    if c.row["total"] == 55:
        urlopen(config["url"], b"ping").close()
    if c.row["total"] == 44:
        time.sleep(3)
    return c
`

type wholeRun struct {
	*recipeRun
	calls *inbox
	seen  int
}

func startWholeRun(r *recipeRun, steps, keys string) *wholeRun {
	calls, url := httpInbox(r.t)
	r.deployPythonText("count", countingHandler, url)
	r.write(validatedTables)
	r.name, r.text = "whole", fmt.Sprintf(`{pipeline: whole, sources: [{url: "%s"}], steps: [%s], targets: [
  {name: check, function: count, per: transaction, tables: [orders, order_lines], %s},
  {name: all, url: "kafka:///whole.${table}"}]}`, r.source.url(), steps, keys)
	r.edit()
	r.wait(r.name)
	return &wholeRun{recipeRun: r, calls: calls}
}

// expect waits for exactly these further calls.
func (r *wholeRun) expect(want ...string) {
	r.t.Helper()
	testkit.Eventually(r.t, *waitLimit, "the calls", func() error {
		if got := r.calls.all()[r.seen:]; len(got) < len(want) {
			status, _ := r.pipeline("status", r.name).CombinedOutput()
			return fmt.Errorf("got %v, want %v\n%s", got, want, status)
		}
		return nil
	})
	requireTexts(r.t, "calls", r.calls.all()[r.seen:], want...)
	r.seen += len(want)
}

func (r *wholeRun) skip(args ...string) {
	r.t.Helper()
	output(r.t, r.pipeline(append([]string{"suspended", "skip", r.name}, args...)...))
}

// The step runs inside the source on MariaDB, and in its own connector on PostgreSQL.
func TestTransactionsBehindFailingStep(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, base *recipeRun) {
		service, url := httpInbox(t)
		base.deployPythonText("fickle", fickleStep, url)
		steps, keys := "{function: fickle, tables: [orders], on_slow: queue, on_error: suspend-row}", ""
		if base.source.isPostgres() {
			steps, keys = "", "steps: ["+steps+"]"
		}
		r := startWholeRun(base, steps, keys)
		service.setDown(true)
		r.write(orderTransaction(1, 55), orderTransaction(2, 30))
		r.awaitStatus(r.name, "503", "waits with table")
		r.Kill()
		r.write(orderTransaction(3, 30))
		r.start()
		service.setDown(false)
		r.expect("1:3", "2:3", "3:3")

		r.write(orderTransaction(4, 44), orderTransaction(5, 30))
		r.expect("4:3", "5:3")
		r.wait(r.name)
		output(t, r.pipeline("replay", r.name, "check", "--since", "1h", "--partial"))
		r.expect("1:3", "2:3", "3:3", "4:3", "5:3")
		r.wait(r.name)

		r.write(orderTransaction(6, 66), orderTransaction(7, 30))
		r.awaitStatus(r.name, "bad total")
		r.skip("orders")
		r.awaitStatus(r.name, "is incomplete", "was skipped at a step")
		r.skip("order_lines")
		r.wait(r.name)
		r.expect("7:3")
	})
}

func TestTransactionsThatWait(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, base *recipeRun) {
		r := startWholeRun(base, "", "on_error: suspend-row")
		file := filepath.Join(t.TempDir(), "single.yaml")
		check(t, os.WriteFile(file, []byte(strings.Replace(r.text, "per: transaction, ", "", 1)), 0o600))
		out, err := r.command("apply", "-f", file).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "Add per: transaction") {
			t.Fatalf("a target without per: %v\n%s", err, out)
		}

		r.write(orderTransaction(1, 13), "UPDATE orders SET total = 30", orderTransaction(2, 30))
		r.expect("2:3")
		r.edit("on_error: suspend-row", "on_error: suspend-row, when: op != 'delete'") // the restart repeats no call
		r.write(orderTransaction(3, 30))
		r.expect("3:3")
		r.awaitStatus(r.name, "fails on transaction", "unlucky total")
		list, err := parseJSON[api.ParkedRows](output(t, r.pipeline("suspended", "list", r.name, "--json")))
		if err != nil || len(list.Rows) != 1 || list.Rows[0].Waiting != 3 {
			t.Fatalf("parked transactions: %+v, %v", list, err)
		}
		r.skip("order_lines", "--row-key", list.Rows[0].Key)
		r.expect("1:1")
		r.wait(r.name)

		lines := "seq_1001_to_31000"
		if r.source.isPostgres() {
			lines = "generate_series(1001, 31000) seq"
		}
		r.write(`BEGIN; INSERT INTO orders VALUES (4, '', 0);
			INSERT INTO order_lines SELECT seq, 4, 0 FROM `+lines+"; COMMIT", orderTransaction(5, 30))
		r.Kill()
		r.start()
		r.awaitStatus(r.name, "too large", "function.transaction.changes.max: 30001")
		r.seen = len(slices.DeleteFunc(r.calls.all(), func(call string) bool { return call >= "4" }))
		r.edit("on_error: suspend-row", "config: {function.transaction.changes.max: 30001}")
		r.wait(r.name)
		r.expect("4:30001", "5:3")
	})
}

func TestTraceOfFailedTransaction(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, base *recipeRun) {
		r := startWholeRun(base, "", "")
		r.write(orderTransaction(1, 30))
		r.expect("1:3")
		r.write(orderTransaction(2, 13))
		r.awaitStatus(r.name, "unlucky total")
		r.write(orderTransaction(3, 30))
		r.awaitOutput("check delivered (attempts: 1", "trace", r.name, "orders", "1")
		r.awaitOutput("check rejected The function fails on transaction", "trace", r.name, "orders", "2")
		r.awaitOutput("check waiting it is behind another transaction", "trace", r.name, "orders", "3")
		r.awaitOutput(".order_lines transaction ", "deliveries", r.name, "check")
		r.skip("order_lines")
		r.awaitOutput("check skipped", "trace", r.name, "orders", "2")
		r.logOutput("deliveries", r.name, "check")
	})
}

// awaitOutput waits until a command prints a text, apart from its spacing.
func (r *wholeRun) awaitOutput(want string, args ...string) {
	r.t.Helper()
	testkit.Eventually(r.t, 20*time.Second, want, func() error {
		if out := output(r.t, r.pipeline(args...)); !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}
