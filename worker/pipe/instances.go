package pipe

import (
	"container/list"
	"slices"
	"sync"
	"time"
)

const (
	// stuckTime is how long a full instance may go without an answer before other keys get another one.
	stuckTime = time.Second
	// restTime is the time without a call after which an instance rests.
	restTime = 5 * time.Millisecond
)

// instance is one running function. The pool's mutex guards its fields.
type instance struct {
	function Function
	// digest is that of its version, and never changes.
	digest string
	// concurrency is at least 1. spare is Profile.Spare.
	concurrency, spare int
	// calls has room for all open calls. callers counts the goroutines that read it.
	calls   chan *call
	callers int
	calling sync.WaitGroup
	// openCalls and openChanges describe its present work. hasLargeCall keeps further calls away.
	openCalls, openChanges int
	hasLargeCall           bool
	// open lists the open calls, the oldest first.
	open list.List
	// activeAt is the time of the latest start or end of a call.
	activeAt time.Time
	// A retired instance gets no more calls. ended is closed when it has none left.
	isRetired bool
	ended     chan struct{}
}

func newInstance(f Function) *instance {
	profile := ProfileOf(f)
	concurrency := max(1, profile.Concurrency)
	return &instance{
		function: f, concurrency: concurrency, spare: profile.Spare, calls: make(chan *call, concurrency+profile.Spare),
		activeAt: time.Now(), ended: make(chan struct{}),
	}
}

func (in *instance) isFull() bool { return in.hasLargeCall || in.openChanges >= in.concurrency }

// oldestCallAge returns 0 if no call is open.
func (in *instance) oldestCallAge(now time.Time) time.Duration {
	if oldest := in.open.Front(); oldest != nil {
		c, _ := oldest.Value.(*call)
		return now.Sub(c.startedAt)
	}
	return 0
}

func (in *instance) beginCall(c *call, now time.Time) {
	in.openCalls++
	in.openChanges += c.jobs.Changes
	in.hasLargeCall, in.activeAt = c.slots == 0, now
	c.startedAt, c.inOpen = now, in.open.PushBack(c)
	in.calls <- c
}

func (in *instance) endCall(c *call, now time.Time) {
	in.open.Remove(c.inOpen)
	in.openCalls--
	in.openChanges -= c.jobs.Changes
	in.hasLargeCall, in.activeAt = false, now
	if in.isRetired && in.openCalls == 0 {
		close(in.ended)
	}
}

// instanceSet has the instances that take calls.
type instanceSet struct {
	// up has the oldest first. That one gets calls first, so the newer ones can become idle and end.
	up       []*instance
	starting int
	// startTime is the duration of the latest start.
	startTime time.Duration
	// notBefore delays further starts after a failed one. isFleetFull says that it has lacked a worker.
	notBefore   time.Time
	isFleetFull bool
	growth      growth
}

func (s *instanceSet) count() int { return len(s.up) + s.starting }

// free returns an instance for the next call, or nil. A large call wakes a resting instance only while
// fewer than want are working.
func (s *instanceSet) free(now time.Time, isSmallCall bool, want int) *instance {
	var idle *instance
	working := 0
	for _, in := range s.up {
		switch {
		case isSmallCall && !in.isFull():
			return in
		case in.openCalls > 0:
			working++
		case now.Sub(in.activeAt) < restTime:
			return in
		case idle == nil:
			idle = in
		}
	}
	if working >= want {
		return nil
	}
	return idle
}

// withSpareRoom returns a full instance in which one more call can wait, or nil.
func (s *instanceSet) withSpareRoom(now time.Time) *instance {
	for _, in := range s.up {
		if !in.hasLargeCall && in.openChanges < in.concurrency+in.spare && now.Sub(in.activeAt) < stuckTime {
			return in
		}
	}
	return nil
}

// totals returns sums over the instances that take calls.
func (s *instanceSet) totals() (concurrency, spare, openChanges int) {
	for _, in := range s.up {
		concurrency, spare, openChanges = concurrency+in.concurrency, spare+in.spare, openChanges+in.openChanges
	}
	return concurrency, spare, openChanges
}

func (s *instanceSet) countWorking() (n int) {
	for _, in := range s.up {
		if in.openCalls > 0 {
			n++
		}
	}
	return n
}

func (s *instanceSet) countStuck() (n int) {
	for _, in := range s.up {
		if in.isFull() && time.Since(in.activeAt) >= stuckTime {
			n++
		}
	}
	return n
}

// retire ends an instance after its open calls. It reports false if that has been done before.
func (s *instanceSet) retire(in *instance) bool {
	if in.isRetired {
		return false
	}
	in.isRetired = true
	s.up = slices.DeleteFunc(s.up, func(other *instance) bool { return other == in })
	if in.openCalls == 0 {
		close(in.ended)
	}
	return true
}

// shrink retires the instances beyond the maximum, and the idle ones beyond the minimum. It returns
// the time at which the next one has been idle for long enough, or the zero time.
func (s *instanceSet) shrink(now time.Time, scale Scale) (next time.Time) {
	for i := len(s.up) - 1; i >= 0 && len(s.up) > scale.Min; i-- {
		in := s.up[i]
		switch due := in.activeAt.Add(scale.Idle); {
		case len(s.up) > scale.Max:
			s.retire(in)
		case in.openCalls > 0:
		case !due.After(now):
			s.retire(in)
		case next.IsZero() || due.Before(next):
			next = due
		}
	}
	return next
}
