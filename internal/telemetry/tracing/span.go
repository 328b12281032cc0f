package tracing

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Header is the key of the W3C trace context, in messages and in HTTP requests.
const Header = "traceparent"

// Outcome is the value of a span's attribute millrace.outcome.
type Outcome string

// The outcomes of spans.
const (
	// Committed ends a source's span: Kafka has the transaction of the change.
	Committed Outcome = "committed"
	// Passed and Dropped are the results of a step.
	Passed  Outcome = "passed"
	Dropped Outcome = "dropped"
	// Delivered means that the target has the change. Staged means that a later commit will add it.
	Delivered Outcome = "delivered"
	Staged    Outcome = "staged"
	// Rejected means that the target has blamed this change. Failed is any other error.
	Rejected Outcome = "rejected"
	Failed   Outcome = "failed"
	// Interrupted means that the attempt has ended without a result.
	Interrupted Outcome = "interrupted"
)

// Task names the owner of spans.
type Task struct{ Pipeline, Connector string }

func (t Task) attributes(table string) trace.SpanStartEventOption {
	return trace.WithAttributes(
		attribute.String("millrace.pipeline", t.Pipeline), attribute.String("millrace.connector", t.Connector),
		attribute.String("millrace.table", table),
	)
}

// Traceparent returns the trace context in a message's headers, or "" if there is no valid one or
// tracing is off.
func Traceparent(headers []kafka.Header) string {
	if !Enabled() {
		return ""
	}
	value, ok := tableevent.Value(headers, Header)
	if !ok {
		return ""
	}
	return format(trace.SpanContextFromContext(parse(value)))
}

// parse returns a context with the span of a header's value, or without a span if that is invalid.
func parse(traceparent []byte) context.Context {
	return propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{Header: string(traceparent)})
}

// format returns a span's context as the value of a header.
func format(span trace.SpanContext) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), span), carrier)
	return carrier[Header]
}

// startChild returns nil unless the parent is valid and sampled.
func (t *tracer) startChild(parent []byte, name string, options ...trace.SpanStartOption) trace.Span {
	ctx := parse(parent)
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	_, span := t.Start(ctx, name, options...)
	return span
}

func end(span trace.Span, outcome Outcome) {
	span.SetAttributes(attribute.String("millrace.outcome", string(outcome)))
	if outcome == Rejected || outcome == Failed {
		span.SetStatus(codes.Error, string(outcome))
	}
	span.End()
}

// tableOf returns the table of a stream's message, or else the topic.
func tableOf(m *kafka.Fetched) string {
	if label, _ := tableevent.StreamOf(m); label.Table != "" {
		return label.Table
	}
	return m.Topic
}

// withHeader returns a copy of headers with a trace context. It comes first, because readers of a
// stream expect the label last.
func withHeader(headers []kafka.Header, traceparent []byte) []kafka.Header {
	return append([]kafka.Header{{Key: Header, Value: traceparent}}, tableevent.Without(headers, Header)...)
}
