package transform

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// destination runs a function only for its side effects. Each message passes unchanged, unless the
// function fails it.
type destination struct {
	pipe.Function
	// skipsTruncations protects a handler that expects a row in each change.
	skipsTruncations bool
}

// skips reports whether a message passes without a call.
func (d destination) skips(m kafka.Fetched) bool {
	return isSample(&m) || d.skipsTruncations && tableevent.IsTruncation(m.Headers)
}

// TakesSamples is true, because a sample passes without a call, and so its table event stays exact.
func (destination) TakesSamples() bool { return true }

// TakesDrafts reports whether the function does.
func (d destination) TakesDrafts() bool { return pipe.TakesDrafts(d.Function) }

// Profile returns that of the function.
func (d destination) Profile() pipe.Profile { return pipe.ProfileOf(d.Function) }

// Apply implements pipe.Function.
func (d destination) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	rows := in
	if slices.ContainsFunc(in, d.skips) {
		rows = slices.DeleteFunc(slices.Clone(in), d.skips)
	}
	got, err := d.Function.Apply(ctx, rows)
	if err != nil {
		return nil, err
	}
	out := got
	if len(rows) < len(in) {
		out = make([]pipe.Outcome, len(in))
	}
	for i := range in {
		if !d.skips(in[i]) {
			out[i], got = got[0], got[1:]
		}
		if out[i].Action != pipe.Fail {
			out[i].Action, out[i].Records = pipe.Keep, nil
		}
	}
	return out, nil
}
