package source

import (
	"hash/fnv"
	"strconv"

	"github.com/millrace/millrace/connectors/record"
)

// notePosition notes the position of the bundle's next message, which has rows changes from first
// on. A function's ids need it to tell equal changes apart. The rows of a message have consecutive
// positions.
func (l *loop) notePosition(b *bundle, first *record.ChangeEvent, rows int) {
	s := &first.Source
	if l.function == nil || first.Table == nil || s.Snapshot && len(first.Table.RecordKey()) > 0 {
		return // a snapshot's position differs when the row is read again
	}
	if !s.Snapshot {
		b.setPosition(hashPosition(s) + uint64(s.Row))
		return
	}
	if l.keylessRows == nil {
		l.keylessRows = map[string]uint64{}
	}
	table := nameOf(first.Table)
	b.setPosition(l.keylessRows[table] + 1)
	l.keylessRows[table] += uint64(rows)
}

// hashPosition must keep its results in all releases, because services use a change's id to find
// repeats.
func hashPosition(s *record.Source) uint64 {
	text := append(append(make([]byte, 0, 128), s.File...), ' ')
	hash := fnv.New64a()
	_, _ = hash.Write(append(strconv.AppendUint(text, s.Pos, 10), " 0"...)) // a hash never fails
	return hash.Sum64()
}

// setPosition sets the position of the bundle's next message.
func (b *bundle) setPosition(position uint64) {
	for len(b.positions) <= len(b.msgs) {
		b.positions = append(b.positions, 0)
	}
	b.positions[len(b.msgs)] = position
}

func (b *bundle) positionOf(index int) uint64 {
	if index < len(b.positions) {
		return b.positions[index]
	}
	return 0
}
