package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// feed writes the input of a running system, and checks its committed output.
type feed struct {
	*system
	// name is the connector's name, and the prefix of the topics orders, customers and out.
	name     string
	producer *kafka.Producer
	consumer *kafka.Consumer
}

// startFunc starts a system on the topics with a prefix.
type startFunc func(ctx context.Context, name string) (*system, error)

// withFeed runs a measurement on a new system with new topics.
func (e *env) withFeed(ctx context.Context, start startFunc, measure func(*feed) error) (err error) {
	f, k := &feed{name: uniqueName()}, kafka.Config{Brokers: []string{e.brokers}, ClientID: "bench"}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return err
	}
	defer a.Close()
	for _, topic := range []string{".orders", ".customers", ".out"} {
		if err := a.EnsureTopic(ctx, f.name+topic, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
			return err
		}
	}
	if f.producer, err = kafka.NewProducer(ctx, k, f.name, kafka.ProducerOptions{}); err != nil {
		return err
	}
	defer f.producer.Close()
	if f.consumer, err = kafka.NewConsumer(ctx, k, kafka.ConsumerOptions{}); err != nil {
		return err
	}
	defer f.consumer.Close()
	f.consumer.Assign(map[kafka.TopicPartition]int64{{Topic: f.name + ".out"}: 0})
	if f.system, err = start(ctx, f.name); err != nil {
		return err
	}
	return errors.Join(measure(f), f.stop(), e.deleteTopics(ctx, f.name))
}

// transformer starts a node with a transform connector. Each setting is KEY=VALUE.
func (e *env) transformer(settings ...string) startFunc {
	return func(ctx context.Context, name string) (*system, error) {
		config := map[string]string{
			"connector.class": "transform", "topics": name + ".orders," + name + ".customers",
			"transform.output.topic": name + ".out", "function.instances.max": "1",
		}
		for _, setting := range settings {
			key, text, _ := strings.Cut(setting, "=")
			config[key] = text
		}
		s, err := e.millrace(ctx)
		if err != nil {
			return nil, err
		}
		if err := s.call(ctx, "PUT", "/connectors/"+name+"/config", config, 201); err != nil {
			return nil, errors.Join(err, s.stop())
		}
		return s, nil
	}
}

// send writes the rows with the ids from first to before last in one transaction, so the system sees all at once.
func (f *feed) send(ctx context.Context, table string, first, last int, row func(id int) []byte) error {
	const batch = 2000
	topic := f.name + "." + table
	for ; first < last; first += batch {
		msgs := make([]kafka.Message, min(batch, last-first))
		for i := range msgs {
			msgs[i] = kafka.Message{Topic: topic, Key: fmt.Appendf(nil, `{"id":%d}`, first+i), Value: row(first + i)}
		}
		if err := f.producer.Send(ctx, msgs); err != nil {
			return err
		}
	}
	return f.producer.Commit(ctx)
}

// pace is a rate in records per second, with the system's processor time for a record in microseconds.
type pace struct{ Rate, CPU float64 }

// receive waits for one result for each id from first to before last. A result must contain the text of want.
func (f *feed) receive(ctx context.Context, first, last int, want func(id int) string) (pace, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	_, before, err := f.usage()
	began, seen := time.Now(), make([]bool, last)
	for left := last - first; left > 0 && err == nil; {
		var msgs []kafka.Fetched
		msgs, err = f.consumer.Poll(ctx)
		for _, m := range msgs {
			id, _ := strconv.Atoi(string(bytes.Trim(m.Key, `{"id:}`)))
			if id < first || id >= last || seen[id] || !bytes.Contains(m.Value, []byte(want(id))) {
				return pace{}, fmt.Errorf("the result of key %s is wrong or repeated: %s", m.Key, m.Value)
			}
			seen[id] = true
		}
		left -= len(msgs)
	}
	if err != nil {
		return pace{}, fmt.Errorf("cannot read the results of %s: %w", f.system.name, err)
	}
	records := float64(last - first)
	_, after, err := f.usage()
	return pace{records / time.Since(began).Seconds(), float64((after - before).Microseconds()) / records}, err
}

// orders passes n orders through the system. The first fifth warms it up, and the others are measured.
func (f *feed) orders(ctx context.Context, n int, want func(id int) string) (p pace, err error) {
	for _, ids := range [][2]int{{0, n / 5}, {n / 5, n}} {
		if err := f.send(ctx, "orders", ids[0], ids[1], value); err != nil {
			return p, err
		}
		if p, err = f.receive(ctx, ids[0], ids[1], want); err != nil {
			return p, err
		}
	}
	return p, nil
}
