package pipelinetest

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	collectorv1 "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// collector receives spans by OTLP.
type collector struct {
	collectorv1.UnimplementedTraceServiceServer
	mu    sync.Mutex
	spans []*tracev1.Span
}

func (c *collector) Export(_ context.Context, r *collectorv1.ExportTraceServiceRequest,
) (*collectorv1.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, resource := range r.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			c.spans = append(c.spans, scope.Spans...)
		}
	}
	return &collectorv1.ExportTraceServiceResponse{}, nil
}

func (c *collector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request collectorv1.ExportTraceServiceRequest
	body, err := io.ReadAll(r.Body)
	if err != nil || r.URL.Path != "/v1/traces" || proto.Unmarshal(body, &request) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	_, _ = c.Export(r.Context(), &request)
	w.Header().Set("Content-Type", "application/x-protobuf")
}

func (c *collector) all() []*tracev1.Span {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.spans)
}

// paths describes each span with its ancestors, by its traceparent.
func (c *collector) paths() map[string]string {
	spans, paths := map[string]*tracev1.Span{}, map[string]string{}
	id := func(trace, span []byte) string { return fmt.Sprintf("00-%x-%x-01", trace, span) }
	for _, s := range c.all() {
		spans[id(s.TraceId, s.SpanId)] = s
	}
	for key, s := range spans {
		var parts []string
		for ; s != nil; s = spans[id(s.TraceId, s.ParentSpanId)] {
			part := s.Name
			for _, a := range s.Attributes {
				if a.Key == "millrace.outcome" {
					part += ": " + a.Value.GetStringValue()
				}
			}
			parts = slices.Insert(parts, 0, part)
		}
		paths[key] = strings.Join(parts, " > ")
	}
	return paths
}

// await waits until each path has at least that many spans.
func (c *collector) await(t *testing.T, want map[string]int) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the spans", func() error {
		got := map[string]int{}
		for _, path := range c.paths() {
			got[path]++
		}
		for path, n := range want {
			if got[path] < n {
				return fmt.Errorf("got %d spans of %q, want %d; all: %v", got[path], path, n, got)
			}
		}
		return nil
	})
}

func startTracedNode(t *testing.T, env ...string) node {
	env = append(env, "OTEL_BSP_SCHEDULE_DELAY=100", "OTEL_EXPORTER_OTLP_HEADERS=api-key=secret")
	return startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: []string{"--lease-ms", "5000"}, Env: env})
}

// tracedCommands installs each language's OpenTelemetry, and returns the commands of testdata/tracing.
func tracedCommands(t *testing.T) map[string]string {
	sdk, err := filepath.Abs("../../../sdk")
	check(t, err)
	dir, python := t.TempDir(), testkit.PythonWith(t, "grpc")
	check(t, os.CopyFS(dir, os.DirFS("testdata/tracing")))
	build(dir+"/function", "testdata/tracing")
	output(t, exec.Command(python, "-m", "pip", "install", "-q", "--target", dir+"/lib", "-r", dir+"/requirements.txt"))
	output(t, exec.Command(testkit.Program(t, "npm"), "ci", "--prefix", dir, "--no-audit", "--no-fund"))
	modules := sdk + "/typescript/node_modules"
	output(t, exec.Command(modules+"/.bin/tsc", "-p", sdk+"/typescript", "--outDir", dir+"/sdk", "--noCheck"))
	check(t, os.Symlink(modules, dir+"/sdk/node_modules"))
	return map[string]string{
		"go":         dir + "/function",
		"python":     fmt.Sprintf("env PYTHONPATH=%s/python/src:%s/lib %s %[2]s/traced.py", sdk, dir, python),
		"typescript": fmt.Sprintf("%s %s/main.mjs %[2]s/sdk/src/index.js", testkit.Program(t, "node"), dir),
	}
}

// One change passes a failing step in the source, a step in a sink, and all kinds of targets.
func TestTraceOfChange(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	spans, requests := &collector{}, &inbox{}
	endpoint := httptest.NewServer(spans)
	t.Cleanup(endpoint.Close)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.Header.Get("Traceparent") != "" {
			requests.add(r.Header.Get("Traceparent"))
		}
	}))
	t.Cleanup(receiver.Close)
	r := &recipeRun{
		source: sourceServer(t, "postgres")(t), node: startTracedNode(t, "OTEL_EXPORTER_OTLP_ENDPOINT="+endpoint.URL),
	}
	outage := filepath.Join(t.TempDir(), "outage")
	for language, command := range tracedCommands(t) {
		for name, argument := range map[string]string{language: outage, language + "-whole": "transactions"} {
			output(t, r.command("function", "deploy", name, "--command", command+" "+argument, "--start-timeout", "2m"))
		}
	}
	r.write("CREATE TABLE orders (id int PRIMARY KEY, email text)", "INSERT INTO orders VALUES (1, 'old@example.com')")
	r.apply(fmt.Sprintf(`{pipeline: traced, sources: [{url: "%s"}], steps: [{function: go}], targets: [
  {name: copy, url: "%s", steps: [{function: python}]}, {name: calls, function: typescript},
  {name: api, url: "%s"}, {name: hook, url: "webhook+%[3]s"}, {name: go, function: go-whole, per: transaction},
  {name: py, function: python-whole, per: transaction}, {name: ts, function: typescript-whole, per: transaction}]}`,
		r.source.url(), postgresDatabase(t, "").url(), receiver.URL))
	r.wait("traced")

	check(t, os.WriteFile(outage, nil, 0o600))
	began := time.Now()
	r.write("INSERT INTO orders VALUES (2, 'ann@example.com')")
	committed := time.Now()
	const root = "capture: committed > "
	spans.await(t, map[string]int{root + "call step1: failed > go change": 1}) // the change is parked
	check(t, os.Remove(outage))
	r.wait("traced")
	spans.await(t, map[string]int{
		root + "call step1: passed > go change":                    1,
		root + "call step1: passed > python change":                1,
		root + "call function: delivered > typescript change":      1,
		root + "call function: delivered > go transaction":         1,
		root + "call function: delivered > python transaction":     1,
		root + "call function: delivered > typescript transaction": 1,
		root + "deliver: delivered":                                3,
	})
	all, paths := spans.all(), spans.paths()
	for _, s := range all {
		if text := s.String(); !slices.Equal(s.TraceId, all[0].TraceId) || strings.Contains(text, "example.com") {
			t.Errorf("a span of another trace, or with a row's value: %s", text)
		}
		start := time.Unix(0, int64(s.StartTimeUnixNano))
		if s.Name == "capture" && (start.Before(began.Truncate(time.Millisecond)) || start.After(committed)) {
			t.Errorf("the trace starts at %v, but the commit was between %v and %v", start, began, committed)
		}
	}
	var parents []string
	for _, traceparent := range requests.all() {
		parents = append(parents, paths[traceparent])
	}
	requireTexts(t, "the spans in the requests", parents, root+"deliver: delivered", root+"deliver: delivered")
}

// A load gets no traces and a backlog only a few, by gRPC. The copy does not depend on the collector.
func TestTracesOfBacklog(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	spans, server := &collector{}, grpc.NewServer()
	collectorv1.RegisterTraceServiceServer(server, spans)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	r := &recipeRun{source: sourceServer(t, "mariadb")(t), node: startTracedNode(t,
		"OTEL_EXPORTER_OTLP_ENDPOINT=http://"+listener.Addr().String(), "OTEL_EXPORTER_OTLP_PROTOCOL=grpc")}
	target := postgresDatabase(t, "")
	r.write("CREATE TABLE orders (id int PRIMARY KEY, n int)", "INSERT INTO orders SELECT seq, 0 FROM seq_1_to_20000")
	r.apply(fmt.Sprintf(`{pipeline: traced, sources: [{url: "%s"}], targets: [{url: "%s"}]}`,
		r.source.url(), target.url()))
	r.wait("traced")
	if got := spans.all(); len(got) > 0 {
		t.Fatalf("the load has %d spans", len(got))
	}

	began := time.Now()
	r.write("UPDATE orders SET n = 1")
	r.wait("traced")
	spans.await(t, map[string]int{"capture: committed": 10})
	paths := slices.Collect(maps.Values(spans.paths()))
	if limit := 2 * (10 + int(time.Since(began).Seconds())); len(paths) > limit {
		t.Fatalf("got %d spans, want at most %d: %v", len(paths), limit, paths)
	}

	server.Stop()
	r.write("UPDATE orders SET n = 2")
	r.wait("traced")
	var updated int
	check(t, target.db.QueryRow("SELECT count(*) FROM orders WHERE n = 2").Scan(&updated))
	if updated != 20000 {
		t.Fatalf("the copy has %d updated rows", updated)
	}
}
