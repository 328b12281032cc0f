package upgrade

import (
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// AddCopyStates derives the controller's states from the comparisons of the releases that had no
// controller. Call it before the leader supervises the pipeline.
// It leaves existing states alone.
func AddCopyStates(memory live.Memory, p *stored.Pipeline, proofs []api.TableProof) {
	states := live.CopyStatesOf(memory, p.Spec.Name)
	known := states.Load()
	for _, proof := range proofs {
		id := control.ID{Source: p.Member(proof.Source).Part, Target: p.Member(proof.Sink).Part, Table: proof.Table}
		if _, isKnown := known[id]; isKnown || id.Source == "" || id.Target == "" {
			continue
		}
		state := control.Copy{Phase: control.Streaming, Compared: time.UnixMilli(proof.AsOfUnixMS)}
		if proof.Result == api.ProofDifferent {
			found := control.Difference{Summary: proof.Reason}
			state = control.Copy{Phase: control.Differing, Cause: control.Differs, Found: found}
		}
		states.Put(id, state)
	}
}
