package sink

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/function/parked"
)

const (
	// settledMax bounds the messages in a settledRows, so that a table's note fits into a Kafka message.
	// It exceeds a sender's window. Further rows are repeated.
	settledMax = 45_000
	// partBits is the room for the part in a packed place.
	partBits = 16
)

// settledRows has the rows of a held table that need no delivery: the receiver has accepted them beside
// the rejected row, or a user has skipped them. It lists packed rows and parts by offset.
type settledRows map[int64][]int64

func (s *settledRows) has(p parked.Place) bool {
	row, list := int64(p.Row)<<partBits, (*s)[p.Offset]
	return slices.Contains(list, row) || slices.Contains(list, row|int64(p.Part))
}

// add reports whether it has added the place.
func (s *settledRows) add(p parked.Place) bool {
	isFull := len(*s) >= settledMax && (*s)[p.Offset] == nil
	if isFull || s.has(p) || p.Part >= 1<<partBits {
		return false
	}
	if *s == nil {
		*s = settledRows{}
	}
	(*s)[p.Offset] = append((*s)[p.Offset], int64(p.Row)<<partBits|int64(p.Part))
	return true
}

// keepRange forgets the messages before from, and those from end on.
func (s *settledRows) keepRange(from, end int64) {
	maps.DeleteFunc(*s, func(offset int64, _ []int64) bool { return offset < from || offset >= end })
}
