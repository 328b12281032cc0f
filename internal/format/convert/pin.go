package convert

import "time"

// Pin makes the next messages depend only on their events: they get ms as their time of processing, and Canal's id
// starts again. Shadows and replays compare the output of functions, so it must not contain the clock.
func (e *Encoder) Pin(ms int64) {
	e.id, e.pinned = 0, clock(ms)
	if e.unfold != nil {
		e.unfold.pinned = e.pinned
	}
}

// clock is a fixed time in milliseconds, or the real time if it is 0.
type clock int64

func (c clock) now() time.Time {
	if c == 0 {
		return time.Now()
	}
	return time.UnixMilli(int64(c))
}
