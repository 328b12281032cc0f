package runner

import "time"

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

// finishCalls lets an attempt finish its open calls and store its progress, if it has asked for
// that. It reports whether the attempt has ended meanwhile.
func (u *Unit) finishCalls(live *Live, done <-chan error) (ended bool) {
	lease := live.finishUnder.Load()
	if lease == nil {
		return false
	}
	u.Gate.setStopping(true)
	limit, check := time.After(u.Policy.Grace), time.Tick(restCheckEvery)
	for !u.Gate.Resting() && lease.Check() == nil {
		select {
		case err := <-done:
			u.Logger.Debug("attempt ended during its stop", "err", err)
			return true
		case <-limit:
			u.Logger.Warn("the task's open calls did not finish within shutdown-timeout-ms; they will be repeated",
				"waited", u.Policy.Grace)
			return false
		case <-check:
		}
	}
	return false
}
