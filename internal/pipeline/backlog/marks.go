package backlog

import (
	"slices"
	"time"
)

// MarksPerRetention is how often a topic gets a mark within its retention.
const MarksPerRetention = 10

// Mark has an offset before which all records of a topic were delivered at a time.
type Mark struct {
	At        time.Time `json:"at"`
	Delivered int64     `json:"delivered"`
}

// Marks has the marks of one topic, the oldest first.
type Marks []Mark

// IsDue reports whether it is time for the next mark.
func (m Marks) IsDue(now time.Time, retention time.Duration) bool {
	return len(m) == 0 || now.Sub(m[len(m)-1].At) >= retention/MarksPerRetention
}

// Add returns the marks with a new one, and the offset before which all records have been delivered
// for the retention. That offset is 0 if there are no such records.
func (m Marks) Add(latest Mark, retention time.Duration) (_ Marks, before int64) {
	m = append(m, latest)
	young := slices.IndexFunc(m, func(x Mark) bool { return latest.At.Sub(x.At) < retention })
	if young <= 0 {
		return m, 0
	}
	m, before = m[young-1:], latest.Delivered
	for _, x := range m { // a reader may have gone back, or the topic may be a new one
		before = min(before, x.Delivered)
	}
	return m, Removable(before)
}

// Removable returns the offset up to which delivered records can be deleted. One record stays:
// after a crash, the embedded broker finds a partition's end in its last file.
func Removable(delivered int64) int64 { return max(0, delivered-1) }
