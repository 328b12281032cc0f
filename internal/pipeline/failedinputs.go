package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// FailedInputs returns the inputs on which a pipeline's functions have failed. gather asks all nodes for the
// inputs of one connector.
func (s *Service) FailedInputs(
	ctx context.Context, name string, gather func(connector string) (*api.FailedInputs, error),
) (*api.FailedInputs, error) {
	p, err := s.Get(name)
	if err != nil {
		return nil, err
	}
	parked, err := s.Parked(ctx, name)
	if err != nil {
		return nil, err
	}
	out := &api.FailedInputs{Inputs: []api.FailedInput{}}
	for _, f := range s.functionsOf(p) {
		found, err := gather(f.host.Name)
		if err != nil {
			return nil, err
		}
		out.Unreachable = append(out.Unreachable, found.Unreachable...)
		edits := latestEdits(s.cluster, f.host)
		for _, in := range found.Inputs {
			if in.AtUnixMS < max(edits.CreatedMS, edits.ConfigMS) { // the edit may have added a mask
				continue
			}
			in.Function, in.Step = f.Own[keyFunction], f.label
			in.Waits = slices.ContainsFunc(parked.Rows, func(r api.ParkedRow) bool {
				return !r.Slow && r.Table == in.Table && r.Key == in.Key && r.Target == p.targetOf(f.host)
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

// adviseOnFunction adds the command that repeats a failure to the problems of a member with a function.
func (p *Pipeline) adviseOnFunction(m Member, problems []health.Problem) {
	f, hasFunction := p.hostedBy(m)
	for i := range problems {
		problem := &problems[i]
		isFailure := problem.Code == connectors.CodeStepFails || problem.Code == connectors.CodeRowsParked
		if hasFunction && isFailure {
			problem.Fix += "\nTo run the code in the current folder on the change on which function " +
				cmp.Or(f.Own[keyFunction], f.label) + " has failed: " +
				shell.Command("millrace function dev --failed --pipeline", p.Spec.Name)
		}
	}
}
