package herder

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/internal/api/fault"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

func TestOffsetManagerClaimsOnlyStoppedConnectors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newMemoryCluster(t)
		m := &OffsetManager{cluster: clusterView{c}, leader: c, claims: &claims{}}
		wantFault(t, m.ResetOffsets(t.Context(), "lake"), fault.Invalid)

		stop := &commandv1.SetTargetState{Name: "lake", State: commandv1.TargetState_TARGET_STATE_STOPPED}
		c.state.Apply(11, &commandv1.Command{Kind: &commandv1.Command_SetTargetState{SetTargetState: stop}})
		wantFault(t, m.ResetOffsets(t.Context(), "lake"), fault.Unavailable) // its task still runs

		c.isAway = true
		_, release, err := m.stopped(t.Context(), "lake")
		if err != nil {
			t.Fatalf("a refused request has kept its claim: %v", err)
		}
		defer release()
		wantFault(t, m.ResetOffsets(t.Context(), "lake"), fault.Conflict)
	})
}
