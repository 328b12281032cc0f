package pacing

import "time"

const (
	// windowMin is the lead that each sink gets before its rate is known: about a thousand narrow rows.
	windowMin = 128 << 10
	// chunksPerWindow lets the source read chunks while the sink writes others.
	chunksPerWindow = 4
	// queueMax bounds the delay that a load adds on a route with a long latency.
	queueMax = 5 * time.Second
	// probeEvery is the number of lead times after which a long latency is measured again.
	probeEvery = 10
)

// window computes the lead that a sink can write in the allowed time, like TCP's BBR.
//
// The lead is the sink's rate times Limits.Time. That alone would starve a route whose latency
// exceeds Limits.Time, such as a slow function or a distant target: a smaller lead lowers the
// measured rate, which lowers the lead again. So the window also measures the latency, while the
// lead is at its floor, and allows twice that time if it is longer.
type window struct {
	limits Limits
	floor  int64
	// rate is in bytes per second.
	rate    float64
	latency time.Duration
	// delivered counts the bytes that the sink has passed. deliveredAt is the time of the last ones,
	// or the end of an idle time.
	delivered   int64
	deliveredAt time.Time
	probedAt    time.Time
	// isProbing keeps the lead at the floor until the latency is measured.
	isProbing bool
}

// start is the state of a window when a chunk is reserved.
type start struct {
	delivered   int64
	deliveredAt time.Time
	// isProbe means that the chunk waits behind almost no loaded rows.
	isProbe bool
}

func newWindow(limits Limits, floor int64, now time.Time) window {
	if limits.Time == 0 {
		floor = limits.Bytes
	}
	return window{limits: limits, floor: max(floor, windowMin), deliveredAt: now}
}

func (w *window) leadTime() time.Duration {
	return max(w.limits.Time, w.latency+min(w.latency, queueMax))
}

// size returns the allowed lead in bytes.
func (w *window) size() int64 {
	size := w.floor
	if !w.isProbing {
		size = max(size, int64(w.rate*w.leadTime().Seconds()))
	}
	return min(size, w.limits.Bytes)
}

// expire forgets the rate after an idle time, because the next table may be much slower.
func (w *window) expire(now time.Time) {
	if now.Sub(w.deliveredAt) > w.leadTime() {
		w.rate, w.latency, w.isProbing = 0, 0, false
	}
	w.deliveredAt = now
}

// start notes the reservation of a chunk. lead is the lead before it.
func (w *window) start(lead int64) start {
	return start{delivered: w.delivered, deliveredAt: w.deliveredAt, isProbe: w.size() <= w.floor && lead < w.floor}
}

// deliver counts bytes that the sink has passed, and takes a sample from the newest of their chunks.
func (w *window) deliver(now time.Time, bytes int64, newest start) {
	w.delivered += bytes
	w.deliveredAt = now
	took := now.Sub(newest.deliveredAt)
	if newest.deliveredAt.IsZero() || took <= 0 {
		return
	}
	rate := float64(w.delivered-newest.delivered) / took.Seconds()
	switch {
	case newest.isProbe:
		w.latency, w.probedAt = took, now
		if !w.isProbing { // a probe that interrupts a load says nothing about the sink's rate
			w.rate = rate
		}
		w.isProbing = false
	case w.isProbing:
	default:
		w.rate, w.latency = rate, min(w.latency, took)
		// Without another probe, the load's own queue could hide that the latency has fallen.
		w.isProbing = w.leadTime() > w.limits.Time && now.Sub(w.probedAt) > probeEvery*w.leadTime()
	}
}
