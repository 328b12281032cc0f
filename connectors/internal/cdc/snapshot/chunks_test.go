package snapshot

import "testing"

func TestChunkLosesRowsThatAreDeletedInItsWindow(t *testing.T) {
	r := newRig(t, Begin(false))
	touch(r.snap, "d.a", 1, 1)
	c := r.openChunk(1, 2, 3)
	touch(r.snap, "d.a", 2, 1)
	r.snap.inFlight.closeWindow(c)
	touch(r.snap, "d.a", 3, 1)
	c.catchUp()
	r.batch = c.batch
	r.expect("1", "3")
}
