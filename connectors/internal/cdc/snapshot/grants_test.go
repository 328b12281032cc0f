package snapshot

import "testing"

func TestGapStaysUnlessHelperHasWritten(t *testing.T) {
	for _, written := range []bool{false, true} {
		r := newRig(t, Begin(true))
		grants, c := r.snap.grants, r.openChunk()
		grants.roster = newRoster(nil, r.snap.Logger, 2, 1)
		grants.roster.hear(1, &post{Session: "s"})
		c.remote = &remote{ticket: grants.roster.open(1, &order{})}
		if !grants.grant(c) {
			t.Fatal("the chunk is not granted")
		}
		r.snap.loads.advance("d.a", c.progress(Progress{}))
		grants.roster.close(c.remote.ticket, written)
		r.must(grants.settle(t.Context()))
		if gaps := r.snap.loads.of("d.a").Gaps; (len(gaps) == 0) != written {
			t.Fatalf("written: %v, gaps: %v", written, gaps)
		}
	}
}
