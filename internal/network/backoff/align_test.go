package backoff

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestAlignedChecksShareTheirTicks(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ start, pause, first time.Duration }{
		{0, 200 * ms, 200 * ms},
		{30 * ms, 200 * ms, 200 * ms},
		{199 * ms, 200 * ms, 200 * ms},
		{1300 * ms, 5000 * ms, 6000 * ms},
		{30 * ms, 0, 30 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			<-time.After(c.start)
			for _, want := range []time.Duration{c.first, c.first + c.pause} {
				<-Tick(c.pause)
				if got := time.Since(midnight); got != want {
					t.Errorf("pause of %v from %v: tick at %v, want %v", c.pause, c.start, got, want)
				}
			}
		})
	}
}
