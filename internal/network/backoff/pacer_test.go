package backoff

import (
	"testing"
	"time"
)

func TestPacerPausesAfterTwoSlowChecks(t *testing.T) {
	var p Pacer
	for i, c := range []struct {
		took   time.Duration
		paused bool
	}{{time.Hour, false}, {time.Hour, true}, {0, false}, {time.Hour, false}} {
		if p.Record(time.Now().Add(-c.took)); p.Paused() != c.paused {
			t.Errorf("after check %d: paused is %t", i, p.Paused())
		}
	}
}
