package snapshot

import (
	"context"
	"testing"
)

func TestCallWaitsForItsPosition(t *testing.T) {
	r := newRig(t, Begin(false))
	var ranAt place
	finish := r.start(func(ctx context.Context) error { return r.snap.stream.after(ctx, 5, func() { ranAt = r.at }) })
	r.at = 4
	r.step()
	r.at = 5
	finish()
	if ranAt != 5 {
		t.Fatalf("the call ran at position %d", ranAt)
	}
}
