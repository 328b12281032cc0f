package live

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

// ShowRecentChecks adds the state of the checks of changed keys to the tables of a status.
// It leaves out the incomparable sources, which no sweep covers either.
func (b *Board) ShowRecentChecks(tables []api.PipelineTable, incomparable []string) {
	b.locked(func() {
		for i, t := range tables {
			if slices.Contains(incomparable, t.Source) {
				continue
			}
			recent := b.recent[control.ID{Source: t.Source, Target: t.Target, Table: t.Table}]
			tables[i].RecentCheck = describeRecent(recent, cmp.Or(t.Proof, &api.TableProof{}))
		}
	})
}

// describeRecent returns nil if the table has had no changes to check.
func describeRecent(r control.Recent, sweep *api.TableProof) *api.RecentCheck {
	if r.Uncheckable {
		return &api.RecentCheck{LeftToSweep: r.LeftToSweep}
	}
	out := api.RecentCheck{
		AsOfUnixMS: max(0, r.Checked.UnixMilli()), Keys: r.Keys, WaitingSinceUnixMS: max(0, r.Waiting.UnixMilli()),
	}
	isSwept := sweep.Result != api.ProofUnknown && !sweep.OnlyChanges && sweep.AsOfUnixMS > r.Left.UnixMilli()
	if !isSwept {
		out.LeftToSweep = r.LeftToSweep
	}
	if out == (api.RecentCheck{}) {
		return nil
	}
	return &out
}
