package transform

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// reformatter gives a destination's handler of messages Debezium's envelopes instead of Canal JSON.
type reformatter struct {
	pipe.Function
	keys *keyReader

	mu     sync.Mutex // guards: writer
	writer *change.DebeziumWriter
}

// withFormat returns a function's handler behind the format of its options. It closes the function after
// an error. Changes and DTS events are made from Canal JSON, because an envelope may lack the types.
func withFormat(f *Function, handler pipe.Function) (pipe.Function, error) {
	o := &f.opts
	if o.Format == "" || o.Event == spec.EventDTS || f.sessions.latest().changes != nil {
		return handler, nil
	}
	writer, err := change.NewDebeziumWriter(o.Converters, o.Format == spec.FormatDebezium, o.Database)
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return &reformatter{Function: handler, keys: &f.keys, writer: writer}, nil
}

// Profile returns that of the function.
func (r *reformatter) Profile() pipe.Profile { return pipe.ProfileOf(r.Function) }

// Apply implements pipe.Function. It skips the messages behind one without an envelope, so that they
// keep their order.
func (r *reformatter) Apply(ctx context.Context, in []kafka.Fetched) (out []pipe.Outcome, err error) {
	envelopes, unfit := r.convert(in)
	if len(envelopes) > 0 {
		if out, err = r.Function.Apply(ctx, envelopes); err != nil {
			return nil, err
		}
	}
	for len(out) < len(in) {
		var o pipe.Outcome
		fail(&o, nil, unfit)
		out, unfit = append(out, o), connectors.Retriable(pipe.ErrSkipped)
	}
	r.keys.nameFailures(in, out)
	return out, nil
}

// convert returns the envelopes up to the first error. The messages of an outbox stay as they are.
func (r *reformatter) convert(in []kafka.Fetched) ([]kafka.Fetched, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := slices.Clone(in)
	for i := range out {
		if out[i].Value == nil || tableevent.Has(out[i].Headers, tableevent.OwnMessageHeader) {
			continue
		}
		envelope, err := r.writer.Envelope(&in[i])
		if err != nil {
			return out[:i], fmt.Errorf("format: %w", err)
		}
		out[i].Value, out[i].Draft = envelope, nil
	}
	return out, nil
}
