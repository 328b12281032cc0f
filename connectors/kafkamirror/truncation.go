package kafkamirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// Kafka orders only the messages of one partition. So the sink writes a truncation to all partitions in
// one transaction, and the source makes one truncation of these copies again.

// copyTruncation returns a truncation's message for each partition. The IDs sort by their time.
func copyTruncation(m kafka.Message, partitions int32, now time.Time) (copies []kafka.Message) {
	m.Headers = append(slices.Clip(m.Headers),
		kafka.Header{Key: tableevent.TruncationIDHeader, Value: fmt.Append(nil, now.UnixNano())},
		kafka.Header{Key: tableevent.TruncationCopiesHeader, Value: fmt.Append(nil, partitions)})
	for partition := range partitions {
		m.Partition = partition
		copies = append(copies, m)
	}
	return copies
}

// truncationID returns the ID of a truncation's copy, or "" for another message.
func truncationID(m *kafka.Fetched) string {
	id, _ := tableevent.Value(m.Headers, tableevent.TruncationIDHeader)
	return string(id)
}

func partitionOf(m *kafka.Fetched) kafka.TopicPartition {
	return kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}
}

// alignedConsumer is a consumer whose partitions can wait for each other at a truncation.
type alignedConsumer struct {
	*kafka.Consumer
	admin *kafka.Admin
	open  func(context.Context) (*kafka.Consumer, error)
	// waiting has the copy before which a partition has stopped.
	waiting map[kafka.TopicPartition]*kafka.Fetched
	// ends lie behind all copies of the waiting truncations. Compaction may have removed some copies.
	ends map[kafka.TopicPartition]int64
}

// Positions includes the waiting partitions.
func (c *alignedConsumer) Positions() map[kafka.TopicPartition]kafka.Position {
	positions := c.Consumer.Positions()
	for tp, m := range c.waiting {
		positions[tp] = kafka.Position{Next: m.Offset, Lag: c.ends[tp] - m.Offset}
	}
	return positions
}

// Assign does not start the waiting partitions.
func (c *alignedConsumer) Assign(from map[kafka.TopicPartition]int64) {
	from = maps.Clone(from)
	maps.DeleteFunc(from, func(tp kafka.TopicPartition, _ int64) bool { return c.waiting[tp] != nil })
	c.Consumer.Assign(from)
}

func (c *alignedConsumer) offsets() map[kafka.TopicPartition]int64 {
	offsets := map[kafka.TopicPartition]int64{}
	for tp, at := range c.Positions() {
		offsets[tp] = at.Next
	}
	return offsets
}

// stopAtTruncations returns the polled messages before each partition's first copy of a truncation.
func (c *alignedConsumer) stopAtTruncations(ctx context.Context, msgs []kafka.Fetched) ([]kafka.Fetched, error) {
	var topics []string
	passed := msgs[:0]
	for i := range msgs {
		switch m := &msgs[i]; {
		case c.waiting[partitionOf(m)] != nil:
		case truncationID(m) != "":
			c.waiting[partitionOf(m)], topics = new(*m), append(topics, m.Topic)
		default:
			passed = append(passed, *m)
		}
	}
	for _, topic := range slices.Compact(topics) {
		ends, err := c.admin.ListOffsets(ctx, topic, kafka.Latest)
		if err != nil {
			return nil, err
		}
		maps.Copy(c.ends, ends)
		c.Assign(c.offsets())
	}
	return passed, nil
}

// dueTruncation returns the oldest waiting truncation before which no partition has rows left, or nil.
func (c *alignedConsumer) dueTruncation() (oldest *kafka.Fetched) {
	if len(c.waiting) == 0 {
		return nil
	}
	unfinished := map[string]bool{}
	for tp, at := range c.Consumer.Positions() {
		unfinished[tp.Topic] = unfinished[tp.Topic] || at.Next < c.ends[tp]
	}
	for _, m := range c.waiting {
		if !unfinished[m.Topic] && (oldest == nil || truncationID(m) < truncationID(oldest)) {
			oldest = m
		}
	}
	return oldest
}

// pass lets the partitions continue behind their copies of a truncation, and returns their offsets.
func (c *alignedConsumer) pass(ctx context.Context, truncation *kafka.Fetched) (map[kafka.TopicPartition]int64, error) {
	next, err := c.open(ctx) // the present one may still hold records that it had fetched ahead
	if err != nil {
		return nil, err
	}
	offsets, passed := c.offsets(), map[kafka.TopicPartition]int64{}
	for tp, m := range c.waiting {
		if m.Topic == truncation.Topic && truncationID(m) == truncationID(truncation) {
			passed[tp] = m.Offset + 1
			delete(c.waiting, tp)
		}
	}
	maps.Copy(offsets, passed)
	_ = c.Close()
	c.Consumer = next
	c.Assign(offsets)
	return passed, nil
}

// hasReadFrom reports whether records have passed in a topic's partitions from first on.
func (c *alignedConsumer) hasReadFrom(topic string, first int32) bool {
	for tp, next := range c.offsets() {
		if tp.Topic == topic && tp.Partition >= first && next > 0 {
			return true
		}
	}
	return false
}

// addTruncation adds a batch with one copy of a truncation, and with the offsets behind all copies.
func (s *source) addTruncation(ctx context.Context, m *kafka.Fetched) error {
	passed, err := s.consumer.pass(ctx, m)
	if err != nil {
		return endOf(ctx, explain(err))
	}
	copies, _ := tableevent.Value(m.Headers, tableevent.TruncationCopiesHeader)
	if n, _ := strconv.ParseInt(string(copies), 10, 32); s.consumer.hasReadFrom(m.Topic, int32(n)) {
		// Later rows of an added partition have passed. Without its ID, the truncation counts as unordered.
		m.Headers = tableevent.Without(m.Headers, tableevent.TruncationIDHeader)
	}
	s.sort([]kafka.Fetched{*m})
	b := s.ready[len(s.ready)-1]
	delete(passed, partitionOf(m))
	for tp, next := range passed {
		b.Offsets = append(b.Offsets, s.upTo(tp, next))
	}
	return nil
}
