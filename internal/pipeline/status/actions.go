package status

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// WaitingRepairs describes the copies that wait for a confirmation.
func (o Observation) WaitingRepairs() (repairs []api.WaitingRepair) {
	for _, id := range slices.SortedFunc(maps.Keys(o.CopyStates), control.ID.Compare) {
		c := o.CopyStates[id]
		if c.Phase != control.NeedsConfirmation {
			continue
		}
		repair := api.WaitingRepair{Source: id.Source, Target: id.Target, Table: id.Table}
		// If the sink has withheld deletes, its finding has newer counts than the comparison.
		if c.Damage != control.Withheld {
			repair.Deletes, repair.Overwrites, repair.Inserts = c.Found.Extra, c.Found.Changed, c.Found.Missing
			// If a function makes several tables of one, Found counts only the worst of them.
			proof := o.Proofs[CopyID{c.Connectors.Source, c.Connectors.Sink, id.Table}]
			repair.AtLeast = c.Found.Truncated || proof != nil && len(proof.Created) > 0
		}
		repairs = append(repairs, repair)
	}
	return repairs
}
