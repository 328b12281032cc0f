package sink

import (
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// seam describes the position after a message.
type seam uint8

const (
	// between two transactions of the source: the sink may commit.
	between seam = iota
	// inSmall: inside a transaction whose remaining messages have been read.
	inSmall
	// inLarge: inside a transaction that does not fit into memory.
	inLarge
)

// messageOverhead is about the memory of a message without its key and value, in bytes.
const messageOverhead = 256

// sequencer orders the messages of several partitions so that no transaction of a stream is interrupted by another
// partition. It keeps an incomplete transaction until its commit mark arrives, or until it exceeds bytesMax.
type sequencer struct {
	bytesMax int
	tails    map[kafka.TopicPartition]*tail
	// large is the partition whose oversized transaction is passing; nil: there is none. Messages of other partitions
	// are waiting, and the caller must fetch no more of them.
	large   *kafka.TopicPartition
	waiting []kafka.Fetched

	out   []kafka.Fetched
	seams []seam
}

// tail is the incomplete transaction of a partition.
type tail struct {
	msgs  []kafka.Fetched
	bytes int
}

func partitionOf(m *kafka.Fetched) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}
}

func isStream(m *kafka.Fetched) bool {
	_, ok := tableevent.RawLabel(m.Headers)
	return ok
}

// order returns the messages that may go to the sink now, with the seam after each. The seams are nil until a stream
// has been seen.
func (s *sequencer) order(msgs []kafka.Fetched) ([]kafka.Fetched, []seam) {
	for i := 0; s.tails == nil; i++ {
		if i == len(msgs) {
			return msgs, nil
		}
		if isStream(&msgs[i]) {
			s.tails = map[kafka.TopicPartition]*tail{}
		}
	}
	n := len(msgs)
	for _, t := range s.tails {
		n += len(t.msgs)
	}
	s.out, s.seams = make([]kafka.Fetched, 0, n), make([]seam, 0, n)
	s.add(msgs)
	return s.out, s.seams
}

func (s *sequencer) add(msgs []kafka.Fetched) {
	var t *tail
	var of kafka.TopicPartition
	for i := range msgs {
		m, tp := &msgs[i], partitionOf(&msgs[i])
		if t == nil || tp != of {
			if of, t = tp, s.tails[tp]; t == nil {
				t = &tail{}
				s.tails[tp] = t
			}
		}
		switch {
		case s.large != nil && tp != *s.large:
			s.waiting = append(s.waiting, *m)
		case tableevent.IsCommit(m):
			s.emitTail(t, inSmall)
			s.emit(m, between)
			waiting := s.waiting
			s.large, s.waiting = nil, nil
			s.add(waiting)
		case s.large != nil:
			s.emit(m, inLarge)
		case len(t.msgs) == 0 && !pipe.OpensTransaction(m):
			s.emit(m, between)
		default:
			t.msgs = append(t.msgs, *m)
			if t.bytes += len(m.Key) + len(m.Value) + messageOverhead; t.bytes > s.bytesMax {
				s.emitTail(t, inLarge)
				s.large = new(tp)
			}
		}
	}
}

func (s *sequencer) emit(m *kafka.Fetched, after seam) {
	s.out, s.seams = append(s.out, *m), append(s.seams, after)
}

func (s *sequencer) emitTail(t *tail, after seam) {
	for i := range t.msgs {
		s.emit(&t.msgs[i], after)
	}
	clear(t.msgs)
	t.msgs, t.bytes = t.msgs[:0], 0
}

// isInTransaction reports whether the commit mark of a transaction has yet to arrive.
func (s *sequencer) isInTransaction() bool {
	for _, t := range s.tails {
		if len(t.msgs) > 0 {
			return true
		}
	}
	return s.large != nil
}

// limit moves positions back to the first messages that the sequencer keeps.
func (s *sequencer) limit(positions map[kafka.TopicPartition]kafka.Position) {
	back := func(m *kafka.Fetched) {
		if p := positions[partitionOf(m)]; m.Offset < p.Next {
			positions[partitionOf(m)] = kafka.Position{Next: m.Offset, Lag: max(p.Lag, 0) + p.Next - m.Offset}
		}
	}
	for _, t := range s.tails {
		if len(t.msgs) > 0 {
			back(&t.msgs[0])
		}
	}
	for i := range s.waiting {
		back(&s.waiting[i])
	}
}

// seamsOf returns the seams of n messages from the first on, or nil if there are none.
func seamsOf(seams []seam, first, n int) []seam {
	if seams == nil {
		return nil
	}
	return seams[first : first+n]
}

// cutAtSeam moves a cut after n messages to the end of a transaction, unless that transaction is large.
func cutAtSeam(seams []seam, n int) int {
	for at := n; at > 0; at-- {
		if seams[at-1] == between {
			return at
		}
	}
	for n > 0 && seams[n-1] == inSmall {
		n++
	}
	return n
}
