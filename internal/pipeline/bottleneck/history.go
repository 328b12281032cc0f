package bottleneck

import (
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
)

const (
	// sampleEvery is the least distance between two stored samples.
	sampleEvery = 500 * time.Millisecond
	// workSpan is the time over which waits count, and trendSpan that of a backlog's trend.
	workSpan, trendSpan = 5 * time.Second, 20 * time.Second
	// shortestTrend is the shortest time that shows a trend.
	shortestTrend = 4 * time.Second
)

// Waits are the times that a task has spent on each stage.
type Waits struct{ Source, Step, Kafka, Target, RateLimit time.Duration }

// Sample is the state of a task at a moment. Waits and RecordsIn count from the start of its attempt.
type Sample struct {
	At        time.Time
	Waits     Waits
	RecordsIn uint64
	LagMS     int64
	Backlog   int64
	Unit      api.BacklogUnit
}

// History has the recent samples of one attempt of a task. The zero value is empty.
type History struct{ samples []Sample }

// Add notes the present state, and returns the recent work. That is nil for an idle task, whose report
// then stays the same.
func (h *History) Add(now Sample) *api.RecentWork {
	if n := len(h.samples); n == 0 || now.At.Sub(h.samples[n-1].At) >= sampleEvery {
		h.samples = append(h.samples, now)
	}
	h.samples = slices.Delete(h.samples, 0, h.before(now.At.Add(-trendSpan)))
	from := h.samples[h.before(now.At.Add(-workSpan))]
	if now.RecordsIn == from.RecordsIn && now.Backlog == 0 {
		return nil
	}
	since := func(now, before time.Duration) int64 { return (now - before).Milliseconds() }
	start := h.trendStart(now)
	return &api.RecentWork{
		SpanMS:   now.At.Sub(from.At).Milliseconds(),
		SourceMS: since(now.Waits.Source, from.Waits.Source), StepMS: since(now.Waits.Step, from.Waits.Step),
		KafkaMS: since(now.Waits.Kafka, from.Waits.Kafka), TargetMS: since(now.Waits.Target, from.Waits.Target),
		RateLimitMS: since(now.Waits.RateLimit, from.Waits.RateLimit), RecordsIn: now.RecordsIn - from.RecordsIn,
		LagMS: now.LagMS, Backlog: now.Backlog, BacklogUnit: now.Unit,
		TrendMS: now.At.Sub(start.At).Milliseconds(), BacklogChange: now.Backlog - start.Backlog,
		RecordsPerSecond: meanRate(h.samples[0], now),
	}
}

// meanRate returns the records a second between two samples, or 0 if they are too close.
func meanRate(from, to Sample) float64 {
	span := to.At.Sub(from.At)
	if span < shortestTrend {
		return 0
	}
	return float64(to.RecordsIn-from.RecordsIn) / span.Seconds()
}

// before returns the index of the last sample that is not after a time, or 0.
func (h *History) before(t time.Time) (index int) {
	for index+1 < len(h.samples) && !h.samples[index+1].At.After(t) {
		index++
	}
	return index
}

// trendStart returns the sample with which to compare the present backlog: the oldest one of that
// backlog. After a burst it is the peak, because the growth before it has ended.
func (h *History) trendStart(now Sample) Sample {
	oldest, peak := now, now
	for _, s := range slices.Backward(h.samples) {
		if s.Unit != now.Unit || s.Backlog == 0 {
			break
		}
		if oldest = s; s.Backlog >= peak.Backlog {
			peak = s
		}
	}
	if now.At.Sub(peak.At) >= shortestTrend/2 {
		return peak
	}
	return oldest
}
