package snapshot

import (
	"context"
	"testing"
)

// newGateRig returns a rig whose automatic reloads all wait, because its server cannot count rows.
func newGateRig(t *testing.T) *rig {
	r := newEventRig(t)
	r.snap.announcer.Options.LimitReloads(1, []string{".*"})
	return r
}

// admits reports whether the gate lets the request for a table pass.
func (r *rig) admits(id name) bool {
	var admitted []name
	r.serve(func(ctx context.Context) (err error) {
		admitted, err = r.snap.loop.gate.admit(ctx, []name{id})
		return err
	})
	return len(admitted) == 1
}

func TestRestartedReloadStillWaits(t *testing.T) {
	r := newGateRig(t)
	r.snap.Reread("d.a", "has a new column")
	r.snap.Anew("d.a")
	if r.admits("d.a") {
		t.Error("the reload has passed the gate")
	}
}

func TestRepairNeedsNoConfirmation(t *testing.T) {
	r := newGateRig(t)
	r.snap.gaps.reloadForGap("d.plain", "", true)
	if !r.admits("d.plain") {
		t.Error("the repair of a table without a key waits")
	}
}

func TestConfirmationEndsItsFindingAtOnce(t *testing.T) {
	r := newGateRig(t)
	for _, id := range []name{"d.a", "d.b"} {
		r.snap.Reread(id, "has a new column")
		r.admits(id)
	}
	r.snap.requests.confirm("d.a")
	if got := r.findings[checkConfirmations]; len(got) != 1 || got[0].Table != "d.b" {
		t.Errorf("the findings are %+v", got)
	}
}
