package idle

import (
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestTurns(t *testing.T) {
	for name, c := range map[string]struct {
		probes, servers int
		each, want      time.Duration
	}{
		"one server":       {10, 1, time.Millisecond, 10 * time.Millisecond},
		"two servers":      {10, 2, time.Millisecond, 5 * time.Millisecond},
		"slow probes":      {3, 1, time.Minute, time.Minute + 2*turnMax},
		"many slow probes": {100, 1, time.Minute, time.Minute + turnWaitMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			var turns Turns
			var running sync.WaitGroup
			began := time.Now()
			for i := range c.probes {
				running.Go(func() {
					defer turns.Await(t.Context(), strconv.Itoa(i%c.servers))()
					time.Sleep(c.each)
				})
			}
			running.Wait()
			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the probes took %v, want %v", name, took, c.want)
			}
		})
	}
}
