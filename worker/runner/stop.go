package runner

import (
	"context"
	"time"
)

// restCheckEvery is how often a planned stop looks at the gate and the lease.
const restCheckEvery = 2 * time.Millisecond

// FinishCallsOnStop declares that the attempt makes calls that should not repeat. A planned stop
// then shuts the gate first. It cancels the attempt when the gate rests, when the lease ends, or
// after Policy.Grace.
func (d Deps) FinishCallsOnStop() {
	if d.Live != nil {
		d.Live.finishUnder.Store(d.Lease)
	}
}

// EndCallsOnStop is for an attempt that can save the results of its calls without resting. A
// planned stop passes endBy the time at which it will cancel the attempt, which should then have no
// open call.
func (d Deps) EndCallsOnStop(endBy func(time.Time)) {
	if d.Live != nil {
		d.Live.endCalls.Store(&endBy)
	}
}

// blockedGrace is how long a planned stop lets the open calls of a blocked attempt finish.
const blockedGrace = 2 * time.Second

// BlockUntilStop waits for the end of ctx, and returns its error. The attempt will never rest, so a
// planned stop waits only blockedGrace for it.
func (d Deps) BlockUntilStop(ctx context.Context) error {
	if d.Live != nil {
		d.Live.isBlocked.Store(true)
	}
	<-ctx.Done()
	return ctx.Err()
}

// finishCalls lets an attempt finish its open calls and store its progress, if it has asked for
// that. It reports whether the attempt has ended meanwhile.
func (u *Unit) finishCalls(live *Live, done <-chan error) (ended bool) {
	lease := live.finishUnder.Load()
	if lease == nil {
		return false
	}
	u.Gate.setStopping(true)
	limit, check := time.After(u.Policy.Grace), time.Tick(restCheckEvery)
	endCalls := func(by time.Time) {
		if end := live.endCalls.Load(); end != nil {
			(*end)(by)
		}
	}
	endCalls(time.Now().Add(u.Policy.Grace))
	var giveUpAt time.Time
	for lease.Check() == nil {
		if giveUpAt.IsZero() && live.isBlocked.Load() {
			giveUpAt = time.Now().Add(min(blockedGrace, u.Policy.Grace))
			endCalls(giveUpAt)
		}
		if !giveUpAt.IsZero() && time.Now().After(giveUpAt) {
			break
		}
		if u.Gate.Resting() {
			endCalls(time.Now()) // inside a source's transaction, a further batch can join at any time
			if u.Gate.Resting() {
				break
			}
		}
		select {
		case err := <-done:
			u.Logger.Debug("attempt ended during its stop", "err", err)
			return true
		case <-limit:
			u.Logger.Warn("the task did not finish its work within shutdown-timeout-ms; calls that are still open will be "+
				"repeated", "waited", u.Policy.Grace)
			return false
		case <-check:
		}
	}
	return false
}
