package tracing

import (
	"sync"

	"go.opentelemetry.io/otel/trace"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// openDeliveriesMax bounds the spans of a Sink (I8). When it is reached, they all end as interrupted.
const openDeliveriesMax = 4096

// Sink has the open deliveries of one sink task. The records of a message share a span. It is safe
// for concurrent use. A nil Sink traces nothing.
type Sink struct {
	tracer *tracer
	task   Task

	mu   sync.Mutex
	open map[string]trace.Span // by the records' header
}

// NewSink returns nil if tracing is off.
func NewSink(task Task) *Sink {
	t := current.Load()
	if t == nil {
		return nil
	}
	return &Sink{tracer: t, task: task, open: map[string]trace.Span{}}
}

// Begin starts the spans of the sampled records that have none. from has the message of each record.
func (s *Sink) Begin(records []record.Record, from []kafka.Fetched) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range records {
		parent := headerOf(&records[i])
		if parent == nil || s.open[string(parent)] != nil {
			continue
		}
		span := s.tracer.startChild(parent, "deliver", trace.WithSpanKind(trace.SpanKindClient),
			s.task.attributes(tableOf(&from[i])))
		if span == nil {
			continue
		}
		if len(s.open) == openDeliveriesMax {
			s.interruptAll()
		}
		s.open[string(parent)] = span
	}
}

// Traceparent returns the context of a record's open span for its receiver, or "".
func (s *Sink) Traceparent(r *record.Record) string {
	if s == nil {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if span := s.open[string(headerOf(r))]; span != nil {
		return format(span.SpanContext())
	}
	return ""
}

// End ends the open spans of records.
func (s *Sink) End(records []record.Record, outcome Outcome) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(records) && len(s.open) > 0; i++ {
		parent := headerOf(&records[i])
		if span := s.open[string(parent)]; span != nil {
			end(span, outcome)
			delete(s.open, string(parent))
		}
	}
}

// Close ends all open spans.
func (s *Sink) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.interruptAll()
}

func (s *Sink) interruptAll() {
	for _, span := range s.open {
		end(span, Interrupted)
	}
	clear(s.open)
}

func headerOf(r *record.Record) (traceparent []byte) {
	for _, h := range r.Headers {
		if h.Key == Header {
			traceparent = h.Value
		}
	}
	return traceparent
}
