package tracing

import (
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

var task = Task{Pipeline: "shop", Connector: "shop.source"}

// recordSpans turns tracing on with the default sampler.
func recordSpans(t *testing.T) *tracetest.SpanRecorder {
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans), sdktrace.WithSampler(newLimitedSampler()))
	current.Store(&tracer{provider.Tracer("test"), settings{protocol: protocolHTTP}})
	t.Cleanup(func() { current.Store(nil) })
	return spans
}

func sampledMessage(t *testing.T) *kafka.Fetched {
	m := kafka.Message{Headers: []kafka.Header{tableevent.Label{Topic: "t", Table: "shop.orders"}.Header()}}
	if !NewSource(task).Sample(&m, 0) {
		t.Fatal("the first change is not sampled")
	}
	return &kafka.Fetched{Headers: m.Headers}
}

func TestSettings(t *testing.T) {
	const on = "EXPORTER_OTLP_ENDPOINT=http://collector:4318 "
	for variables, want := range map[string]string{
		"":                         "off",
		"TRACES_SAMPLER=always_on": "off",
		on:                         "on",
		"EXPORTER_OTLP_TRACES_ENDPOINT=https://collector/spans":  "on",
		on + "SDK_DISABLED=TRUE":                                 "off",
		on + "TRACES_EXPORTER=none":                              "off",
		on + "EXPORTER_OTLP_PROTOCOL=grpc":                       "on",
		on + "EXPORTER_OTLP_PROTOCOL=http/json":                  "invalid",
		"EXPORTER_OTLP_ENDPOINT=collector:4317":                  "invalid",
		on + "TRACES_SAMPLER=sometimes":                          "invalid",
		on + "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=1%": "invalid",
		on + "TRACES_SAMPLER=traceidratio TRACES_SAMPLER_ARG=.1": "on",
	} {
		env := map[string]string{}
		for variable := range strings.FieldsSeq(variables) {
			name, value, _ := strings.Cut(variable, "=")
			env["OTEL_"+name] = value
		}
		got := "off"
		if s, err := readSettings(func(name string) string { return env[name] }); err != nil {
			got = "invalid"
		} else if s.endpoint != nil {
			got = "on"
		}
		if got != want {
			t.Errorf("%q: tracing is %s, want %s", variables, got, want)
		}
	}
}

func TestOffWithoutEndpoint(t *testing.T) {
	t.Setenv(exporterPrefix+"ENDPOINT", "")
	t.Setenv(tracesPrefix+"ENDPOINT", "")
	defer Start(t.Context(), "node", "1", slog.Default())()
	if Enabled() || NewSource(task) != nil || NewSink(task) != nil || FunctionEnv(nil) != nil {
		t.Fatal("tracing is on")
	}
}

func TestFunctionsGetNoSecrets(t *testing.T) {
	recordSpans(t)
	t.Setenv(exporterPrefix+"ENDPOINT", "http://collector:4318")
	t.Setenv(tracesPrefix+"ENDPOINT", "http://user:secret@collector:4318")
	t.Setenv(exporterPrefix+"HEADERS", "key=secret")
	t.Setenv(tracesPrefix+"CLIENT_KEY", "/secret.pem")
	env := FunctionEnv(map[string]string{"OTEL_SERVICE_NAME": "own"})
	if env[exporterPrefix+"ENDPOINT"] == "" || env["OTEL_SERVICE_NAME"] != "own" {
		t.Errorf("got %v", env)
	}
	for name, value := range env {
		if strings.Contains(value, "secret") {
			t.Errorf("the function gets %s", name)
		}
	}
	own := map[string]string{exporterPrefix + "ENDPOINT": "http://other:4318"}
	if got := FunctionEnv(own); !maps.Equal(got, own) {
		t.Errorf("a function with its own collector gets %v", got)
	}
}

func TestResultsKeepTheSourcesHeader(t *testing.T) {
	recordSpans(t)
	m := sampledMessage(t)
	call, given := StartCall(task, "step1", m)
	chosen := kafka.Header{Key: Header, Value: []byte("the step's own")}
	results := []kafka.Message{{Headers: given}, {}, {Headers: append(given[:1:1], chosen)}}
	call.End(Passed, results)
	want := []kafka.Message{{Headers: m.Headers}, {Headers: m.Headers[:1]}, {Headers: []kafka.Header{chosen}}}
	if diff := cmp.Diff(want, results); diff != "" || Traceparent(given) == Traceparent(m.Headers) {
		t.Fatalf("the step got %s; its results differ: %s", given, diff)
	}
}

func TestBacklogOfSampledChangesIsLimited(t *testing.T) {
	spans := recordSpans(t)
	m, sink := sampledMessage(t), NewSink(task)
	records := []record.Record{{Headers: []record.Header{{Key: Header, Value: m.Headers[0].Value}}}}
	const attempts = 50 * nodeChildrenBurst
	for range attempts {
		sink.Begin(records, []kafka.Fetched{*m})
		sink.End(records, Delivered)
	}
	if n := len(spans.Ended()); n < nodeChildrenBurst || n > attempts/5 {
		t.Fatalf("got %d spans", n)
	}
}
