package snapshot

import "testing"

func TestLaterChangeKeepsForcedDescription(t *testing.T) {
	r := newEventRig(t)
	r.snap.owed.oweUnseen("d.a")
	r.snap.owed.Altered("d.a")
	r.snap.owed.Altered("d.b") // it has no news
	r.serve(r.snap.announcements.announceOwed)
	r.expect("described")
	if r.snap.owed.isUnseen("d.a") || len(r.snap.owed.owedTables()) > 0 {
		t.Fatal("a description is still owed")
	}
}
