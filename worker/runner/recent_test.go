package runner

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/pipeline/bottleneck"
)

func TestEachMomentCountsForOneStage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLive(func() {})
		spend := func(seconds time.Duration, waits ...Wait) {
			for _, w := range waits {
				defer l.Enter(w)()
			}
			time.Sleep(seconds * time.Second)
		}
		spend(1, WaitSource, WaitBroker) // a commit runs beside the poll
		spend(2, WaitPut, WaitFunction)
		spend(4, WaitBroker)
		spend(8, WaitFunction, WaitFlush, WaitInput)
		spend(16, WaitBroker, WaitLimit)
		spend(32)
		const s = time.Second
		want := bottleneck.Waits{Source: s, Step: 2 * s, Kafka: 4 * s, Target: 8 * s, RateLimit: 16 * s}
		if got, _ := l.waits(time.Now()); got != want {
			t.Errorf("waits: %+v, want %+v", got, want)
		}
	})
}
