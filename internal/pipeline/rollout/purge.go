package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Users reload a pipeline to remove the values that a new mask hides from Kafka. A topic that stays for
// targets of events therefore loses the records that these targets have delivered.

// deliveryTime is how long a reload waits for the targets of events before it leaves their records.
const deliveryTime = 10 * time.Second

// keptTopics returns the stream topics that outlast a change.
func keptTopics(c *revision.Change) (topics []string) {
	for _, m := range c.Next.Members {
		if m.Role != api.RoleTarget && !c.IsNew(m) {
			topics = append(topics, m.Topic())
		}
	}
	return topics
}

// deliveredOffsets returns, for each kept topic, an offset before which no kept sink needs a record. It
// returns nil if that is not certain. A group's offset does not prove it, because held changes precede it.
func (s drainer) deliveredOffsets(ctx context.Context, c *revision.Change) map[string]int64 {
	if len(keptTopics(c)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, deliveryTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return nil
	}
	defer admin.Close()
	offsets := map[string]int64{}
	for _, topic := range keptTopics(c) {
		ends, err := admin.CommittedEnds(ctx, topic)
		if err != nil {
			return nil
		}
		offsets[topic] = ends[kafka.TopicPartition{Topic: topic}]
	}
	isKept := func(stream control.Stream) bool {
		return c.Next.Member(stream.Connectors.Source).Name != "" && c.Next.Member(stream.Connectors.Sink).Name != ""
	}
	if !s.awaitStreams(ctx, c.Old, isKept) {
		return nil
	}
	return offsets
}

// purge deletes the delivered records of the kept topics, and returns the topics that keep them.
func (s topicCleaner) purge(ctx context.Context, c *revision.Change, delivered map[string]int64) (left []api.Leftover) {
	for _, topic := range keptTopics(c) {
		cause := "a target of events may still need them"
		if readers := s.cluster.Readers(topic); len(readers) > 0 {
			cause = "it is read by " + definition.Enumerate(readers)
		} else if delivered != nil {
			err := s.deleteBefore(ctx, c.Next, topic, delivered[topic])
			if err == nil {
				continue
			}
			cause = err.Error()
		}
		left = append(left, api.Leftover{
			Message: fmt.Sprintf("Topic %s keeps its earlier records: %s.", topic, cause),
			Fix:     "Let them expire, or repeat the reload after millrace pipeline wait.",
		})
	}
	return left
}

// deleteBefore deletes the records of a topic that precede an offset, and the offsets of all readers.
func (s topicCleaner) deleteBefore(ctx context.Context, p *stored.Pipeline, topic string, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	passed, err := stored.PassedOffsets(ctx, admin, p)
	if err != nil {
		return err
	}
	// The last record stays, as with the trimmer. It is the marker of a Kafka transaction.
	return admin.DeleteRecords(ctx, topic, map[int32]int64{0: max(0, min(offset, passed[topic])-1)})
}
