package tracing

import (
	"bytes"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Call is the span of one sampled message in one call of a step.
type Call struct {
	span trace.Span
	// parent is the message's own header, and own the one that the step gets instead.
	parent, own []byte
}

// StartCall returns nil unless the message is sampled. Otherwise it also returns the headers for
// the step, which name the new span.
func StartCall(task Task, step string, m *kafka.Fetched) (*Call, []kafka.Header) {
	t := current.Load()
	parent, ok := tableevent.Value(m.Headers, Header)
	if t == nil || !ok {
		return nil, nil
	}
	span := t.startChild(parent, strings.TrimSpace("call "+step), trace.WithSpanKind(trace.SpanKindClient),
		task.attributes(tableOf(m)), trace.WithAttributes(attribute.String("millrace.step", step)))
	if span == nil {
		return nil, nil
	}
	c := &Call{span: span, parent: parent, own: []byte(format(span.SpanContext()))}
	return c, withHeader(m.Headers, c.own)
}

// End ends the span, and gives the step's results the message's own header, so that they are the
// same in each retry. A result keeps a trace context that the step has chosen.
func (c *Call) End(outcome Outcome, results []kafka.Message) {
	end(c.span, outcome)
	isOwn := func(h kafka.Header) bool { return h.Key == Header && bytes.Equal(h.Value, c.own) }
	for i := range results {
		m := &results[i]
		m.Headers = slices.DeleteFunc(slices.Clone(m.Headers), isOwn)
		if !tableevent.Has(m.Headers, Header) {
			m.Headers = withHeader(m.Headers, c.parent)
		}
	}
}
