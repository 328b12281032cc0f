package deadletter

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
)

// Retry is errors.retry.*: for how long a task itself tries again what failed but may pass. What still fails then is the runner's, which
// restarts the task.
type Retry struct {
	// For is errors.retry.timeout; 0: not at all, negative: for ever.
	For time.Duration
	// MaxDelay is errors.retry.delay.max.ms.
	MaxDelay time.Duration
	// Note is told why something is tried again, and nil when that is over. Optional.
	Note func(why error)
}

// firstDelay is Kafka Connect's.
const firstDelay = 300 * time.Millisecond

// Do calls f until it succeeds, fails for good, the time is over or ctx ends.
func (r Retry) Do(ctx context.Context, f func() error) error {
	began := time.Now()
	hasNoted := false // a success must not clear the note of a step that retries meanwhile
	note := func(why error) {
		hasNoted = hasNoted || why != nil
		if r.Note != nil && hasNoted {
			r.Note(why)
		}
	}
	defer note(nil)
	for attempt := 0; ; attempt++ {
		err := f()
		if err == nil || !connectors.IsRetriable(err) || ctx.Err() != nil {
			return err
		}
		wait := backoff.Policy{Min: firstDelay, Max: r.MaxDelay}.Delay(attempt)
		if wait >= r.MaxDelay {
			// As Connect does: beyond the cap, at random below it, so that many tasks do not try in step.
			wait = rand.N(r.MaxDelay + 1)
		}
		if r.For >= 0 && time.Since(began)+wait > r.For {
			return err
		}
		note(err)
		if backoff.Sleep(ctx, wait) != nil {
			return err
		}
	}
}
