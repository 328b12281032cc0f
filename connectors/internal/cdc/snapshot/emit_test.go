package snapshot

import "testing"

func TestChunksWaitForStreamAndPredecessor(t *testing.T) {
	r := newRig(t, Begin(true))
	emitter, p := r.snap.emitter, &pass{}
	first, second := r.openChunk(1), r.openChunk(2)
	first.pass, first.at = p, 5
	second.pass, second.seq = p, 1
	r.snap.inFlight.beginPass("d.a", p)
	emitter.ready = append(emitter.ready, second, first)
	r.must(emitter.Emit(t.Context()))
	r.expect()
	r.at = 5
	r.must(emitter.Emit(t.Context()))
	r.expect("1", "2")
}
