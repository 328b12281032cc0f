package transform

import (
	"sync"
	"time"

	"github.com/millrace/millrace/worker/pipe"
)

// Profile describes the instance; see pipe.ProfileOf.
func (f *Function) Profile() pipe.Profile {
	s := f.sessions.latest()
	p := pipe.Profile{Concurrency: s.concurrency, Spare: s.spareCalls(), ChangeTime: f.changeTime.get()}
	if s.proc != nil {
		p.Worker = s.proc.Worker()
	}
	return p
}

// spareCalls returns how many calls may wait inside the function, which bounds its handlers itself.
// Only deadlines bound that wait.
func (s *session) spareCalls() int {
	if s.changeTimeout == 0 {
		return 0
	}
	return s.concurrency / 2
}

// recentChanges is about the number of changes that a recentMean remembers.
const recentChanges = 256

// recentMean is the moving average of a handler's time. It is safe for concurrent use.
type recentMean struct {
	mu     sync.Mutex // guards the fields
	mean   time.Duration
	weight int
}

// add notes the total time of n changes.
func (r *recentMean) add(total time.Duration, n int) {
	if total <= 0 || n <= 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mean = max(1, (r.mean*time.Duration(r.weight)+total)/time.Duration(r.weight+n))
	r.weight = min(r.weight+n, recentChanges)
}

// get returns 0 before the first change.
func (r *recentMean) get() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mean
}
