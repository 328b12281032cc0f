package delay

import (
	"math"
	"testing"
	"time"
)

func TestObserve(t *testing.T) {
	const nowMS = 1_800_000_000_000
	for name, c := range map[string]struct {
		committed []int64
		doublings int
		want      Total
	}{
		"fractions of a millisecond": {committed: []int64{nowMS - 3, nowMS - 1}, want: Total{2, 0.005}},
		"no time":                    {committed: []int64{0}},
		"clock ahead":                {committed: []int64{nowMS + 10}, want: Total{1, 0}},
		"sum wraps around":           {[]int64{nowMS - 2}, 24, Total{1 << 24, 0.0025 * (1 << 24)}},
	} {
		var changes Changes
		for _, ms := range c.committed {
			changes.Add(ms)
		}
		for range c.doublings {
			changes.Merge(changes)
		}
		var m Meter
		m.Observe(Written, changes, time.UnixMilli(nowMS).Add(500*time.Microsecond))
		if got := m.Total(Written); got.Changes != c.want.Changes || math.Abs(got.Seconds-c.want.Seconds) > 1e-9 {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
