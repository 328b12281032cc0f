package operations

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Accept lets a table pass with the issues for which steps hold it now. A later change holds it again.
func (s *Operator) Accept(ctx context.Context, name string, in api.Acceptance) (*api.Acceptance, error) {
	out := &api.Acceptance{}
	return out, s.rollout.Modify(ctx, name, func(p *stored.Pipeline) (err error) {
		notes, err := s.cluster.SinkNotes(ctx, contracts.Owner(name))
		if err != nil {
			return fault.New(fault.Unavailable, "Cannot read the contracts of the steps: %v", err)
		}
		isMember := func(host string) bool {
			return slices.ContainsFunc(p.Members, func(m stored.Member) bool { return contracts.HostOf(m.Name) == host })
		}
		holds, err := contracts.ReadHolds(notes, isMember)
		if err != nil {
			return err
		}
		table, err := resolveTable(in.Table, holds.Tables())
		if fault.KindOf(err) == fault.NotFound {
			return fault.New(fault.NotFound, "No step of pipeline %s has suspended a table %s; see %s", name, in.Table,
				shell.Command("millrace pipeline status", name))
		} else if err != nil {
			return err
		}
		accepting, issues := holds.Accept(table)
		if len(issues) == 0 {
			return fault.New(fault.Conflict, "Table %s would break protect, which nobody can accept: "+
				"mask the column in the pipeline's first steps, or correct its entry in protect", table)
		}
		if err := s.cluster.SaveNotes(ctx, contracts.Owner(name), accepting); err != nil {
			return fault.New(fault.Unavailable, "Cannot store the acceptance: %v", err)
		}
		out.Table = table
		for _, issue := range issues {
			out.Issues = revision.AppendNew(out.Issues, issue.String())
		}
		return s.continueAfterAcceptance(ctx, p, table)
	})
}

func (s *Operator) continueAfterAcceptance(ctx context.Context, p *stored.Pipeline, table string) error {
	for _, m := range p.Members {
		if err := s.cluster.RestartFailed(ctx, m.Name); err != nil {
			return err
		}
	}
	// The tasks also retry by themselves, so a failed signal only delays them.
	_, _ = s.RetryParked(ctx, p.Spec.Name, api.ParkedAction{Action: "retry", Table: table})
	return nil
}
