package sink

import (
	"context"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
)

const (
	// settledMax bounds the messages in a settledRows, so that a table's note fits into a Kafka message.
	// It exceeds a sender's window. Further rows are repeated.
	settledMax = 45_000
	partBits   = parked.PartBits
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

// keepRange forgets the messages outside the range [from, end).
func (s *settledRows) keepRange(from, end int64) {
	maps.DeleteFunc(*s, func(offset int64, _ []int64) bool { return offset < from || offset >= end })
}

// settledRowsOf returns the rows of a message that a function target must not get again.
func (hr *holder) settledRowsOf(m *kafka.Fetched) (rows []int) {
	if !hr.catching {
		return nil
	}
	if h := hr.tables.tableOf(m).openHold(); h != nil {
		for _, packed := range h.Settled[m.Offset] {
			rows = append(rows, int(packed>>partBits))
		}
	}
	return rows
}

// holdGroup holds a table at a message with several rows, on one of which a function target has failed.
func (hr *holder) holdGroup(ctx context.Context, m *kafka.Fetched, failure *rowError) error {
	t, skips := hr.tables.tableOf(m), hr.mustSkip(m, failure.row)
	if err := hr.suspend(ctx, t, m, failure); err != nil {
		return err
	}
	h, settled := t.openHold(), failure.group.Handled
	if skips { // the next catch-up continues with the other rows
		hr.noteSkip(t.Name, failure)
		settled, hr.retries = append(settled, failure.group.Failed), 0
		h.clearCause()
	}
	for _, row := range settled {
		h.Settled.add(parked.Place{Offset: m.Offset, Row: int32(row)})
	}
	hr.tables.touch(t)
	return hr.tables.save(ctx)
}
