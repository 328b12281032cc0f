package pipelinetest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// billingAPI takes 50 ms for a call. The bodies of two calls are equal if they are for the same change.
type billingAPI struct {
	url    string
	isBusy atomic.Bool
	// isQuick ends the delay.
	isQuick atomic.Bool

	mu      sync.Mutex // guards: the rest
	changes map[string]bool
	calls   int
}

func newBillingAPI(t *testing.T) *billingAPI {
	s := &billingAPI{changes: map[string]bool{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || s.isBusy.Load() {
			w.Header().Set("Retry-After", "120")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		s.mu.Lock()
		s.changes[string(body)] = true
		s.calls++
		s.mu.Unlock()
		if !s.isQuick.Load() {
			time.Sleep(50 * time.Millisecond)
		}
		_, _ = io.WriteString(w, "1")
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *billingAPI) counts() (changes, repeats int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.changes), s.calls - len(s.changes)
}

// TestRepeatedCalls ends the node during the backlogs of a step, a target's step, a function target and
// an HTTP target. Each makes at most 80 calls a second.
func TestRepeatedCalls(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	program := filepath.Join(t.TempDir(), "handlers")
	build(program, "../bench/handlers")
	t.Run("SIGTERM", func(t *testing.T) {
		endNodeInBacklog(t, program, 300, 0, func(n node) { check(t, n.Stop(*waitLimit)) })
	})
	t.Run("SIGKILL", func(t *testing.T) {
		endNodeInBacklog(t, program, 1200, 160, node.Kill)
	})
}

func endNodeInBacklog(t *testing.T, program string, rows, repeatsMax int, end func(node)) {
	r := tableRun{source: postgresDatabase(t, "REPLICATION"), node: startNode(t)}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, n text); CREATE TABLE lines (id int PRIMARY KEY, n text)")
	services := map[string]*billingAPI{"http": newBillingAPI(t)}
	for _, name := range []string{"step", "own-step", "target"} {
		services[name] = newBillingAPI(t)
		output(t, r.node.command("function", "deploy", name, "--command", program+" "+services[name].url,
			"--env", "CONCURRENCY=4", "--max", "auto", "--max-calls", "4"))
	}
	r.apply(fmt.Sprintf(`{pipeline: copy, sources: [{url: %q}], steps: [{function: step, tables: [lines]}], targets: [
		{name: topics, url: "kafka:///${table}", steps: [{function: own-step, tables: [orders]}]},
		{name: function, function: target, tables: [orders]},
		{name: http, url: %q, tables: [orders], config: {batch.format: single, max.in.flight.requests: "4"}}]}`,
		r.source.url(), services["http"].url))
	r.wait("copy")
	for _, table := range []string{"orders", "lines"} {
		r.write(fmt.Sprintf("INSERT INTO %s SELECT generate_series(1, %d)", table, rows))
	}
	for name, s := range services {
		r.await("a third of the calls of "+name, func() bool {
			changes, _ := s.counts()
			return changes >= rows/3
		})
	}
	end(r.node)
	for name, s := range services {
		changes, _ := s.counts()
		t.Logf("%s: %d changes before the end", name, changes)
	}
	r.start()
	r.wait("copy")
	for name, s := range services {
		changes, repeats := s.counts()
		t.Logf("%s: %d calls were repeated", name, repeats)
		if changes != rows || repeats > repeatsMax {
			t.Errorf("%s has got %d of %d changes, and %d repeats; want at most %d", name, changes, rows, repeats, repeatsMax)
		}
	}
	services["http"].isBusy.Store(true)
	r.write("INSERT INTO orders VALUES (0)")
	r.awaitStatus("copy", "429 Too Many Requests")
}
