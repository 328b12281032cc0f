package transform

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// The rows of a load come in groups; see change.IsGroup. A fast handler of changes gets whole groups.
// Any other function gets a message for each row: a raw one expects that, and a slow one would exceed
// its time limit.

const (
	// fastRow is the longest time for each row with which a function gets whole groups.
	fastRow = time.Millisecond
	// probeRows is the fewest rows of a call that shows a function to be fast, and the size of a first call.
	probeRows = 16
	// groupRowsMax is the number of rows of a full group.
	groupRowsMax = 64
)

func countRows(in ...kafka.Fetched) (rows int) {
	for i := range in {
		if rows++; change.IsGroup(&in[i]) {
			rows += change.CountRows(in[i].Value, in[i].Draft) - 1
		}
	}
	return rows
}

// noteSpeed ignores small and quick calls, whose time is mostly that of the call itself.
func (f *Function) noteSpeed(c runner.Call) {
	if c.In >= probeRows || c.In > 0 && c.Busy > groupRowsMax*fastRow {
		f.rowTime.Store(max(1, int64(c.Busy)/int64(c.In)))
	}
}

// isFast reports whether the handler is known to need little time for a row. The time of a call
// cannot tell that for concurrent handlers.
func (f *Function) isFast() bool {
	rowTime := time.Duration(f.rowTime.Load())
	if f.sessions.latest().concurrency > 1 {
		rowTime = f.changeTime.get()
	}
	return rowTime > 0 && rowTime <= fastRow
}

func (f *Function) takesGroups() bool {
	s := f.sessions.latest()
	return s.changes != nil && s.recordsMax >= groupRowsMax && f.isFast()
}

// applier returns an outcome for each record.
type applier func(context.Context, []kafka.Fetched) ([]pipe.Outcome, error)

// applyGroups calls apply for records that may be groups.
func (f *Function) applyGroups(ctx context.Context, records []kafka.Fetched, apply applier,
) (out []pipe.Outcome, err error) {
	for len(records) > 0 {
		n := slices.IndexFunc(records, func(m kafka.Fetched) bool { return change.IsGroup(&m) })
		if n < 0 || f.takesGroups() {
			n = len(records)
		}
		var got []pipe.Outcome
		if n > 0 {
			got, err = apply(ctx, records[:n])
		} else {
			got, err = f.applyRows(ctx, &records[0], apply)
		}
		if err != nil || out == nil && n == len(records) {
			return got, err
		}
		out, records = append(out, got...), records[max(n, 1):]
	}
	return out, nil
}

// applyRows runs the rows of one group through the function.
func (f *Function) applyRows(ctx context.Context, group *kafka.Fetched, apply applier) ([]pipe.Outcome, error) {
	rows, err := f.keys.ungroup(group)
	if err != nil {
		return []pipe.Outcome{{Action: pipe.Fail, Reason: err.Error()}}, nil //nolint:nilerr // only the record fails
	}
	split := pipe.Outcome{Action: pipe.Replace}
	for _, row := range rows {
		split.Records = append(split.Records, kafka.Message{Key: row.Key, Value: row.Value, Headers: row.Headers})
	}
	var parts []pipe.Outcome
	hasKeys := len(rows) > 0 && rows[0].Key != nil // rows without a key keep their order
	if limit := f.sessions.latest().concurrency; limit > 1 && hasKeys && !f.isFast() {
		parts, err = applyEach(ctx, rows, limit, apply)
	} else {
		parts, err = f.applyInTurn(ctx, rows, apply)
	}
	if err != nil {
		return nil, err
	}
	f.keys.nameFailures(rows, parts)
	return []pipe.Outcome{pipe.Combine(split, parts)}, nil
}

// applyEach gives each row its own call, up to limit at a time.
func applyEach(ctx context.Context, rows []kafka.Fetched, limit int, apply applier) ([]pipe.Outcome, error) {
	parts := make([]pipe.Outcome, len(rows))
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(limit)
	for i := range rows {
		calls.Go(func() error {
			got, err := apply(ctx, rows[i:i+1])
			copy(parts[i:], got)
			return err
		})
	}
	return parts, calls.Wait()
}

// applyInTurn makes calls of about a second, one after the other.
func (f *Function) applyInTurn(ctx context.Context, rows []kafka.Fetched, apply applier) ([]pipe.Outcome, error) {
	var parts []pipe.Outcome
	for len(parts) < len(rows) {
		size := probeRows
		if rowTime := time.Duration(f.rowTime.Load()); rowTime > 0 {
			size = max(1, int(time.Second/rowTime))
		}
		got, err := apply(ctx, rows[len(parts):min(len(parts)+size, len(rows))])
		if err != nil {
			return nil, err
		}
		parts = append(parts, got...)
	}
	return parts, nil
}
