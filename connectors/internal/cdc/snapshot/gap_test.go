package snapshot

import "testing"

func TestGapEndsAfterItsReloads(t *testing.T) {
	r := newEventRig(t)
	gaps := r.snap.gaps
	gaps.serveRepair("")
	if gaps.closeGap(`{"id":"other"}`) == nil {
		t.Fatal("the ID of another gap closes it")
	}
	r.must(gaps.closeGap(`{"id":"` + r.snap.at.Events.gap.id + `","reload":["d.b"]}`))
	if r.snap.Reading("d.a") || !r.snap.Reading("d.b") || len(r.findings[checkGap]) == 0 {
		t.Fatalf("requests %v, findings %v", r.snap.at.Requests, r.findings)
	}
	r.serve(r.snap.loop.requested)
	gaps.reportGap()
	if len(r.findings[checkGap]) > 0 {
		t.Fatalf("findings after the reloads: %v", r.findings)
	}
}
