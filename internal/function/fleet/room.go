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

// Claim is a request for a slot.
type Claim struct {
	Task, Version string
	// First marks a task's first instance. It needs no room, and is never displaced.
	First bool
}

// Slot is the part of a Room that one instance occupies.
type Slot struct {
	Claim
	displaced bool
	// weight is in cores.
	weight       float64
	bytes        int64
	measured     bool
	elapsed, cpu time.Duration
}

// Admit returns a slot, or nil if there is no room.
//
// In a full room, a task displaces an instance of a task that has at least two more. Otherwise the
// first backlog would keep the whole fleet. The caller must end the displaced instance.
func (r *Room) Admit(c Claim) (slot, displaced *Slot) {
	slot = r.estimate(c)
	if !c.First && !r.fits(slot) {
		displaced = r.findSurplus(c.Task)
		if displaced == nil || !r.canReplace(displaced, slot) {
			return nil, nil
		}
		displaced.displaced = true
	}
	r.slots = append(r.slots, slot)
	return slot, displaced
}

func (r *Room) fits(next *Slot) bool {
	if r.Max > 0 {
		return len(r.slots) < r.Max
	}
	weight, bytes := next.weight, next.bytes
	for _, s := range r.slots {
		weight, bytes = weight+s.weight, bytes+s.bytes
	}
	return r.holds(weight, bytes)
}

func (r *Room) holds(weight float64, bytes int64) bool {
	return weight <= float64(r.Cores) && (r.Bytes == 0 || bytes <= r.Bytes)
}

// findSurplus returns a slot of the task with the most instances, if it has two more than task.
func (r *Room) findSurplus(task string) (surplus *Slot) {
	counts := map[string]int{}
	for _, s := range r.slots {
		if !s.displaced {
			counts[s.Task]++
		}
	}
	most := counts[task] + 2
	for _, s := range r.slots {
		if !s.First && !s.displaced && counts[s.Task] >= most {
			surplus, most = s, counts[s.Task]
		}
	}
	return surplus
}

// canReplace keeps a heavy function from replacing many light instances.
func (r *Room) canReplace(old, next *Slot) bool {
	ownWeight, bytes := next.weight, next.bytes-old.bytes
	for _, s := range r.slots {
		bytes += s.bytes
		if s.Task == next.Task {
			ownWeight += s.weight
		}
	}
	return r.Max > 0 || r.holds(ownWeight, bytes)
}

// estimate expects a new instance to be like the heaviest one of its version, or to need a core.
func (r *Room) estimate(c Claim) *Slot {
	next := &Slot{Claim: c}
	for _, s := range r.slots {
		if s.Version == c.Version && s.measured {
			next.weight, next.bytes = max(next.weight, s.weight, weightNew), max(next.bytes, s.bytes)
		}
	}
	if next.weight == 0 {
		next.weight = 1
	}
	return next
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
