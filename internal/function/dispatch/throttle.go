package dispatch

import (
	"math"
	"time"
)

// Caps are the user's limits. Zero is no limit.
type Caps struct {
	InFlight  int
	PerSecond float64
}

const (
	// burstTime is the longest pause that later calls may make up for under Caps.PerSecond.
	burstTime = 50 * time.Millisecond
	// probeGrowth is the increase of the service's limit for a success. A rejection subtracts 1. So the
	// limit settles where 5 % of the calls are rejected, and rarer failures do not slow a function.
	probeGrowth = 0.05
	// After calmTime without a rejection, the limit doubles with each round of calls. After
	// forgetTime, it ends.
	calmTime, forgetTime = 2 * time.Second, 10 * time.Second
)

// throttle decides how many calls may start.
type throttle struct {
	caps     Caps
	inFlight int
	// paidUntil is the time up to which the started calls have used Caps.PerSecond.
	paidUntil time.Time
	// serviceLimit is the number of calls in flight that the service seems to accept, or 0 for any.
	serviceLimit float64
	rejectedAt   time.Time
}

func (t *throttle) isShrunk(now time.Time) bool {
	return t.serviceLimit > 0 && now.Sub(t.rejectedAt) < forgetTime
}

func (t *throttle) isAtServiceLimit(now time.Time) bool {
	return t.isShrunk(now) && t.inFlight >= int(t.serviceLimit)
}

// room returns how many calls may start now, and the limit that decides it.
func (t *throttle) room(now time.Time) (room int, limit Limit) {
	room = math.MaxInt32
	lower := func(to int, reason Limit) {
		if to < room {
			room, limit = max(0, to), reason
		}
	}
	if t.caps.InFlight > 0 {
		lower(t.caps.InFlight-t.inFlight, LimitCalls)
	}
	if t.isShrunk(now) {
		lower(int(t.serviceLimit)-t.inFlight, LimitService)
	}
	if t.caps.PerSecond > 0 {
		unused := min(now.Sub(t.paidUntil), burstTime)
		lower(int(math.Floor(unused.Seconds()*t.caps.PerSecond))+1, LimitRate)
	}
	return room, limit
}

func (t *throttle) start(now time.Time, calls int) {
	t.inFlight += calls
	if t.caps.PerSecond > 0 {
		unused := min(now.Sub(t.paidUntil), burstTime)
		t.paidUntil = now.Add(time.Duration(float64(calls)/t.caps.PerSecond*float64(time.Second)) - unused)
	}
}

// shrink notes that the service has rejected calls, which still count as in flight.
func (t *throttle) shrink(now time.Time, calls int) {
	if !t.isShrunk(now) {
		t.serviceLimit = math.MaxInt32
	}
	t.serviceLimit = max(1, min(t.serviceLimit, float64(t.inFlight))-float64(calls))
	t.rejectedAt = now
}

// grow notes that the service has accepted calls.
func (t *throttle) grow(now time.Time, calls int) {
	switch {
	case !t.isShrunk(now):
		t.serviceLimit = 0
	case now.Sub(t.rejectedAt) < calmTime:
		t.serviceLimit += probeGrowth * float64(calls)
	default:
		t.serviceLimit += float64(calls)
	}
}
