package pipe

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/tracing"
)

// applyTraced is ApplyToRows with a span for each sampled message.
func (c *crew) applyTraced(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	if !tracing.Enabled() {
		return ApplyToRows(ctx, f, in)
	}
	given, calls := c.startSpans(in)
	out, err := ApplyToRows(ctx, f, given)
	for _, call := range calls {
		if err != nil || len(out) != len(in) {
			call.End(tracing.Interrupted, nil)
			continue
		}
		o := &out[call.message]
		call.End(spanOutcome(o, c.opts.Destination), o.Records)
	}
	return out, err
}

// tracedCall is a span with the index of its message.
type tracedCall struct {
	*tracing.Call
	message int
}

// startSpans returns messages whose headers name the new spans. It does not change in, which the
// task may be reading.
func (c *crew) startSpans(in []kafka.Fetched) (given []kafka.Fetched, calls []tracedCall) {
	given = in
	edit := func(i int) *kafka.Fetched {
		if len(calls) == 0 {
			given = slices.Clone(in)
		}
		return &given[i]
	}
	task := tracing.Task{Pipeline: c.Pipeline, Connector: c.Connector}
	for i := range in {
		if t := TransactionIn(&in[i]); t != nil {
			changes, inner := c.startSpans(t.Changes)
			if len(inner) > 0 {
				edit(i).Draft = &SourceTransaction{Changes: changes, Order: t.Order}
			}
			for _, call := range inner {
				calls = append(calls, tracedCall{call.Call, i})
			}
		} else if call, headers := tracing.StartCall(task, c.opts.Name, &in[i]); call != nil {
			edit(i).Headers = headers
			calls = append(calls, tracedCall{call, i})
		}
	}
	return given, calls
}

func spanOutcome(o *Outcome, isDestination bool) tracing.Outcome {
	switch {
	case o.Skipped:
		return tracing.Interrupted
	case o.Action == Fail:
		return tracing.Failed
	case isDestination:
		return tracing.Delivered
	case o.Action == Drop:
		return tracing.Dropped
	}
	return tracing.Passed
}
