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
type destination struct{ pipe.Function }

// TakesSamples is true, because a sample passes without a call, and so its table event stays exact.
func (destination) TakesSamples() bool { return true }

// NamedColumns implements pipe.ColumnNamer. A destination masks nothing, so it accepts all renames.
func (destination) NamedColumns(string) (columns []string, ok bool) { return nil, true }

// Profile returns that of the function.
func (d destination) Profile() pipe.Profile { return pipe.ProfileOf(d.Function) }

// Apply implements pipe.Function.
func (d destination) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	rows := slices.DeleteFunc(slices.Clone(in), func(m kafka.Fetched) bool { return isSample(&m) })
	got, err := d.applyInOrder(ctx, rows)
	if err != nil {
		return nil, err
	}
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		if !isSample(&in[i]) {
			out[i], got = got[0], got[1:]
		}
		if out[i].Action != pipe.Fail {
			out[i].Action, out[i].Records = pipe.Keep, nil
		}
	}
	return out, nil
}

// applyInOrder gives the function each key at most once in a call. SDKs continue with a key's later
// changes after a failure that is not retriable, and their effects could not be undone.
func (d destination) applyInOrder(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	type tableKey struct{ table, key string }
	keyOf := func(i int) tableKey {
		label, _ := tableevent.RawLabel(in[i].Headers)
		return tableKey{string(label), string(in[i].Key)}
	}
	out, failed := make([]pipe.Outcome, len(in)), map[tableKey]*pipe.Outcome{}
	for next := 0; next < len(in); {
		var call []kafka.Fetched
		var places []int
		for taken := map[tableKey]bool{}; next < len(in) && !taken[keyOf(next)]; next++ {
			if cause := failed[keyOf(next)]; cause != nil {
				out[next] = pipe.Outcome{
					Action: pipe.Fail, Reason: pipe.ErrSkipped.Error(), Skipped: true, Retriable: cause.Retriable, Key: cause.Key,
				}
				continue
			}
			call, places, taken[keyOf(next)] = append(call, in[next]), append(places, next), true
		}
		if len(call) == 0 {
			break
		}
		got, err := d.Function.Apply(ctx, call)
		if err != nil {
			return nil, err
		}
		for n, i := range places {
			if out[i] = got[n]; out[i].Action == pipe.Fail {
				failed[keyOf(i)] = &out[i]
			}
		}
	}
	return out, nil
}
