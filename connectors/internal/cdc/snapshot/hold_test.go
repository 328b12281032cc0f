package snapshot

import (
	"context"
	"testing"
)

func TestHoldBeginsAtItsPosition(t *testing.T) {
	r := newRig(t, Begin(false))
	holder, reached := r.snap.holder, make(chan struct{})
	holder.resumeUntil(5, reached)
	r.must(holder.HoldFor(t.Context(), 4))
	if holder.holdsAt(4) || !holder.holdsAfter(4) || !holder.holdsAt(5) {
		t.Fatal("the hold is not at position 5")
	}
	var hasStood bool
	finish := r.start(func(ctx context.Context) error {
		<-reached
		return r.snap.Do(ctx, func() { hasStood = true; holder.resume() })
	})
	r.must(holder.HoldFor(t.Context(), 5))
	if !hasStood {
		t.Fatal("the stream has not waited for the reader")
	}
	finish()
}
