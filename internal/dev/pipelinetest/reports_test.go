package pipelinetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const reportingHandler = `
import urllib.request
from millrace import ConfigKey, on_change

@on_change(name="check", config=[ConfigKey("url")])
def handle(change, config):
    change.report({"order_id": change.row["id"], "shadow": False})
    if config.get("url"):
        change.report({"order_id": change.row["id"], "shadow": True})
        urllib.request.urlopen(config["url"]).close()
`

// startReports runs a pipeline p whose targets call reportingHandler. file lacks the key reports.
func startReports(t *testing.T, targets string) (r *recipeRun, checks *database, file string) {
	testkit.Integration(t, "PostgreSQL and Python")
	t.Parallel()
	r, checks = &recipeRun{source: sourceServer(t, "postgres")(t), node: startNode(t)}, postgresDatabase(t, "")
	r.deployPythonText("check", reportingHandler, "")
	r.write("CREATE TABLE orders (id int PRIMARY KEY)")
	file = fmt.Sprintf("pipeline: p\nsources: [{url: %q}]\ntargets: [%s]\n", r.source.url(), targets)
	r.apply(file + fmt.Sprintf("reports: [{url: %q}]\n", checks.url()))
	r.wait("p")
	return r, checks, file
}

func TestReportsOfSeveralTargets(t *testing.T) {
	r, checks, _ := startReports(t,
		"{name: a, function: check}, {name: b, function: check}, {name: c, function: check, on_error: suspend-row}")
	r.write("INSERT INTO orders VALUES (1)")
	r.wait("p")
	requireTexts(t, "the reports", checks.texts(t, "SELECT left(report_id, 2) FROM p_reports ORDER BY 1"),
		"a:", "b:", "c:")
}

func TestRemovedReportsArrive(t *testing.T) {
	r, checks, file := startReports(t, "{function: check}")
	hasCarrier := func() bool { return strings.Contains(string(output(t, r.pipeline("list"))), "p-reports") }
	output(t, r.pipeline("pause", "p-reports"))
	r.awaitStatus("p", "carries the reports, and is paused")
	r.write("INSERT INTO orders VALUES (1)")
	r.awaitTrace("orders", "1", "target", api.VerdictDelivered, "", "")
	r.apply(file)
	output(t, r.pipeline("resume", "p-reports"))
	r.wait("p-reports")
	requireTexts(t, "the reports", checks.texts(t, "SELECT order_id::text FROM p_reports"), "1")

	r.apply(file + fmt.Sprintf("reports: [{url: %q}]\n", checks.url()))
	r.wait("p")
	r.write("INSERT INTO orders VALUES (2)")
	r.awaitTrace("orders", "2", "target", api.VerdictDelivered, "", "")
	r.apply(file)
	requireTexts(t, "the reports", checks.texts(t, "SELECT order_id::text FROM p_reports ORDER BY 1"), "1", "2")
	if hasCarrier() {
		t.Error("the carrier stays, although it has delivered all reports")
	}
}

func TestShadowWritesNoReports(t *testing.T) {
	r, checks, _ := startReports(t, "{function: check}")
	var calls atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	t.Cleanup(service.Close)
	output(t, r.command("function", "deploy", "check", "--shadow", "--config", "url="+service.URL))
	id := 0
	testkit.Eventually(t, time.Minute, "the calls of the shadow", func() error {
		id++
		r.write(fmt.Sprintf("INSERT INTO orders VALUES (%d)", id))
		r.wait("p")
		if n := calls.Load(); n < 3 {
			return fmt.Errorf("it has made %d", n)
		}
		return nil
	})
	r.wait("p")
	requireTexts(t, "the reports", checks.texts(t, "SELECT DISTINCT shadow::text FROM p_reports"), "false")
}
