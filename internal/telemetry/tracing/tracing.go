// Package tracing exports OpenTelemetry traces of sampled changes.
//
// A source starts a trace, and gives the message a W3C traceparent header. The header never changes
// afterwards, so topics, parked queues and retries need to know nothing about it. The spans of
// steps and targets are children of the source's span. No span has a value of a row, or the text
// of an error, which may quote one.
//
// Tracing belongs to the process. While it is off, each hook costs one check for a whole batch.
package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
)

// flushTimeout bounds the delay that an unreachable collector adds to a node's stop.
const flushTimeout = 3 * time.Second

// tracer is the state of a process that traces.
type tracer struct {
	trace.Tracer
	settings
}

// current is nil while tracing is off.
var current atomic.Pointer[tracer]

// Enabled reports whether this process traces.
func Enabled() bool { return current.Load() != nil }

// Start turns tracing on if the environment names an OTLP endpoint. Invalid variables only cause a
// warning, because a platform may set them for all its programs. stop exports the remaining spans.
func Start(ctx context.Context, node, version string, log *slog.Logger) (stop func()) {
	s, err := readSettings(os.Getenv)
	var provider *sdktrace.TracerProvider
	if err == nil && s.endpoint != nil {
		provider, err = newProvider(ctx, s, node, version, log)
	}
	if err != nil {
		log.Warn("tracing is off", "err", err)
	}
	if provider == nil {
		return func() {}
	}
	current.Store(&tracer{provider.Tracer("github.com/millrace/millrace"), s})
	log.Info("tracing is on", "collector", s.endpoint.Host, "protocol", s.protocol)
	return func() {
		current.Store(nil)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), flushTimeout)
		defer cancel()
		if err := provider.Shutdown(ctx); err != nil {
			log.Warn("cannot export the last spans", "err", err)
		}
	}
}

func newProvider(ctx context.Context, s settings, node, version string, log *slog.Logger,
) (*sdktrace.TracerProvider, error) {
	warnings := &rate.Sometimes{Interval: time.Minute}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		warnings.Do(func() { log.Warn("cannot export spans; pipelines are not affected", "err", err) })
	}))
	service, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(
		attribute.String("service.name", defaultService), attribute.String("service.version", version),
		attribute.String("service.instance.id", node),
	), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	var exporter sdktrace.SpanExporter
	if s.protocol == protocolGRPC {
		exporter, err = otlptracegrpc.New(ctx)
	} else {
		exporter, err = otlptracehttp.New(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot create the OTLP exporter: %w", err)
	}
	// The batcher drops spans when its queue is full, so a slow collector never delays a change.
	options := []sdktrace.TracerProviderOption{sdktrace.WithResource(service), sdktrace.WithBatcher(exporter)}
	if !s.hasSampler {
		options = append(options, sdktrace.WithSampler(newLimitedSampler()))
	}
	return sdktrace.NewTracerProvider(options...), nil
}
