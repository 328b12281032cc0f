package snapshot

import (
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

func TestJumpIsMarkedOnce(t *testing.T) {
	type anyName = time.Month
	for want, events := range []*Events{newEvents(), newEvents().Doubted()} {
		n, b := &Snapshot[anyName, time.Time, int]{announcer: &announcer[anyName, time.Time]{}}, cdc.NewBatch()
		n.at.Events, n.announcer.Options = events, &cdc.Options{MarksOmissions: true}
		n.markJump(b)
		n.markJump(b)
		if len(b.Records) != want {
			t.Errorf("got %d marks, want %d", len(b.Records), want)
		}
	}
}
