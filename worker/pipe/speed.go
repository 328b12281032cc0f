package pipe

import "time"

const (
	// callRecords is the usual size of a large call. firstRecords is its size while the cost is unknown.
	callRecords, firstRecords = 1000, 50
	// firstRecordsAuto replaces firstRecords under Scale.Auto, so that a slow function scales early.
	firstRecordsAuto = 4
	// callCost is the time of an empty call. Without it, a change would seem costly after a quiet time.
	callCost = time.Millisecond
	// The estimate rests on about memoryChanges changes, or on memoryTime of work.
	memoryChanges, memoryTime = 20_000, 20 * time.Second
	// slowChange is the handler's time from which a change is worth a call of its own.
	slowChange = 2 * time.Millisecond
	// briefWait is the handler's time below which a round trip matters, and a rate is quick to
	// measure.
	briefWait = 250 * time.Millisecond
	// A shared call has the changes that an instance finishes within sharedTime, but at most sharedMax, and
	// at most a sixteenth of its concurrency. At high rates, a call for each change costs more than the handler.
	sharedMax, sharedTime = 16, 2 * time.Millisecond
	// stragglerPause is how long a call of more than stuckTime keeps changes from sharing calls.
	stragglerPause = time.Minute
	// stragglerFactor is how many times the handler's usual time such a call must take. On a busy
	// machine all calls are slow, and a call for each change would add to the load.
	stragglerFactor = 10
	// bestMemory is how long the handler's best time counts.
	bestMemory = 30 * time.Second
)

// speed estimates the cost of a function's changes, and sizes its calls.
type speed struct {
	// changes and busy are sums over recent calls. busy is in nanoseconds of a whole instance.
	changes, busy float64
	latency       latency
	// concurrency and changeTime come from the latest Profile.
	concurrency int
	changeTime  time.Duration
	// bestTime is the lowest recent changeTime, which was seen at bestAt.
	bestTime time.Duration
	bestAt   time.Time
	// stragglerAt is the latest time at which a call had taken more than stuckTime.
	stragglerAt time.Time
}

func (s *speed) noteProfile(now time.Time, p Profile, isSerial bool) {
	s.concurrency = p.Concurrency
	if isSerial {
		s.concurrency = min(p.Concurrency, 1)
	}
	if p.ChangeTime == 0 {
		return
	}
	s.changeTime = p.ChangeTime
	if s.changeTime <= s.bestTime || now.Sub(s.bestAt) > bestMemory {
		s.bestTime, s.bestAt = s.changeTime, now
	}
}

// isCongested reports whether the handler takes much longer than it can. Its calls then queue for the
// service or for a processor, and further calls would only lengthen that queue.
func (s *speed) isCongested() bool { return s.changeTime > s.bestTime*3/2 }

// waits reports whether each message should get a call of its own, beside others.
func (s *speed) waits() bool {
	return s.concurrency > 1 && (s.changeTime == 0 || s.changeTime >= slowChange)
}

// waitsBriefly reports whether the function is known to wait, and finishes several calls a second.
func (s *speed) waitsBriefly() bool { return s.waits() && s.bestTime > 0 && s.bestTime < briefWait }

// sharedCallSize returns how many changes of a waiting function should share a call. A call ends with
// its slowest change, so a function with stragglers gets a call for each change.
func (s *speed) sharedCallSize(now time.Time) int {
	if !s.waitsBriefly() || now.Sub(s.stragglerAt) < stragglerPause {
		return 1
	}
	finished := int(time.Duration(s.concurrency) * sharedTime / s.bestTime)
	return max(1, min(finished, s.concurrency/sharedMax, sharedMax))
}

// noteCallTime takes the time of a call, which may still be open.
func (s *speed) noteCallTime(now time.Time, took time.Duration) {
	if took > stuckTime && took > stragglerFactor*s.changeTime {
		s.stragglerAt = now
	}
}

// isSlow reports whether the function waits or computes for long.
func (s *speed) isSlow() bool { return s.waits() || s.cost() >= slowChange }

// slots returns the number of calls that an instance takes at a time.
func (s *speed) slots() int {
	if s.waits() {
		return s.concurrency
	}
	return 1
}

// observe adds a call. Samples and deletes that bypass the handler say nothing about its speed.
func (s *speed) observe(c *call, out []Outcome, took time.Duration) {
	if countHandled(out) == 0 {
		return
	}
	busy := float64(max(0, took-callCost))
	if c.slots > 0 {
		busy *= float64(min(c.jobs.Changes, c.slots)) / float64(c.slots)
		s.latency = latency{}
	} else {
		s.latency.observe(c.jobs.Changes, took)
	}
	isMuchSlower := took >= stuckTime && c.slots == 0 && busy > 10*float64(s.cost())*float64(c.jobs.Changes)
	if isMuchSlower {
		s.changes, s.busy = 0, 0
	}
	s.changes += float64(c.jobs.Changes)
	s.busy += busy
	if s.changes > memoryChanges || s.busy > float64(memoryTime) {
		s.changes, s.busy = s.changes/2, s.busy/2
	}
}

// cost returns the time of an instance for one change, or 0 if it is unknown.
func (s *speed) cost() time.Duration {
	if s.changes == 0 {
		return 0
	}
	return time.Duration(s.busy / s.changes)
}

// callSize returns the size of a large call: a fair share of the waiting changes that ends within
// Scale.Drain. So a slow function neither holds work that others could do, nor reaches its time limit.
func (s *speed) callSize(waiting, instances int, scale Scale) int {
	share := (waiting + instances - 1) / instances
	switch {
	case s.changes == 0 && scale.Auto:
		return firstRecordsAuto
	case s.changes == 0:
		return firstRecords
	case instances > 1:
		share = min(share, callRecords)
	}
	return min(share, max(int(scale.Drain/max(1, s.cost()))+1, s.latency.least()))
}
