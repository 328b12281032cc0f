// Package arena hands out short-lived slices from larger blocks, which leaves the garbage collector
// far less work than an allocation for each row.
package arena

import "reflect"

const (
	// spareBytes is the largest size of the blocks that are never reused.
	spareBytes = 16 << 10
	// reusedBytesMax bounds the memory that an Arena keeps.
	reusedBytesMax = 1 << 20
)

// Arena allocates values of one type. The zero value is ready, and belongs to one goroutine. Without
// calls of Reset it reuses nothing, and a slice that stays in use keeps only a small block alive.
type Arena[T any] struct {
	reused, spare []T
	// used counts the items taken from reused, and taken all items since the last Reset.
	used, taken int
}

// Take returns n zero values. Appending to the slice moves it elsewhere.
func (a *Arena[T]) Take(n int) []T {
	if a.taken += n; n <= len(a.reused)-a.used && a.reused != nil {
		a.used += n
		return a.reused[a.used-n : a.used : a.used]
	}
	if n > len(a.spare) || a.spare == nil {
		size := itemsIn[T](spareBytes)
		if n > size/4 {
			return make([]T, n)
		}
		a.spare = make([]T, min(size, a.taken)) // thousands of concurrent calls have an arena for one row each
	}
	out := a.spare[:n:n]
	a.spare = a.spare[n:]
	return out
}

// New returns a pointer to a zero value.
func (a *Arena[T]) New() *T { return &a.Take(1)[0] }

// Reset ends the life of all values that were taken, and prepares as much memory for the next ones.
func (a *Arena[T]) Reset() {
	clear(a.reused[:a.used])
	if a.taken > len(a.reused) {
		if size := min(2*a.taken, itemsIn[T](reusedBytesMax)); size > len(a.reused) {
			a.reused = make([]T, size)
		}
	}
	a.spare, a.used, a.taken = nil, 0, 0
}

func itemsIn[T any](bytes uintptr) int { return int(bytes / max(1, reflect.TypeFor[T]().Size())) }
