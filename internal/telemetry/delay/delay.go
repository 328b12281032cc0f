// Package delay measures the age of changes at each stage between a source and a target.
//
// It keeps sums, because the mean ages of two stages differ by the mean time between them.
// Percentiles would not add up in this way.
package delay

import (
	"sync"
	"time"
)

// Stage is a point that each change passes.
type Stage int

// The stages, in the order in which a change passes them.
const (
	// Read means that the source's task has got the change from the log.
	Read Stage = iota
	// Encoded means that the change has passed the steps inside the source, and is a message.
	Encoded
	// Batched means that the change has joined a Kafka transaction.
	Batched
	// Published means that Kafka has committed that transaction.
	Published
	// Fetched means that the sink's task has decoded the change, and is ready to write it.
	Fetched
	// Written means that the sink has flushed the change.
	Written
	// Stages is the number of stages.
	Stages
)

// String returns the stage's label in metrics.
func (s Stage) String() string {
	return [Stages]string{"read", "encoded", "batched", "published", "fetched", "written"}[s]
}

// Changes summarizes the commit times of some changes. The zero value is empty.
type Changes struct {
	count int64
	// sumMS may wrap around in a large transaction. Its difference to count × now is still exact.
	sumMS int64
}

// Add adds a change with its commit time in Unix ms. It ignores a change without a time.
func (c *Changes) Add(committedMS int64) {
	if committedMS > 0 {
		c.Merge(Changes{count: 1, sumMS: committedMS})
	}
}

// Merge adds other changes.
func (c *Changes) Merge(other Changes) {
	c.count += other.count
	c.sumMS += other.sumMS
}

// Total has the number of changes that have passed a stage, and the sum of their ages there.
type Total struct {
	Changes int64
	Seconds float64
}

// Meter has the totals of one task. The zero value is ready, and safe for concurrent use.
type Meter struct {
	mu     sync.Mutex
	totals [Stages]Total
}

// Observe records that changes pass a stage. A source's clock that is ahead gives the age zero,
// because a counter must not decrease.
func (m *Meter) Observe(stage Stage, c Changes, now time.Time) {
	if c.count == 0 {
		return
	}
	wholeMS := c.count*now.UnixMilli() - c.sumMS
	fraction := time.Duration(now.Nanosecond()) % time.Millisecond
	seconds := float64(wholeMS)/1000 + float64(c.count)*fraction.Seconds()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.totals[stage].Changes += c.count
	m.totals[stage].Seconds += max(0, seconds)
}

// Total returns the total of a stage.
func (m *Meter) Total(stage Stage) Total {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.totals[stage]
}
