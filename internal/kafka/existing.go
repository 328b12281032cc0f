package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/IBM/sarama"
)

// tend checks an existing topic once. An earlier release may have created it, or a Kafka with fewer
// brokers. No finding stops the caller.
func (a *Admin) tend(ctx context.Context, topic string, c TopicConfig) {
	if _, done := a.tended.LoadOrStore(topic, true); done {
		return
	}
	wanted := a.wantedReplicas(c.Replication, len(a.client.Brokers()))
	if on, err := a.client.Replicas(topic, 0); err == nil && len(on) < wanted {
		a.log.Warn("a topic has too few replicas, so the loss of a disk can lose its records; add replicas with "+
			"millrace topic replicate", "topic", topic, "replicas", len(on), "wanted", wanted)
	}
	err := a.lower(ctx, topic, c.AtMost)
	if err != nil && !refusesSettings(err) && ctx.Err() == nil {
		a.log.Warn("cannot lower a topic's settings, so it takes more disk space and is slower to read. Set them with "+
			"kafka-configs, or grant the user AlterConfigs and DescribeConfigs on the topic",
			"topic", topic, "settings", c.AtMost, "err", err)
	}
}

// lower sets each setting whose default exceeds its limit. It keeps a value that was set for the topic.
func (a *Admin) lower(ctx context.Context, topic string, atMost map[string]int64) error {
	if len(atMost) == 0 {
		return nil
	}
	_, err := within(ctx, a, func() (struct{}, error) {
		names := append(slices.Sorted(maps.Keys(atMost)), MaxMessageBytes)
		asked := []*sarama.ConfigResource{{Type: sarama.TopicResource, Name: topic, ConfigNames: names}}
		found, err := a.admin.DescribeConfigs(asked, sarama.DescribeConfigsOptions{})
		if err != nil || len(found) == 0 {
			return struct{}{}, err
		}
		if found[0].ErrorCode != sarama.ErrNoError {
			return struct{}{}, found[0].ErrorCode
		}
		settings := map[string]string{}
		for _, e := range found[0].Configs {
			settings[e.Name] = e.Value
		}
		var errs []error
		for _, e := range found[0].Configs {
			limit, isLimited := atMost[e.Name]
			has, err := strconv.ParseInt(e.Value, 10, 64)
			exceeds := isLimited && err == nil && has > limit
			if exceeds && e.Source != sarama.SourceTopic && holdsMessages(e.Name, limit, settings) {
				errs = append(errs, a.alter(topic, e.Name, strconv.FormatInt(limit, 10)))
			}
		}
		return struct{}{}, errors.Join(errs...)
	})
	return err
}

// alter changes one setting, so that its refusal does not affect the others.
func (a *Admin) alter(topic, name, value string) error {
	return a.alterEntries(topic, map[string]sarama.IncrementalAlterConfigsEntry{
		name: {Operation: sarama.IncrementalAlterConfigsOperationSet, Value: &value},
	})
}

func (a *Admin) alterEntries(topic string, entries map[string]sarama.IncrementalAlterConfigsEntry) error {
	b, err := a.client.Controller()
	if err != nil {
		return err
	}
	// sarama's own call returns the broker's refusal without its code.
	resp, err := b.IncrementalAlterConfigs(&sarama.IncrementalAlterConfigsRequest{
		Resources: []*sarama.IncrementalAlterConfigsResource{{
			Type: sarama.TopicResource, Name: topic, ConfigEntries: entries,
		}},
	})
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if r.ErrorCode != 0 {
			return fmt.Errorf("%w: %s", sarama.KError(r.ErrorCode), r.ErrorMsg)
		}
	}
	return nil
}

// checkCompacted refuses a topic for offsets whose records expire. Kafka would delete the offsets of quiet sources.
func (a *Admin) checkCompacted(ctx context.Context, topic string) error {
	settings, err := a.TopicSettings(ctx, topic)
	if err != nil {
		return ctx.Err() // the user may not read the settings, which tend has logged
	}
	policy := settings["cleanup.policy"]
	if !strings.Contains(policy, "delete") || KeepsRecords(settings) {
		return nil
	}
	return unsafeTopicError{topic, policy}
}

// unsafeTopicError says that the offsets in a topic would expire. It is an ErrRefused.
type unsafeTopicError struct{ topic, policy string }

func (e unsafeTopicError) Error() string {
	return fmt.Sprintf("topic %s has cleanup.policy=%s, so Kafka would delete the offsets of quiet connectors; "+
		"run kafka-configs --alter --topic %[1]s --add-config cleanup.policy=compact, and restart the task",
		e.topic, e.policy)
}

func (unsafeTopicError) Unwrap() error { return ErrRefused }
