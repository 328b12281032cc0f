package sink

import (
	"context"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/pipe"
)

// traceSender is a sink that passes a trace context to its receiver.
type traceSender interface {
	// UseTraceparents is called before the first record, and only if the node traces. The function
	// returns the W3C traceparent of a record that the sink is being given, or "". It does not block.
	UseTraceparents(func(*record.Record) string)
}

// startTracing sets l.traces, which the caller must close. For a function target it stays nil,
// because the function's call is the delivery.
func (l *loop) startTracing(steps *pipe.Options) {
	for ; steps != nil; steps = steps.Then {
		if steps.Destination {
			return
		}
	}
	l.traces = tracing.NewSink(tracing.Task{Pipeline: l.Pipeline, Connector: l.Connector})
	if task, ok := l.task.(traceSender); ok && l.traces != nil {
		task.UseTraceparents(l.traces.Traceparent)
	}
}

// deliver is putAndFlush with a span for each sampled message. After a rejection, the spans of the
// batch's other records stay open until they have their own result.
func (l *loop) deliver(ctx context.Context) error {
	if l.traces == nil {
		return l.putAndFlush(ctx)
	}
	l.traces.Begin(l.records, l.from)
	err := l.putAndFlush(ctx)
	guilty := blamedRecords(err, l.records)
	for _, g := range guilty {
		if g.Index >= 0 && g.Index < len(l.records) {
			l.traces.End(l.records[g.Index:g.Index+1], tracing.Rejected)
		}
	}
	switch {
	case len(guilty) > 0:
	case ctx.Err() != nil:
		l.traces.End(l.records, tracing.Interrupted)
	case err != nil:
		l.traces.End(l.records, tracing.Failed)
	case l.open.staged || len(l.offsets.held) > 0:
		l.traces.End(l.records, tracing.Staged)
	default:
		l.traces.End(l.records, tracing.Delivered)
	}
	return err
}
