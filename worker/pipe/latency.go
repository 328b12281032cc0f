package pipe

import "time"

// latency detects a function whose calls take about the same time whatever their size, such as one that calls a bulk
// API or handles keys concurrently. Smaller calls would only slow it down.
type latency struct {
	// records and took describe the last call.
	records int
	took    time.Duration
	// free is a number of records that took no longer than half as many. fixed is the time of that call.
	free  int
	fixed time.Duration
}

const (
	// Calls below latencyFloor are cheap enough at any size.
	latencyFloor = 20 * time.Millisecond
	// Calls above latencyMax do not grow, because they would approach function.batch.timeout.ms.
	latencyMax = 5 * time.Second
)

// observe adds a call.
func (l *latency) observe(records int, took time.Duration) {
	small, large := *l, latency{records: records, took: took}
	if small.records > large.records {
		small, large = large, small
	}
	switch {
	case small.took >= latencyFloor && large.took <= latencyMax && large.records > l.free &&
		large.records >= 2*small.records && large.took < small.took*3/2:
		l.free, l.fixed = large.records, max(small.took, large.took)
	case took > 3*l.fixed:
		l.free /= 2
	}
	l.records, l.took = records, took
}

// least returns the number of records that a call should get if they are there. It is twice the known free number, so
// that the next call shows whether more are free.
func (l *latency) least() int {
	if l.free == 0 && l.records == 1 && 2*l.took <= latencyMax {
		return 2
	}
	return min(2*l.free, callRecords)
}
