package dispatch

import (
	"cmp"
	"slices"
	"time"
)

// Shape says which jobs may share a call.
type Shape[T any] struct {
	// Changes bounds the call's size. Its first job may be larger.
	Changes int
	// Chain allows several jobs of one key. The receiver must handle them in order.
	Chain bool
	// Heads, if set, bounds the jobs that follow no other job of the call. That leaves keys for other calls.
	Heads int
	// Fits, if set, reports whether a job may join the earlier ones. The call ends at the first misfit.
	Fits func(earlier []*Job[T], next *Job[T]) bool
}

// Call is a list of running jobs, in the order of Add.
type Call[T any] struct {
	Jobs    []*Job[T]
	Changes int
}

func (s *Shape[T]) admits(call *Call[T], j *Job[T]) bool {
	switch {
	case len(call.Jobs) == 0:
		return true
	case call.Changes+j.size() > s.Changes, j.Background != call.Jobs[0].Background:
		return false
	}
	return s.Fits == nil || s.Fits(call.Jobs, j)
}

// Next starts a call, which the caller must pass to Finish. It returns nil if no job may start now.
func (d *Dispatcher[T]) Next(now time.Time, shape Shape[T]) *Call[T] {
	if !d.CanStart(now) {
		return nil
	}
	room, _ := d.throttle.room(now)
	shape.Changes = min(shape.Changes, room)
	call, heads := &Call[T]{}, 0
	for j := d.candidate(true); j != nil && shape.admits(call, j); j = d.candidate(heads != shape.Heads) {
		if j.state == Blocked {
			d.chained.remove(j)
		} else {
			heads++
		}
		d.setState(j, Running)
		call.Jobs, call.Changes = append(call.Jobs, j), call.Changes+j.size()
		if shape.Chain {
			d.offerFollowers(j)
		}
	}
	if shape.Chain {
		d.forgetOffers(call)
	}
	slices.SortFunc(call.Jobs, func(a, b *Job[T]) int { return cmp.Compare(a.number, b.number) })
	d.throttle.start(now, call.Changes)
	d.runningPeak = max(d.runningPeak, d.changes[Running])
	return call
}

// candidate returns the best job for the call in the making, or nil.
func (d *Dispatcher[T]) candidate(mayBeHead bool) *Job[T] {
	ready, chained := d.ready.first(), d.chained.first()
	switch {
	case ready == nil, !mayBeHead, d.waitsForRetries(ready):
		return chained
	case chained != nil && runsBefore(chained, ready):
		return chained
	}
	return ready
}

// offerFollowers lets a job's follower join the call if all its blockers are in that call.
func (d *Dispatcher[T]) offerFollowers(j *Job[T]) {
	for _, follower := range j.followers {
		follower.blockersInCall++
		if follower.blockersInCall == follower.blockers && follower.state == Blocked {
			d.chained.add(follower)
		}
	}
}

func (d *Dispatcher[T]) forgetOffers(call *Call[T]) {
	for _, j := range call.Jobs {
		for _, follower := range j.followers {
			follower.blockersInCall = 0
		}
	}
	clear(d.chained.jobs)
	d.chained.jobs = d.chained.jobs[:0]
}

// Finish ends a call. resultOf gets an index in call.Jobs. Afterwards, each job's State says whether
// its result is final. A job behind one that runs again also runs again, whatever its own result.
func (d *Dispatcher[T]) Finish(now time.Time, call *Call[T], resultOf func(index int) Result) {
	accepted, rejected := 0, 0
	for i, j := range call.Jobs {
		switch result := resultOf(i); {
		case j.blockers > 0:
			d.setState(j, Blocked)
		case result.Verdict == Repeat:
			d.setState(j, Ready)
		case result.Verdict == Done:
			accepted += j.size()
			d.end(j, Finished)
		default:
			if j.failures == 0 || d.throttle.isAtServiceLimit(now) { // keys that always fail say nothing about the load
				rejected += j.size()
			}
			d.retry(now, j, result.After)
		}
	}
	if rejected > 0 && d.failing >= overloadSigns {
		d.throttle.shrink(now, rejected)
	}
	if accepted > 0 {
		d.acceptedAt = now
		d.throttle.grow(now, accepted)
	}
	d.throttle.inFlight -= call.Changes
}

func (d *Dispatcher[T]) retry(now time.Time, j *Job[T], after time.Duration) {
	if j.failures == 0 {
		j.failedAt = now
		d.failing += j.size()
	}
	j.failures++
	wait, ok := d.options.Retry.delay(j.failures, now.Sub(j.failedAt), after, d.isServiceBusy(now, j, after))
	if !ok {
		d.end(j, Exhausted)
		return
	}
	j.retryAt = now.Add(wait)
	d.setState(j, Delayed)
}

// isServiceBusy reports whether a job's failure seems to come from a service that still accepts other
// calls. Rejections are quick, so at first those calls are still open.
func (d *Dispatcher[T]) isServiceBusy(now time.Time, j *Job[T], after time.Duration) bool {
	if after > busyWaitMax || after == 0 && !d.throttle.isShrunk(now) {
		return false
	}
	return now.Sub(d.acceptedAt) < calmTime+after || j.failures == 1 && d.changes[Running] > j.size()
}
