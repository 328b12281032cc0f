package operations

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Suspended is Parked, and also lists the tables that copies have suspended.
func (s *Operator) Suspended(ctx context.Context, name string) (*api.ParkedRows, error) {
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	out, err := s.Parked(ctx, name)
	if err != nil {
		return nil, err
	}
	for _, table := range s.suspendedTables(p) {
		isListed := slices.ContainsFunc(out.Rows, func(r api.ParkedRow) bool {
			return r.Table == table.Table && r.Target == table.Target && r.WholeTable
		})
		if !isListed {
			out.Rows = append(out.Rows, table)
		}
	}
	return out, nil
}

// suspendedTables returns the tables that the targets' tasks report as suspended.
func (s *Operator) suspendedTables(p *stored.Pipeline) (rows []api.ParkedRow) {
	for _, m := range p.With(api.RoleTarget) {
		for _, task := range s.cluster.Report(m.Name).Tasks {
			for _, t := range task.Tables {
				if t.State == api.TableSuspended {
					rows = append(rows, api.ParkedRow{
						Table: t.Table, Target: m.Part, Cause: t.Cause, WholeTable: true,
						SinceUnixMS: t.WaitingSinceUnixMS,
					})
				}
			}
		}
	}
	return rows
}

// explainCopy replaces the error of an action that has found no row, if the action means a table that
// its target has suspended as a whole.
func (s *Operator) explainCopy(p *stored.Pipeline, in api.ParkedAction, err error) error {
	if fault.KindOf(err) != fault.NotFound || in.Key != "" {
		return err
	}
	for _, r := range s.suspendedTables(p) {
		_, otherTable := resolveTable(in.Table, []string{r.Table})
		if in.Table != "" && otherTable != nil || in.Target != "" && in.Target != r.Target {
			continue
		}
		return fault.New(fault.Conflict, "Target %s has suspended table %s as a whole, so no single change can be "+
			"retried or skipped. It tries again at least every %v. %s has the fix", r.Target, r.Table,
			parked.RetryDelay().Max, shell.Command("millrace pipeline status", p.Spec.Name))
	}
	return err
}
