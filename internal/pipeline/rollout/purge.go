package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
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

// awaitKeptStreams gives the kept sinks time for the present records, and returns the ends of the
// topics before that wait. It returns nil if the sinks have not caught up.
func (s drainer) awaitKeptStreams(ctx context.Context, c *revision.Change) map[string]backlog.Range {
	if len(keptTopics(c)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, deliveryTime)
	defer cancel()
	isKept := func(stream control.Stream) bool {
		return c.Next.Member(stream.Connectors.Source).Name != "" && c.Next.Member(stream.Connectors.Sink).Name != ""
	}
	state, err := s.cluster.Backlog(ctx, c.Old)
	if err != nil || !s.awaitStreams(ctx, c.Old, isKept) {
		return nil
	}
	return state.Topics
}

// purge deletes the delivered records of the kept topics up to some ends, and returns the topics
// that keep them.
func (s topicCleaner) purge(
	ctx context.Context, c *revision.Change, ends map[string]backlog.Range,
) (left []api.Leftover) {
	for _, topic := range keptTopics(c) {
		cause := "a target of events may still need them"
		if readers := s.cluster.Readers(topic); len(readers) > 0 {
			cause = "it is read by " + definition.Enumerate(readers)
		} else if ends != nil {
			err := s.deleteDelivered(ctx, c.Next, topic, ends[topic].End)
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

// deleteDelivered deletes the records of a topic that precede an offset, and that no reader needs.
func (s topicCleaner) deleteDelivered(ctx context.Context, p *stored.Pipeline, topic string, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	state, err := s.cluster.Backlog(ctx, p)
	if err != nil {
		return err
	}
	before := backlog.Removable(min(offset, state.Delivered()[topic]))
	if before <= state.Topics[topic].First {
		return nil
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return err
	}
	defer admin.Close()
	return admin.DeleteRecords(ctx, topic, map[int32]int64{0: before})
}
