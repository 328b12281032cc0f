package tracing

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Source starts the traces of one source task. It is safe for concurrent use. A nil Source traces
// nothing.
type Source struct {
	tracer *tracer
	task   Task
	// limit is nil if the user has chosen a sampler.
	limit *rate.Limiter

	mu sync.Mutex
	// open has the spans in the order of their messages, which is also the order of the commits.
	open []trace.Span
}

// NewSource returns nil if tracing is off, or if the task is not part of a pipeline.
func NewSource(task Task) *Source {
	t := current.Load()
	if t == nil || task.Pipeline == "" {
		return nil
	}
	s := &Source{tracer: t, task: task}
	if !t.hasSampler {
		s.limit = rate.NewLimiter(sourceTracesPerSecond, sourceTracesBurst)
	}
	return s
}

// Sample may start a trace at the commit time of a message, and then adds the header. commitMS is 0
// if that time is unknown. It leaves out loaded rows, and messages that bring their own context.
func (s *Source) Sample(m *kafka.Message, commitMS int64) (isSampled bool) {
	if s == nil || tableevent.Has(m.Headers, tableevent.SnapshotHeader) || tableevent.Has(m.Headers, Header) {
		return false
	}
	began := time.Now()
	if s.limit != nil && !s.limit.AllowN(began, 1) {
		return false
	}
	if commitMS > 0 && commitMS < began.UnixMilli() { // the database's clock may be ahead
		began = time.UnixMilli(commitMS)
	}
	_, span := s.tracer.Start(context.Background(), "capture", trace.WithTimestamp(began),
		trace.WithSpanKind(trace.SpanKindProducer),
		s.task.attributes(tableOf(&kafka.Fetched{Topic: m.Topic, Headers: m.Headers})))
	if !span.SpanContext().IsSampled() {
		return false
	}
	m.Headers = withHeader(m.Headers, []byte(format(span.SpanContext())))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.open = append(s.open, span)
	return true
}

// Commit ends the spans of the n oldest sampled messages.
func (s *Source) Commit(n int) {
	if n == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, span := range s.open[:n] {
		end(span, Committed)
	}
	s.open = slices.Delete(s.open, 0, n)
}

// Close ends the remaining spans, after the last Commit. The next task samples their changes anew.
func (s *Source) Close() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, span := range s.open {
		end(span, Interrupted)
	}
	s.open = nil
}
