package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// EnsureStream creates a stream topic unless it exists, and checks that it keeps all records in order.
func (t *Topics) EnsureStream(ctx context.Context, topic string) error {
	return t.ensureOrdered(ctx, topic, kafka.StreamTopicConfig())
}

// EnsureTrimmed is EnsureStream for a pipeline's topic, whose records stay until the leader deletes
// them.
func (t *Topics) EnsureTrimmed(ctx context.Context, topic string) error {
	return t.ensureOrdered(ctx, topic, kafka.PipelineTopicConfig())
}

// EnsureLog is EnsureStream for a topic whose records stay until the task deletes them.
func (t *Topics) EnsureLog(ctx context.Context, topic string) error {
	return t.ensureOrdered(ctx, topic, kafka.LogTopicConfig())
}

func (t *Topics) ensureOrdered(ctx context.Context, topic string, c kafka.TopicConfig) error {
	ctx, cancel := context.WithTimeout(ctx, kafka.TopicChangeLimit)
	defer cancel()
	given := t.creation.For(topic)
	c.Replication = given.Replication
	for name, value := range given.Configs {
		_, isFixed := c.Configs[name]
		// The stored config of a pipeline's step has this value, although no user has asked for it.
		isPreference := name == kafka.MaxMessageBytes && value == kafka.LargestMessage
		if !isFixed && !isPreference {
			c.Configs[name] = value
		}
	}
	if err := t.admin.EnsureTopic(ctx, topic, c); err != nil {
		return err
	}
	t.known[topic] = true
	return CheckStream(ctx, t.admin, topic)
}

// CheckStream returns an error if a topic would lose the order or the records of a stream.
func CheckStream(ctx context.Context, admin *kafka.Admin, topic string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	n, err := admin.Partitions(ctx, topic)
	if err != nil {
		return fmt.Errorf("cannot read the partitions of topic %s: %w", topic, err)
	}
	if n != 1 {
		return fmt.Errorf("stream topic %s has %d partitions, but only a single one keeps the order of commits: "+
			"use a topic with one partition", topic, n)
	}
	settings, err := admin.TopicSettings(ctx, topic)
	if err != nil && !errors.Is(err, kafka.ErrRefused) {
		return fmt.Errorf("cannot read the settings of topic %s: %w", topic, err)
	}
	if strings.Contains(settings["cleanup.policy"], "compact") {
		return fmt.Errorf("stream topic %s is compacted, so rows of different tables would replace each other: "+
			"set its cleanup.policy=delete", topic)
	}
	return nil
}
