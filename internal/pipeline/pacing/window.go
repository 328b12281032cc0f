package pacing

import "time"

const (
	// windowMin is the lead that each sink gets before its rate is known: about 500 narrow rows.
	windowMin = 64 << 10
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
	rate float64
	// latency is the least time from a chunk's send to its delivery, and readTime that before its send.
	latency, readTime time.Duration
	// delivered counts the bytes that the sink has passed. deliveredAt is the time of the last ones,
	// or the start of a load. busyAt is the same, but also advances when an idle sink gets work.
	delivered           int64
	deliveredAt, busyAt time.Time
	probedAt            time.Time
	// isProbing keeps the lead at the floor until the latency is measured.
	isProbing bool
}

// count is the number of delivered bytes at a time.
type count struct {
	bytes int64
	at    time.Time
}

// start has the counts from which a chunk measures the rate.
type start struct {
	// reserved gives the rate of the whole route. sent leaves out the time for reading, so a distant
	// source need not double its lead for many round trips.
	reserved, sent count
	reservedAt     time.Time
	readTime       time.Duration
	// isProbe means that the chunk waits behind almost no loaded rows.
	isProbe bool
}

func newWindow(limits Limits, floor int64, now time.Time) window {
	if limits.Time == 0 {
		floor = limits.Bytes
	}
	return window{limits: limits, floor: max(floor, windowMin), deliveredAt: now, busyAt: now}
}

// leadTime returns the work that the lead may contain. Chunks that are being read delay no change yet.
func (w *window) leadTime() time.Duration {
	return max(w.limits.Time, w.latency+min(w.latency, queueMax)) + min(w.readTime, queueMax)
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
		w.rate, w.latency, w.readTime, w.isProbing = 0, 0, 0, false
	}
	w.deliveredAt = now
}

// start notes the reservation of a chunk. lead is the lead before it.
func (w *window) start(now time.Time, lead int64) start {
	isProbe := w.size() <= w.floor && lead < w.floor
	return start{reserved: count{w.delivered, w.deliveredAt}, reservedAt: now, isProbe: isProbe}
}

// send completes the start of a chunk that has been read. lead is the part of the lead that was sent
// before it.
func (w *window) send(now time.Time, s start, lead int64) start {
	if lead == 0 {
		w.busyAt = now
	}
	s.sent, s.readTime = count{w.delivered, w.busyAt}, now.Sub(s.reservedAt)
	return s
}

func (w *window) rateSince(now time.Time, from count) float64 {
	return float64(w.delivered-from.bytes) / max(now.Sub(from.at), time.Millisecond).Seconds()
}

// deliver counts bytes that the sink has passed, and takes a sample from the newest of their chunks.
func (w *window) deliver(now time.Time, bytes int64, newest start) {
	w.delivered += bytes
	w.deliveredAt, w.busyAt = now, now
	if newest.reserved.at.IsZero() { // an earlier task has sent these rows
		return
	}
	took, rate := now.Sub(newest.sent.at), max(w.rateSince(now, newest.reserved), w.rateSince(now, newest.sent))
	switch {
	case newest.isProbe:
		w.latency, w.readTime, w.probedAt = took, newest.readTime, now
		w.rate, w.isProbing = max(w.rate, rate), false // a probe is too small to prove a lower rate
	case w.isProbing:
	default:
		w.rate, w.latency, w.readTime = rate, min(w.latency, took), min(w.readTime, newest.readTime)
		// Without another probe, the load's own queue could hide that the latency has fallen.
		w.isProbing = 2*w.latency > w.limits.Time && now.Sub(w.probedAt) > probeEvery*w.leadTime()
	}
}
