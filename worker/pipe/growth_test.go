package pipe

import (
	"testing"
	"time"
)

// A service has room for the calls of some instances. After 4 s and again after 20 s, the test
// counts them.
func TestInstancesGrowWhileTheyHelp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ room, laterRoom, early, lateMin, lateMax int }{
		{1, 1, 2, 3, 6}, {4, 4, 8, 9, 12}, {1, 64, 2, 64, 200},
	} {
		var g growth
		up, starting, room := 1, 0, c.room
		for tick := range 200 {
			if tick == 40 {
				if up != c.early {
					t.Errorf("%+v: %d instances at first", c, up)
				}
				room = c.laterRoom
			}
			g.finished += 100 * min(up, room)
			up, starting = up+starting, 0
			for g.allows(time.UnixMilli(int64(100*tick)), up, starting, false) {
				starting++
			}
		}
		if up < c.lateMin || up > c.lateMax {
			t.Errorf("%+v: %d instances at the end", c, up)
		}
	}
}

// On a busy machine the rate varies so much that new instances seem to help.
func TestInstancesGrowSlowlyWhileCallsQueue(t *testing.T) {
	t.Parallel()
	var g growth
	var s speed
	up := 1
	for tick := range 100 {
		now := time.UnixMilli(int64(100 * tick))
		s.noteProfile(now, Profile{Concurrency: 500, ChangeTime: time.Duration(up) * 50 * time.Millisecond}, false)
		g.finished += 100 * up
		starting := 0
		for g.allows(now, up, starting, s.isCongested()) {
			starting++
		}
		up += starting
	}
	if up > 4 {
		t.Errorf("%d instances after 10 s", up)
	}
	s.noteCallTime(time.UnixMilli(10_000), 1200*time.Millisecond)
	if size := s.sharedCallSize(time.UnixMilli(10_000)); size != sharedMax {
		t.Errorf("a slow call among slow calls has left %d changes in a call", size)
	}
}
