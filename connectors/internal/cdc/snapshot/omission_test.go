package snapshot

import (
	"testing"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

func TestJumpIsMarkedOnce(t *testing.T) {
	for want, events := range []*Events{newEvents(), newEvents().Doubted()} {
		n, b := New[name, place, name](Options{}, &server{}, Stored{Events: events}, nil), cdc.NewBatch()
		n.announcer.isOn, n.announcer.Options = true, &cdc.Options{MarksOmissions: true}
		n.omissions.markJump(b)
		n.omissions.markJump(b)
		if len(b.Records) != want {
			t.Errorf("got %d marks, want %d", len(b.Records), want)
		}
	}
}
