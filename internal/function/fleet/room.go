package fleet

import (
	"slices"
	"time"
)

const (
	// weightMin is the part of a core that an instance occupies if it only waits.
	weightMin = 1.0 / 8
	// weightNew is the least that an instance occupies before its first measurement, because the
	// others of its version may have been idle.
	weightNew = 1.0 / 4
	// contention multiplies the measured processor time: on a busy worker, an instance gets less
	// than it could use.
	contention = 2
	// measureFor is the shortest measurement.
	measureFor = 900 * time.Millisecond
)

// Sample is the usage of an instance during Elapsed.
type Sample struct {
	Elapsed time.Duration
	// Bytes is the resident memory.
	Bytes int64
	// Still is the time for which the instance was paused to keep its processor limit.
	CPU, Still time.Duration
}

// Room decides how many instances fit on one worker. It is not safe for concurrent use.
type Room struct {
	Cores int
	// Bytes limits the memory of all instances. Zero is no limit.
	Bytes int64
	// Max, unless it is zero, is a fixed number of instances that replaces both limits.
	Max int

	slots []*Slot
}

// Slot is the part of a Room that one instance occupies.
type Slot struct {
	version string
	// weight is in cores.
	weight       float64
	bytes        int64
	measured     bool
	elapsed, cpu time.Duration
}

// Fits reports whether there is room for another instance of a version.
func (r *Room) Fits(version string) bool {
	if r.Max > 0 {
		return len(r.slots) < r.Max
	}
	sum := r.estimate(version)
	for _, s := range r.slots {
		sum.weight += s.weight
		sum.bytes += s.bytes
	}
	return sum.weight <= float64(r.Cores) && (r.Bytes == 0 || sum.bytes <= r.Bytes)
}

// estimate expects a new instance to be like the heaviest one of its version, or to need a core.
func (r *Room) estimate(version string) *Slot {
	next := &Slot{version: version}
	for _, s := range r.slots {
		if s.version == version && s.measured {
			next.weight, next.bytes = max(next.weight, s.weight, weightNew), max(next.bytes, s.bytes)
		}
	}
	if next.weight == 0 {
		next.weight = 1
	}
	return next
}

// Add counts an instance, whether it fits or not.
func (r *Room) Add(version string) *Slot {
	s := r.estimate(version)
	r.slots = append(r.slots, s)
	return s
}

// Remove frees a slot.
func (r *Room) Remove(s *Slot) {
	r.slots = slices.DeleteFunc(r.slots, func(other *Slot) bool { return other == s })
}

// Observe adjusts the slot to its instance's usage.
func (s *Slot) Observe(used Sample) {
	s.bytes = max(s.bytes, used.Bytes)
	s.elapsed += used.Elapsed
	s.cpu += used.CPU
	if s.elapsed >= measureFor {
		s.weight = min(max(contention*s.cpu.Seconds()/s.elapsed.Seconds(), weightMin), 1)
		s.measured, s.elapsed, s.cpu = true, 0, 0
	}
}
