package kafka

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/IBM/sarama"
)

// The settings by which Kafka deletes a topic's records, whether or not they were read.
const (
	RetentionMS    = "retention.ms"
	RetentionBytes = "retention.bytes"
	unlimited      = "-1"
)

// PipelineTopicConfig is StreamTopicConfig for a topic that the leader trims. The topic is created
// even if the brokers refuse unlimited retention, because only the leader knows whether that is
// safe.
func PipelineTopicConfig() TopicConfig {
	c := StreamTopicConfig()
	c.Preferred[RetentionMS], c.Preferred[RetentionBytes] = []string{unlimited}, []string{unlimited}
	return c
}

// KeepsRecords reports whether a topic with these settings loses no record to Kafka's retention.
func KeepsRecords(settings map[string]string) bool {
	return settings[RetentionMS] == unlimited && settings[RetentionBytes] == unlimited
}

// KeepRecords gives a topic unlimited retention. The error is an ErrRefused if the brokers do not
// allow it.
func (a *Admin) KeepRecords(ctx context.Context, topic string) error {
	return a.alterRetention(ctx, topic, sarama.IncrementalAlterConfigsEntry{
		Operation: sarama.IncrementalAlterConfigsOperationSet, Value: new(unlimited),
	})
}

// ExpireRecords gives a topic the brokers' default retention.
func (a *Admin) ExpireRecords(ctx context.Context, topic string) error {
	return a.alterRetention(ctx, topic,
		sarama.IncrementalAlterConfigsEntry{Operation: sarama.IncrementalAlterConfigsOperationDelete})
}

func (a *Admin) alterRetention(ctx context.Context, topic string, change sarama.IncrementalAlterConfigsEntry) error {
	_, err := within(ctx, a, func() (struct{}, error) {
		return struct{}{}, a.alterEntries(topic, map[string]sarama.IncrementalAlterConfigsEntry{
			RetentionMS: change, RetentionBytes: change,
		})
	})
	if err == nil {
		return nil
	}
	if refusesSettings(err) && !errors.Is(err, ErrRefused) {
		err = &Error{kind: ErrRefused, err: err}
	}
	return fmt.Errorf("cannot change the retention of topic %s: %w", topic, onTopic.needs("AlterConfigs", topic, err))
}

// DefaultRetention returns the retention.ms that the brokers would give a new topic whose name
// begins with a prefix. It is negative for no limit, and 0 if the brokers do not tell.
func (a *Admin) DefaultRetention(ctx context.Context, prefix string) time.Duration {
	result := a.tryDefaults(ctx, prefix+".defaults")
	if result == nil || result.Configs[RetentionMS] == nil || result.Configs[RetentionMS].Value == nil {
		return 0
	}
	return ParseRetention(*result.Configs[RetentionMS].Value)
}

// ParseRetention reads a retention.ms. The result is negative for no limit, and 0 for an invalid
// text.
func ParseRetention(text string) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	ms, _ := strconv.ParseInt(text, 10, 64)
	if ms > century.Milliseconds() {
		return -1
	}
	return time.Duration(ms) * time.Millisecond
}
