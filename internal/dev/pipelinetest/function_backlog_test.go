package pipelinetest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// The status of a function target accounts for all changes that wait for it.
func TestFunctionTargetBacklog(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	var calls atomic.Int64
	var fails atomic.Bool
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if calls.Add(1); fails.Load() {
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(service.Close)
	program := filepath.Join(t.TempDir(), "handlers")
	build(program, "../bench/handlers")
	r := tableRun{source: postgresDatabase(t, "REPLICATION"), node: startNode(t)}
	function := func(args ...string) string {
		out, err := r.node.command(append([]string{"function"}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", args, err, out)
		}
		return string(out)
	}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, n text)")
	function("deploy", "ship", "--command", program+" "+service.URL, "--env", "CONCURRENCY=4", "--max", "auto",
		"--max-rate", "2")
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], targets: [{function: ship}]}`, r.source.url()))
	r.wait("copy")

	r.write("INSERT INTO orders SELECT generate_series(1, 1000)")
	r.await("the first calls", func() bool { return calls.Load() > 3 })
	r.write("INSERT INTO orders SELECT generate_series(1001, 2000)")
	r.await("a backlog with the changes that the task has not fetched", func() bool {
		var f api.Function
		check(t, json.Unmarshal([]byte(function("status", "ship", "--json")), &f))
		return f.Load != nil && f.Load.Backlog > 1500
	})
	for _, name := range []string{"ship", "copy"} {
		if usage := function("usage", name); !strings.Contains(usage, "copy.target.") {
			t.Errorf("the usage of %s lacks the target:\n%s", name, usage)
		}
	}

	fails.Store(true)
	r.awaitStatus("copy", "plus the changes of 1 suspended table")
	if status := function("status", "ship"); !strings.Contains(status, "suspended: public.orders") {
		t.Errorf("the function's status lacks the suspended table:\n%s", status)
	}
}
