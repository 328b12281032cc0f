package finished

import (
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/kafka"
)

// messageBytesMax is below the default limit of a topic. Save leaves out a larger result.
const messageBytesMax = 900 << 10

// Topic returns the topic of a connector's finished calls. stateTopic is the connector's
// keyed.Changelog, whether or not that exists.
func Topic(stateTopic string) string { return strings.TrimSuffix(stateTopic, "-state") + "-calls" }

// TopicConfig returns the settings of that topic.
func TopicConfig() kafka.TopicConfig {
	return kafka.TopicConfig{Partitions: 1, Configs: map[string]string{"cleanup.policy": "delete"}}
}

// IsEmpty reports whether Save would write nothing.
func (r *Results) IsEmpty() bool { return len(r.recent)+len(r.earlier) == 0 }

// Save writes all results to an existing topic.
func (r *Results) Save(ctx context.Context, producer *kafka.Producer, topic string) error {
	var msgs []kafka.Message
	for _, e := range r.sealAll() {
		if len(e.value) <= messageBytesMax {
			msgs = append(msgs, kafka.Message{Topic: topic, Key: []byte(e.source), Value: e.value})
		}
	}
	if err := producer.Send(ctx, msgs); err != nil {
		return err
	}
	return producer.Commit(ctx)
}

// Load reads the results from a topic, and returns the offset after them. A missing topic has none.
// It skips the results of the sources in skipped. After an error, r may have some of the results.
func (r *Results) Load(
	ctx context.Context, c kafka.Config, admin *kafka.Admin, topic string, skipped []string,
) (end int64, _ error) {
	topics, err := admin.Topics(ctx) // asking for the topic itself could create it, or be refused
	if err != nil || !slices.Contains(topics, topic) {
		return 0, err
	}
	err = kafka.ReadToEnd(ctx, c, admin, topic, []int32{0}, func(m kafka.Fetched) error {
		if source := string(m.Key); !slices.Contains(skipped, source) {
			r.restore(entry{source, m.Value})
		}
		end = m.Offset + 1
		return nil
	})
	return end, err
}
