package pipeline

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// Actions returns the actions that apply to a pipeline. It leaves Cutover to the package that runs
// cut-overs.
func (s *Service) Actions(p *Pipeline) *api.PipelineActions {
	o := s.observe(p)
	out := &api.PipelineActions{Confirm: o.waitingRepairs(), Incomparable: p.recordSources()}
	for _, m := range o.With(api.RoleTarget) {
		if !m.AsTarget().Events {
			out.Copies = append(out.Copies, m.Part)
		}
		if _, err := o.replayTarget(m.Part); err == nil {
			out.Replay = append(out.Replay, m.Part)
		}
	}
	return out
}

// waitingRepairs describes the copies that wait for a confirmation.
func (o observation) waitingRepairs() (repairs []api.WaitingRepair) {
	for _, id := range slices.SortedFunc(maps.Keys(o.copies), control.ID.Compare) {
		c := o.copies[id]
		if c.Phase != control.NeedsConfirmation {
			continue
		}
		repair := api.WaitingRepair{Source: id.Source, Target: id.Target, Table: id.Table}
		// If the sink has withheld deletes, its finding has newer counts than the comparison.
		if c.Damage != control.Withheld {
			repair.Deletes, repair.Overwrites, repair.Inserts = c.Found.Extra, c.Found.Changed, c.Found.Missing
			// If a function makes several tables of one, Found counts only the worst of them.
			proof := o.proofs[copyID{c.Connectors.Source, c.Connectors.Sink, id.Table}]
			repair.AtLeast = c.Found.Truncated || proof != nil && len(proof.Created) > 0
		}
		repairs = append(repairs, repair)
	}
	return repairs
}
