package snapshot

import "testing"

func TestSilentReadEmitsNoRows(t *testing.T) {
	r := newEventRig(t)
	r.snap.Ask("d.a", keysOnly)
	r.serve(r.snap.loop.requested)
	r.expect()
	if rows := r.snap.loads.rows.Load(); rows != 5 {
		t.Fatalf("read %d rows, want 5", rows)
	}
}
