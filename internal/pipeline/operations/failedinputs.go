package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// FailedInputs returns the inputs on which a pipeline's functions have failed. gather asks all nodes for the
// inputs of one connector.
func (s *Operator) FailedInputs(
	ctx context.Context, name string, gather func(connector string) (*api.FailedInputs, error),
) (*api.FailedInputs, error) {
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	parked, err := s.Parked(ctx, name)
	if err != nil {
		return nil, err
	}
	out := &api.FailedInputs{Inputs: []api.FailedInput{}}
	for _, f := range s.live.FunctionsOf(p) {
		found, err := gather(f.Host.Name)
		if err != nil {
			return nil, err
		}
		out.Unreachable = append(out.Unreachable, found.Unreachable...)
		edits := stored.LatestEdits(s.cluster, f.Host)
		for _, in := range found.Inputs {
			if in.AtUnixMS < max(edits.CreatedMS, edits.ConfigMS) { // the edit may have added a mask
				continue
			}
			in.Function, in.Step = f.Own[definition.KeyFunction], f.Label
			in.Waits = slices.ContainsFunc(parked.Rows, func(r api.ParkedRow) bool {
				return !r.Slow && r.Table == in.Table && r.Key == in.Key && r.Target == p.TargetOf(f.Host)
			})
			out.Inputs = append(out.Inputs, in)
		}
	}
	slices.SortStableFunc(out.Inputs, func(a, b api.FailedInput) int {
		switch {
		case a.Waits == b.Waits:
			return cmp.Compare(b.AtUnixMS, a.AtUnixMS)
		case a.Waits:
			return -1
		}
		return 1
	})
	slices.Sort(out.Unreachable)
	out.Unreachable = slices.Compact(out.Unreachable)
	return out, nil
}
