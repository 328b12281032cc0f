package status

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/control"
)

func TestWaitingRepairs(t *testing.T) {
	t.Parallel()
	var asking control.Copy
	asking.Phase = control.NeedsConfirmation
	asking.Found.Counts = control.Counts{Missing: 1, Extra: 20, Changed: 3}
	repairing, truncated, withheld := asking, asking, asking
	repairing.Phase = control.Repairing
	truncated.Found.Truncated = true
	withheld.Damage = control.Withheld
	o := Observation{
		CopyStates: map[control.ID]control.Copy{
			{Table: "asking"}: asking, {Table: "repairing"}: repairing, {Table: "split"}: asking,
			{Table: "truncated"}: truncated, {Table: "withheld"}: withheld,
		},
		Proofs: map[CopyID]*api.TableProof{{Table: "split"}: {Created: []string{"lines"}}},
	}
	want := []api.WaitingRepair{
		{Table: "asking", Deletes: 20, Overwrites: 3, Inserts: 1},
		{Table: "split", Deletes: 20, Overwrites: 3, Inserts: 1, AtLeast: true},
		{Table: "truncated", Deletes: 20, Overwrites: 3, Inserts: 1, AtLeast: true},
		{Table: "withheld"},
	}
	if got := o.WaitingRepairs(); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
