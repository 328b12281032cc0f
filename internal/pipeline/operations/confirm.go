package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Confirm answers the questions of the copies that wait for a confirmation.
func (s *Operator) Confirm(ctx context.Context, name string, in api.Confirmation) (*api.ConfirmedCopies, error) {
	if err := definition.CheckChoice("action", cmp.Or(in.Action, "none"), string(control.Confirm),
		string(control.Keep), api.SendMissed, api.AcceptMissed); err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	p, err := s.live.Get(name)
	if err != nil {
		return nil, err
	}
	if in.Target != "" && p.End(in.Target).Name == "" {
		return nil, fault.New(fault.NotFound, "Pipeline %s has no target %q", name, in.Target)
	}
	if missedAnswers[in.Action] != "" {
		return s.answerMissed(ctx, p, in)
	}
	out := &api.ConfirmedCopies{Action: in.Action}
	if in.Action == string(control.Confirm) && in.Target == "" {
		// An answer to a reload's question does not also allow a repair to delete rows.
		out.Copies, err = s.confirmReloads(ctx, p, in)
		if err != nil || len(out.Copies) > 0 {
			return out, err
		}
	}
	return out, s.live.Request(ctx, name, control.Request(in.Action),
		func(copies *control.Pipeline) ([]control.ID, error) {
			ids, err := chooseAsking(copies, name, in)
			if err == nil && in.Action == string(control.Keep) {
				err = checkKeep(p, copies, ids)
			}
			for _, id := range ids {
				out.Copies = append(out.Copies, api.ConfirmedCopy{
					Source: id.Source, Target: id.Target, Table: cmp.Or(id.Table, "*"), Difference: copies.Copy(id).Found.Summary,
				})
			}
			return ids, err
		})
}

// checkKeep refuses to keep rows that a sum or join cannot include.
func checkKeep(p *stored.Pipeline, copies *control.Pipeline, ids []control.ID) error {
	for _, id := range ids {
		if status.RefusesKeep(p, id, copies.Copy(id)) {
			return fault.New(fault.Conflict, "The target %q cannot keep rows of table %s: the table belongs to a sum or "+
				"join, whose results would disagree with the copies. Insert the rows at the source, or confirm, which "+
				"saves them. To keep the rows of other copies, name their tables or their target", id.Target, id.Table)
		}
	}
	return nil
}

// chooseAsking returns the copies that a confirmation is for.
func chooseAsking(copies *control.Pipeline, pipeline string, in api.Confirmation) ([]control.ID, error) {
	ids := copies.Select(func(id control.ID, c control.Copy) bool {
		isAnswerable := id.Table != "" || in.Action == string(control.Confirm) // connectors have no rows to keep
		return c.Phase == control.NeedsConfirmation && isAnswerable && cmp.Or(in.Target, id.Target) == id.Target
	})
	if len(ids) == 0 {
		return nil, fault.New(fault.Conflict, "No such copy waits for a confirmation; see %s",
			shell.Command("millrace pipeline status", pipeline))
	}
	return withTables(ids, in.Tables)
}

// withTables returns those of some asking copies that a user has named, or all if there are no
// names.
func withTables(ids []control.ID, names []string) ([]control.ID, error) {
	var asking, chosen []string
	for _, id := range ids {
		asking = append(asking, id.Table)
	}
	for _, name := range names {
		if err := definition.CheckPattern("table", name); err != nil {
			return nil, fault.New(fault.Invalid, "%v", err)
		}
		table, err := resolveTable(name, asking)
		if fault.KindOf(err) == fault.NotFound {
			err = fault.New(fault.Conflict, "Table %s waits for no confirmation. These tables do: %s", name,
				definition.Enumerate(asking))
		}
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, table)
	}
	isOther := func(id control.ID) bool { return len(chosen) > 0 && !slices.Contains(chosen, id.Table) }
	return slices.DeleteFunc(ids, isOther), nil
}

// confirmReloads releases the reloads that wait for a confirmation, and returns them.
func (s *Operator) confirmReloads(
	ctx context.Context, p *stored.Pipeline, in api.Confirmation,
) ([]api.ConfirmedCopy, error) {
	var confirmed []api.ConfirmedCopy
	for _, m := range p.With(api.RoleSource) {
		for _, problem := range s.cluster.Report(m.Name).Problems {
			isNamed := len(in.Tables) == 0 || definition.Matcher(in.Tables...)(problem.Table)
			if problem.Code != connectors.CodeReloadUnconfirmed || !isNamed {
				continue
			}
			if err := s.cluster.Signal(ctx, m.Name, live.SignalOf(contract.ConfirmSignal, []string{problem.Table})); err != nil {
				return nil, err
			}
			confirmed = append(confirmed, api.ConfirmedCopy{
				Source: m.Part, Target: "*", Table: problem.Table, Difference: "its reload has waited",
			})
		}
	}
	return confirmed, nil
}
