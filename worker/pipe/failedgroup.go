package pipe

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// FailedGroup narrows a destination's failure on a message with several rows. Rows count from 0.
type FailedGroup struct {
	Failed int
	// Handled are the rows that need no further call.
	Handled []int
}

// TrackRows makes a destination report a FailedGroup, and leave out the rows that settled returns for a
// message. So a retry repeats no call, and a skip discards only one row. The other rows keep their ids.
func (f *Inline) TrackRows(settled func(*kafka.Fetched) []int) {
	if f != nil && f.main.opts.Destination && len(f.before) > 0 {
		f.settledRows = settled
	}
}

// rowGroup is the result of the steps before the main one for a message's unsettled rows.
type rowGroup struct {
	outcome Outcome
	// rows and parts have the row and the Part of each record. After a failure, rows has only its row.
	rows, parts []int
}

func (f *Inline) runByRows(ctx context.Context, m kafka.Fetched, settled []int) (*rowGroup, error) {
	g, part := &rowGroup{outcome: Outcome{Action: Replace}}, m.Part
	for n, row := range change.Split(m) {
		out := keepAll(1)
		for _, step := range f.before {
			if err := step.continueWith(ctx, []kafka.Fetched{row}, out, true); err != nil {
				return nil, err
			}
		}
		isWanted := !slices.Contains(settled, n)
		if isWanted && out[0].Action == Fail {
			return &rowGroup{outcome: out[0], rows: []int{n}}, nil
		}
		encodeResults(out)
		for _, made := range Made(&row, &out[0]) {
			if isWanted {
				g.outcome.Records = append(g.outcome.Records, made)
				g.rows, g.parts = append(g.rows, n), append(g.parts, part)
			}
			part++
		}
	}
	return g, nil
}

// prepareBatch fills the main step's batch with the earlier results, without the settled rows.
func (f *flight) prepareBatch(ctx context.Context) error {
	for i := 0; i < len(f.in) && f.steps.settledRows != nil; i++ {
		settled := f.steps.settledRows(&f.in[i])
		if len(settled) == 0 {
			continue
		}
		g, err := f.steps.runByRows(ctx, f.in[i], settled)
		if err != nil {
			return err
		}
		if f.groups == nil {
			f.groups = map[int]*rowGroup{}
		}
		f.groups[i], f.earlier[i] = g, g.outcome
	}
	if f.steps.settledRows != nil {
		f.skipBehindFailures()
	}
	f.batch.in, f.bounds = resultsOf(f.in, f.earlier)
	for i, g := range f.groups {
		for n, part := range g.parts {
			f.batch.in[f.bounds[i]+n].Part = part
		}
	}
	return nil
}

// skipBehindFailures keeps a table's rows from overtaking one that has failed in an earlier step.
func (f *flight) skipBehindFailures() {
	failed := map[string]bool{}
	for i := range f.in {
		switch m := &f.in[i]; {
		case f.failsEarly && !tableevent.Is(m) && failed[tableOf(m)]:
			f.earlier[i] = Outcome{Action: Fail, Reason: ErrSkipped.Error(), Skipped: true}
			delete(f.groups, i)
		case f.earlier[i].Action == Fail:
			failed[tableOf(m)], f.failsEarly = true, true
		}
	}
}

// narrowFailures adds the FailedGroup to the combined outcomes of the messages from to to.
func (f *flight) narrowFailures(ctx context.Context, from, to int) (err error) {
	for i := from; i < to && f.steps.settledRows != nil; i++ {
		o, g := &f.earlier[i], f.groups[i]
		if o.Action != Fail || o.Skipped || countChanges(&f.in[i]) == 1 {
			continue
		}
		if g == nil {
			if g, err = f.steps.runByRows(ctx, f.in[i], nil); err != nil {
				return err
			}
		}
		o.Group = g.narrow(f.batch.outcomes[f.bounds[i]:f.bounds[i+1]])
	}
	return nil
}

// narrow takes the main step's outcome of each record. A row behind a failed one with the same key
// needs another call, so that the key ends with its newest change (I4).
func (g *rowGroup) narrow(parts []Outcome) *FailedGroup {
	if g.outcome.Action == Fail {
		return &FailedGroup{Failed: g.rows[0]}
	}
	if len(parts) != len(g.rows) || len(parts) == 0 { // the earlier steps are not deterministic
		return nil
	}
	var open []int
	openKeys := map[string]bool{}
	for n := range parts {
		if key := string(g.outcome.Records[n].Key); parts[n].Action == Fail || openKeys[key] {
			open, openKeys[key] = append(open, g.rows[n]), true
		}
	}
	isOpen := func(row int) bool { return slices.Contains(open, row) }
	return &FailedGroup{Failed: open[0], Handled: slices.DeleteFunc(slices.Clone(g.rows), isOpen)}
}
