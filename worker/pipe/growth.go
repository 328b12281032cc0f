package pipe

import "time"

// rateTime is the time over which growth measures a rate.
const rateTime = 500 * time.Millisecond

// growth adds instances of a waiting function in rounds, as long as they raise the rate. If the
// service, the task or the processor is the limit, further instances only cost processor time and
// connections.
type growth struct {
	// from and to are the numbers of instances before and after the latest round.
	from, to int
	// rate is that of the changes per second before that round.
	rate float64
	// finished counts the changes since measuredFrom, which is zero until the round's instances are
	// up.
	finished     int
	measuredFrom time.Time
	askedAt      time.Time
	// congestedAt is the latest time at which the handler was much slower than it can be.
	congestedAt time.Time
}

// allows reports whether one more instance may start. The pool asks while all instances are full.
func (g *growth) allows(now time.Time, up, starting int, isCongested bool) bool {
	if up < g.from || now.Sub(g.askedAt) > startAgain { // the backlog is a new one
		*g = growth{}
	}
	g.askedAt = now
	if isCongested {
		g.congestedAt = now
	}
	switch {
	case up+starting < g.to:
		return true
	case starting > 0:
		return false
	case g.measuredFrom.IsZero():
		g.measuredFrom, g.finished = now, 0
	}
	elapsed := now.Sub(g.measuredFrom)
	if elapsed < rateTime {
		return false
	}
	rate, added := float64(g.finished)/elapsed.Seconds(), min(up, 2*(up-g.from))
	// The new instances have helped if the rate has grown by half of their share.
	hasHelped := rate*float64(g.from) >= g.rate*float64(up+g.from)/2
	if !hasHelped || now.Sub(g.congestedAt) < rateTime {
		if elapsed < startAgain {
			return false
		}
		added = 1 // the limit may have ended by now
	}
	*g = growth{from: up, to: up + max(1, added), rate: rate, askedAt: now}
	return true
}
