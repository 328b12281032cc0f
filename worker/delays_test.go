package worker

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWantedLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, ms := range []struct{ usual, delay, want int64 }{
			{0, 500, 0},
			{1500, 200, 0},
			{1500, 250, 3000},
			{1500, 2000, 6000},
			{1500, 30000, 0},
			{500, 1000, 2000},
			{5000, 1000, 6000},
			{20000, 5000, 0},
		} {
			var m delayMeter
			m.setUsual(time.Duration(ms.usual) * time.Millisecond)
			m.observe(time.Duration(ms.delay) * time.Millisecond)
			m.observe(time.Millisecond)
			if got := m.wanted().Milliseconds(); got != ms.want {
				t.Errorf("%+v: got %d", ms, got)
			}
			time.Sleep(delayMemory)
			if got := m.wanted(); got != 0 {
				t.Errorf("%+v: still %v on a calm machine", ms, got)
			}
		}
	})
}
