package main

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

// floorBytes is about the size of one of the workload's changes in Canal JSON.
const floorBytes = 500

// atRandomTimes calls a function at random times, latencyRate times a second on average.
func atRandomTimes(ctx context.Context, total int, arrive func(i int) error) error {
	rnd, due := rand.New(rand.NewPCG(1, 1)), time.Now()
	for i := range total {
		due = due.Add(time.Duration(rnd.ExpFloat64() * float64(time.Second) / latencyRate))
		if err := backoff.Sleep(ctx, time.Until(due)); err != nil {
			return err
		}
		if err := arrive(i); err != nil {
			return err
		}
	}
	return nil
}

// floorDelays returns the time that each record takes from a transactional producer to a consumer
// of committed records, in ms. No pipeline that writes exactly once can be faster.
func floorDelays(ctx context.Context, e *env, seconds int) (delays []float64, err error) {
	config, topic := kafka.Config{Brokers: []string{e.brokers}}, uniqueName()
	admin, err := kafka.NewAdmin(ctx, config)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	if err := admin.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1}); err != nil {
		return nil, err
	}
	producer, err := kafka.NewProducer(ctx, config, topic, kafka.ProducerOptions{})
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	consumer, err := kafka.NewConsumer(ctx, config, kafka.ConsumerOptions{})
	if err != nil {
		return nil, err
	}
	defer consumer.Close()
	consumer.Assign(map[kafka.TopicPartition]int64{{Topic: topic}: 0})

	total, began := delayWarmUp+seconds*latencyRate, time.Now()
	queue := make(chan kafka.Message, total)
	g, run := errgroup.WithContext(ctx)
	g.Go(func() error {
		defer close(queue)
		return atRandomTimes(run, total, func(int) error {
			value := make([]byte, floorBytes)
			binary.PutVarint(value, int64(time.Since(began)))
			queue <- kafka.Message{Topic: topic, Value: value}
			return nil
		})
	})
	g.Go(func() error { return commitQueued(run, producer, queue) })
	g.Go(func() error {
		for len(delays) < total {
			msgs, err := consumer.Poll(run)
			if err != nil {
				return err
			}
			for i := range msgs {
				sent, _ := binary.Varint(msgs[i].Value)
				delays = append(delays, 1000*(time.Since(began)-time.Duration(sent)).Seconds())
			}
		}
		return nil
	})
	if err := errors.Join(g.Wait(), admin.DeleteTopic(ctx, topic)); err != nil {
		return nil, err
	}
	return delays[delayWarmUp:], nil
}

// commitQueued puts all waiting messages into each transaction, as a source task does.
func commitQueued(ctx context.Context, producer *kafka.Producer, queue <-chan kafka.Message) error {
	for first := range queue {
		if err := producer.Begin(ctx); err != nil {
			return err
		}
		batch := []kafka.Message{first}
		for len(queue) > 0 {
			batch = append(batch, <-queue)
		}
		if err := errors.Join(producer.Send(ctx, batch), producer.Commit(ctx)); err != nil {
			return err
		}
	}
	return nil
}
