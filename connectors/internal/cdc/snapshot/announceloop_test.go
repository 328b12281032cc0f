package snapshot

import (
	"context"
	"testing"
)

func TestTableThatChangesDuringLookupStaysOwed(t *testing.T) {
	r := newEventRig(t)
	r.snap.owed.owe("d.a", true)
	finish := r.start(func(ctx context.Context) error { return r.snap.announcements.announce(ctx, []name{"d.a"}) })
	r.step() // the lookup notes the stream's state
	r.snap.Altered("d.a")
	finish()
	r.expect()
	r.serve(r.snap.announcements.announceOwed)
	r.expect("described")
}
