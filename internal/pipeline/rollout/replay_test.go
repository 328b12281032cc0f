package rollout

import (
	"testing"

	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestReplayBeginsAtItsTimeUnlessTheSenderLags(t *testing.T) {
	sender := stored.Member{Config: map[string]string{"topics": "a"}}
	r := &stored.Replay{Start: stored.Offsets{"a": 20}}
	r.From = stored.Offsets{"a": 10, "other": 1}
	for committed, want := range map[int64]int64{10: 10, 15: 15, 30: 20} {
		if got := startFor(r, sender, stored.Offsets{"a": committed}); len(got) != 1 || got["a"] != want {
			t.Errorf("a sender at %d continues at %v, want %d", committed, got, want)
		}
	}
}
