package dispatch

import (
	"iter"
	"time"
)

const (
	// overloadSigns is the number of failing changes that shows an overloaded service, and not a bad row.
	overloadSigns = 3
	// failingSpare is how many changes may wait for a retry, beyond one round of calls.
	failingSpare = 16
	// busyWaitMax is the longest wait that a busy service may name. A longer one counts as an outage.
	busyWaitMax = 10 * time.Second
)

// Options are the fixed settings of a Dispatcher.
type Options struct {
	Retry RetryPolicy
}

// Dispatcher orders the jobs of one task for one receiver. It is not safe for concurrent use.
type Dispatcher[T any] struct {
	options  Options
	throttle throttle
	queues   queues[T]
	// chained has the blocked jobs that may join the call in the making.
	ready, delayed, chained jobHeap[T]
	freed                   []*Job[T] // memory that release reuses

	added uint64
	// changes counts the changes in each state that is not final.
	changes [Finished]int
	// failing counts the unfinished changes that have failed before.
	failing     int
	runningPeak int
	acceptedAt  time.Time
}

// New returns an empty dispatcher without caps.
func New[T any](options Options) *Dispatcher[T] {
	d := &Dispatcher[T]{options: options}
	d.queues.tails, d.queues.tableFences = map[Key]*Job[T]{}, map[Key]*Job[T]{}
	d.ready.before, d.chained.before, d.delayed.before = runsBefore, runsBefore, retriesBefore
	return d
}

// SetCaps applies the user's limits to later calls.
func (d *Dispatcher[T]) SetCaps(caps Caps) {
	if caps.PerSecond != d.throttle.caps.PerSecond {
		d.throttle.paidUntil = time.Time{}
	}
	d.throttle.caps = caps
}

// Add queues a new job. The dispatcher keeps order.Keys.
func (d *Dispatcher[T]) Add(j *Job[T], order Order) {
	d.added++
	j.number = d.added
	d.changes[Blocked] += j.size()
	d.queues.append(j)
	d.queues.link(j, order)
	if j.blockers == 0 {
		d.setState(j, Ready)
	}
}

// Relax gives all unfinished jobs a new order, which must not be stricter than their old one. So a
// caller can add fences, and compute keys only when concurrency turns out to be useful.
func (d *Dispatcher[T]) Relax(orderOf func(*Job[T]) Order) {
	clear(d.queues.tails)
	clear(d.queues.tableFences)
	d.queues.fence = nil
	var free []*Job[T]
	for j := d.queues.oldest; j != nil; j = j.newer {
		var order Order
		if j.state != Withdrawn {
			order = orderOf(j)
		}
		d.queues.link(j, order)
		if j.blockers == 0 {
			free = append(free, j)
		}
	}
	d.release(free)
}

// Withdraw takes back a job, unless it is running or final. It reports whether it has done so. The
// later jobs of its keys still run.
func (d *Dispatcher[T]) Withdraw(j *Job[T]) bool {
	if j.state == Running || j.state.IsFinal() {
		return false
	}
	d.end(j, Withdrawn)
	return true
}

// RetryNow ends all delays, for example because the receiver has been replaced.
func (d *Dispatcher[T]) RetryNow() {
	for j := d.delayed.first(); j != nil; j = d.delayed.first() {
		d.setState(j, Ready)
	}
}

// Unfinished returns the jobs that are not final, the oldest first. The loop must not change the
// dispatcher.
func (d *Dispatcher[T]) Unfinished() iter.Seq[*Job[T]] {
	return func(yield func(*Job[T]) bool) {
		for j := d.queues.oldest; j != nil; j = j.newer {
			if j.state != Withdrawn && !yield(j) {
				return
			}
		}
	}
}

// Counts has the numbers of unfinished changes.
type Counts struct {
	Blocked, Ready, Running, Delayed int
	// Failing counts the unfinished changes that have failed before.
	Failing int
}

// Total returns the number of unfinished changes.
func (c Counts) Total() int { return c.Blocked + c.Ready + c.Running + c.Delayed }

// Counts returns the present numbers.
func (d *Dispatcher[T]) Counts() Counts {
	return Counts{d.changes[Blocked], d.changes[Ready], d.changes[Running], d.changes[Delayed], d.failing}
}

// CanStart reports whether Next would return a call.
func (d *Dispatcher[T]) CanStart(now time.Time) bool {
	return d.Limit(now) == LimitNone && d.ready.first() != nil
}

// Limit returns why no waiting job can start. It is LimitNone if one can, or if none waits.
func (d *Dispatcher[T]) Limit(now time.Time) Limit {
	for j := d.delayed.first(); j != nil && !j.retryAt.After(now); j = d.delayed.first() {
		d.setState(j, Ready)
	}
	next := d.ready.first()
	switch {
	case next == nil && d.changes[Delayed] > 0:
		return LimitService
	case next == nil && d.changes[Blocked] > 0:
		return LimitOrder
	case next == nil:
		return LimitNone
	case d.waitsForRetries(next):
		return LimitService
	}
	if room, limit := d.throttle.room(now); room == 0 {
		return limit
	}
	return LimitNone
}

// waitsForRetries keeps a service that is down from getting a call for each change of the window.
func (d *Dispatcher[T]) waitsForRetries(j *Job[T]) bool {
	return j.failures == 0 && d.failing >= d.runningPeak+failingSpare
}

// WakeAt returns the next time after now at which a job may become able to start without an Add or
// a Finish. It is the zero time if there is none.
func (d *Dispatcher[T]) WakeAt(now time.Time) (at time.Time) {
	consider := func(t time.Time) {
		if t.After(now) && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	if d.Limit(now) != LimitNone && d.ready.first() != nil {
		consider(d.throttle.paidUntil)
		consider(d.throttle.rejectedAt.Add(forgetTime))
	}
	if j := d.delayed.first(); j != nil {
		consider(j.retryAt)
	}
	return at
}

// setState keeps the heaps and the counts in step with a job's state.
func (d *Dispatcher[T]) setState(j *Job[T], state State) {
	if from := d.heapOf(j.state); from != nil {
		from.remove(j)
	}
	if to := d.heapOf(state); to != nil {
		to.add(j)
	}
	d.changes[j.state] -= j.size()
	if !state.IsFinal() {
		d.changes[state] += j.size()
	}
	j.state = state
}

func (d *Dispatcher[T]) heapOf(state State) *jobHeap[T] {
	switch state {
	case Ready:
		return &d.ready
	case Delayed:
		return &d.delayed
	default:
		return nil
	}
}

// end gives a job a final state. A blocked one stays in its queues, whose order it passes on.
func (d *Dispatcher[T]) end(j *Job[T], state State) {
	d.setState(j, state)
	if j.failures > 0 {
		d.failing -= j.size()
	}
	if j.blockers == 0 {
		d.release(append(d.freed, j))
	}
}

// release advances jobs that have no blockers: a blocked one becomes ready, and a final one leaves.
func (d *Dispatcher[T]) release(jobs []*Job[T]) {
	for i := 0; i < len(jobs); i++ {
		if j := jobs[i]; j.state.IsFinal() {
			jobs = d.queues.remove(j, jobs)
		} else if j.state == Blocked {
			d.setState(j, Ready)
		}
	}
	clear(jobs)
	d.freed = jobs[:0]
}
