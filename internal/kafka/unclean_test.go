package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	three "github.com/millrace/millrace/internal/dev/testkit/brokers"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
)

// lossBench has one topic for each client that must notice a loss.
type lossBench struct {
	*testing.T
	ctx    context.Context
	config kafka.Config
	admin  *kafka.Admin
}

func (b lossBench) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b lossBench) producer(c kafka.Config, topic string) *kafka.Producer {
	p, err := kafka.NewProducer(b.ctx, c, topic, kafka.ProducerOptions{Tally: true})
	b.must(err)
	b.Cleanup(func() { _ = p.Close() })
	return p
}

// write commits some records, with an entry in the ledger.
func (b lossBench) write(p *kafka.Producer, topic string, records int) error {
	book, err := ledger.Open(b.ctx, b.admin, ledger.Options{Topic: ledger.Topic, Connector: topic})
	b.must(err)
	msgs := make([]kafka.Message, records)
	for i := range msgs {
		msgs[i] = kafka.Message{Topic: topic, Value: fmt.Append(nil, i)}
	}
	if err := p.SendLast(b.ctx, msgs, func(o kafka.Origin, tallies []kafka.Tally) (*kafka.Message, error) {
		return book.Entry(o, tallies, p.Ends(), nil, nil)
	}); err != nil {
		return err
	}
	return p.Commit(b.ctx)
}

// read polls until the consumer has passed an offset.
func (b lossBench) read(k *kafka.Consumer, topic string, offset int64) error {
	for k.Positions()[kafka.TopicPartition{Topic: topic}].Next <= offset {
		if _, err := k.Poll(b.ctx); err != nil {
			return err
		}
	}
	return nil
}

func TestUncleanElectionIsNoticed(t *testing.T) {
	t.Parallel()
	cluster := three.ForTest(t)
	ctx, cancel := testkit.Context(t, 5*time.Minute)
	defer cancel()
	b := lossBench{T: t, ctx: ctx, config: kafka.Config{Brokers: cluster.Addrs()}}
	admin, err := kafka.NewAdmin(ctx, b.config)
	b.must(err)
	defer admin.Close()
	b.admin = admin
	topics := []string{"first-protocol", "second-protocol", "read", "audited", "intact"}
	producers, memory := map[string]*kafka.Producer{}, &kafka.EndMemory{}
	configs := map[string]kafka.Config{"first-protocol": b.config.FirstProtocol(), "second-protocol": b.config}
	for _, topic := range topics {
		b.must(admin.EnsureTopic(ctx, topic, kafka.StreamTopicConfig()))
		config, isWatched := configs[topic]
		if !isWatched {
			config = b.config
		}
		producers[topic] = b.producer(config, topic)
		if isWatched || topic == "intact" {
			b.must(producers[topic].WatchEnds(ctx, memory, topic))
		}
		b.must(b.write(producers[topic], topic, 10))
	}
	consumers := map[string]*kafka.Consumer{}
	for _, topic := range []string{"read", "intact"} {
		k, err := kafka.NewConsumer(ctx, b.config, kafka.ConsumerOptions{})
		b.must(err)
		t.Cleanup(func() { _ = k.Close() })
		k.Assign(map[kafka.TopicPartition]int64{{Topic: topic}: 0})
		consumers[topic] = k
		b.must(b.read(k, topic, 10))
	}

	b.must(cluster.BeginLoss(ctx, topics...))
	for _, topic := range topics[:4] {
		b.must(b.write(producers[topic], topic, 3))
	}
	b.must(b.read(consumers["read"], "read", 14))
	// The consumer fetches no more while a response waits for Poll, so it never sees the short partition.
	b.must(b.write(producers["read"], "read", 3))
	audit := ledger.NewAuditor(ledger.AuditOptions{Kafka: b.config, Connector: "audited"})
	testkit.Eventually(t, time.Minute, "the audit", func() error {
		if err := audit.Round(ctx); err != nil || audit.Report().Records != 13 {
			return fmt.Errorf("%+v: %w", audit.Report(), err)
		}
		return nil
	})
	b.must(cluster.CompleteLoss(ctx, topics...))

	for topic, config := range configs {
		// The broker itself may refuse the sequence of the old producer.
		if err := b.write(producers[topic], topic, 50); err == nil {
			t.Errorf("%s: the producer has committed behind a gap", topic)
		}
		if err := b.producer(config, topic).WatchEnds(ctx, memory, topic); !errors.Is(err, kafka.ErrLost) {
			t.Errorf("%s: the next producer: %v", topic, err)
		}
	}
	b.must(b.write(b.producer(b.config, "read"), "read", 50))
	if err := b.read(consumers["read"], "read", 50); !errors.Is(err, kafka.ErrLost) {
		t.Errorf("the consumer: %v", err)
	}
	if err := audit.Round(ctx); err != nil || audit.Report().Missing == 0 {
		t.Errorf("the audit: %+v: %v", audit.Report(), err)
	}
	// The election has taken nothing from this topic.
	intact := b.producer(b.config, "intact")
	b.must(intact.WatchEnds(ctx, memory, "intact"))
	b.must(b.write(intact, "intact", 5))
	b.must(b.read(consumers["intact"], "intact", 15))
}
