package snapshot

import (
	"context"
	"testing"
)

func TestSyncStartsDelayedReload(t *testing.T) {
	r := newEventRig(t)
	r.snap.Repeat("d.b", "has changed")
	finish := r.start(func(ctx context.Context) error {
		_, err := r.snap.syncer.awaitChanges(ctx)
		return err
	})
	r.step()
	r.serve(r.snap.announcements.announceOwed)
	r.serve(r.snap.loop.requested)
	finish()
	r.expect("begun", "1", "ended")
}
