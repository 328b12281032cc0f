package dispatch

import "container/heap"

// jobHeap is a priority queue. A job is in at most one of them.
type jobHeap[T any] struct {
	jobs   []*Job[T]
	before func(a, b *Job[T]) bool
}

func (h *jobHeap[T]) add(j *Job[T])    { heap.Push(h, j) }
func (h *jobHeap[T]) remove(j *Job[T]) { heap.Remove(h, j.heapIndex) }

// first returns nil if the heap is empty.
func (h *jobHeap[T]) first() *Job[T] {
	if len(h.jobs) == 0 {
		return nil
	}
	return h.jobs[0]
}

// Len implements heap.Interface.
func (h *jobHeap[T]) Len() int { return len(h.jobs) }

// Less implements heap.Interface.
func (h *jobHeap[T]) Less(a, b int) bool { return h.before(h.jobs[a], h.jobs[b]) }

// Swap implements heap.Interface.
func (h *jobHeap[T]) Swap(a, b int) {
	h.jobs[a], h.jobs[b] = h.jobs[b], h.jobs[a]
	h.jobs[a].heapIndex, h.jobs[b].heapIndex = a, b
}

// Push implements heap.Interface.
func (h *jobHeap[T]) Push(x any) {
	j, _ := x.(*Job[T])
	j.heapIndex = len(h.jobs)
	h.jobs = append(h.jobs, j)
}

// Pop implements heap.Interface.
func (h *jobHeap[T]) Pop() any {
	last := len(h.jobs) - 1
	j := h.jobs[last]
	h.jobs[last] = nil
	h.jobs = h.jobs[:last]
	return j
}
