package herder

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/dlq"
)

// notInTopicNames matches the characters that Kafka does not allow in the name of a topic.
var notInTopicNames = regexp.MustCompile(`[^a-zA-Z0-9._-]`)

// writeDeadLetters copies the records at which tasks have failed to the connector's dead letter queue. It adds a queue
// to the config if there is none, because the console and the command line find queues by the configs.
func (rs *RecordSkipper) writeDeadLetters(ctx context.Context, c *state.Connector, list []api.SkippedRecord) error {
	r, err := rs.kafka.readingOf(rs.cluster.wired(), list[0].Topic, c.Name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, replayTime)
	defer cancel()
	queue := c.Config[config.DeadTopic]
	if queue == "" {
		queue = notInTopicNames.ReplaceAllString(c.Name, "_") + ".dead-letters"
	}
	var letters []kafka.Message
	for _, s := range list {
		m, err := readRecord(ctx, r.kafka, s)
		if err != nil {
			return err
		}
		letters = append(letters, deadLetterOf(m, c, s, queue))
	}
	if c.Config[config.DeadTopic] == "" {
		if _, err := rs.connectors.Patch(ctx, c.Name, map[string]*string{config.DeadTopic: &queue}); err != nil {
			return err
		}
	}
	if err := produceLetters(ctx, r.kafka, c, letters); err != nil {
		return fault.New(fault.Unavailable, "No record was skipped: cannot write to the dead letter queue %s: %v", queue, err)
	}
	return nil
}

// readRecord reads the record at which a task has failed.
func readRecord(ctx context.Context, k kafka.Config, s api.SkippedRecord) (found *kafka.Fetched, err error) {
	tp := kafka.TopicPartition{Topic: s.Topic, Partition: s.Partition}
	from, end := map[kafka.TopicPartition]int64{tp: s.Offset}, map[kafka.TopicPartition]int64{tp: s.Offset + 1}
	err = kafka.ReadRange(ctx, k, kafka.ConsumerOptions{MaxBytes: 1 << 20}, from, end, func(m kafka.Fetched) error {
		found = &m
		return nil
	})
	if err != nil {
		return nil, fault.New(fault.Unavailable, "No record was skipped: cannot read record %v@%d: %v", tp, s.Offset, err)
	}
	if found == nil {
		return nil, fault.New(fault.Conflict,
			"Record %v@%d is no longer in its topic: skip it without a dead letter", tp, s.Offset)
	}
	return found, nil
}

// deadLetterOf makes a dead letter with the headers that a worker writes. The stage of the failure is not known here.
func deadLetterOf(m *kafka.Fetched, c *state.Connector, s api.SkippedRecord, queue string) kafka.Message {
	out := kafka.Message{
		Topic: queue, Partition: -1, Key: m.Key, Value: m.Value, TimestampMS: kafka.Recent(m.TimestampMS),
		Headers: slices.DeleteFunc(m.Headers, func(h kafka.Header) bool { return strings.HasPrefix(h.Key, dlq.Prefix) }),
	}
	for _, h := range [][2]string{
		{"topic", s.Topic},
		{"partition", strconv.Itoa(int(s.Partition))},
		{"offset", strconv.FormatInt(s.Offset, 10)},
		{"connector.name", c.Name},
		{"task.id", strconv.Itoa(int(s.Task))},
		{"class.name", c.Config[config.ConnectorClass]},
		{"exception.message", strings.TrimSpace(s.Reason)},
	} {
		out.Headers = append(out.Headers, kafka.Header{Key: dlq.Prefix + h[0], Value: []byte(h[1])})
	}
	return out
}

// produceLetters writes dead letters of one queue, and creates the queue if it is missing.
func produceLetters(ctx context.Context, k kafka.Config, c *state.Connector, letters []kafka.Message) error {
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return err
	}
	defer a.Close()
	var topic kafka.TopicConfig
	if plugin, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok {
		v, _ := config.Full(plugin).Parse(c.Config)
		topic.Replication = int16(v.Int(config.DeadReplication))
	}
	if err := a.EnsureTopic(ctx, letters[0].Topic, topic); err != nil {
		return err
	}
	p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.Send(ctx, letters); err != nil {
		return err
	}
	return p.Commit(ctx)
}
