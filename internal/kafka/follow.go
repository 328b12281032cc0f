package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
)

// FollowKeys calls seen with the present value of each key of a compacted topic, and then with each later committed
// value. Keys without a value are left out. It returns only with an error.
func FollowKeys(ctx context.Context, c Config, a *Admin, topic string, keys []string,
	seen func(key string, value []byte) error,
) error {
	partitions, err := a.Partitions(ctx, topic)
	if err != nil {
		return err
	}
	first, firstErr := a.ListOffsets(ctx, topic, Earliest)
	last, lastErr := a.ListOffsets(ctx, topic, Latest)
	if err := errors.Join(firstErr, lastErr); err != nil {
		return fmt.Errorf("cannot read topic %s: %w", topic, err)
	}
	from, end, values := map[TopicPartition]int64{}, map[TopicPartition]int64{}, map[string][]byte{}
	for _, key := range keys {
		tp := TopicPartition{topic, PartitionOf([]byte(key), partitions)}
		from[tp], end[tp], values[key] = first[tp], last[tp], nil
	}
	if err := ReadRange(ctx, c, ConsumerOptions{}, from, end, func(m Fetched) error {
		if _, wanted := values[string(m.Key)]; wanted {
			values[string(m.Key)] = bytes.Clone(m.Value)
		}
		return nil
	}); err != nil {
		return err
	}
	for key, value := range values {
		if value == nil {
			continue
		}
		if err := seen(key, value); err != nil {
			return err
		}
	}
	return tail(ctx, c, end, func(m *Fetched) error {
		if _, wanted := values[string(m.Key)]; !wanted || m.Value == nil {
			return nil
		}
		return seen(string(m.Key), m.Value)
	})
}

// tail calls each for all committed messages from some offsets on. It waits for brokers that are away.
func tail(ctx context.Context, c Config, from map[TopicPartition]int64, each func(*Fetched) error) error {
	k, err := NewConsumer(ctx, c, ConsumerOptions{AssignsOnce: true})
	if err != nil {
		return err
	}
	defer k.Close()
	k.Assign(from)
	for {
		msgs, err := k.Poll(ctx)
		if errors.Is(err, ErrOutOfRange) { // a new start finds the present values
			return fmt.Errorf("the broker has cleaned up a topic while it was read: %w", ErrUnavailable)
		}
		if err != nil && !errors.Is(err, ErrUnavailable) {
			return err
		}
		for i := range msgs {
			if err := each(&msgs[i]); err != nil {
				return err
			}
		}
	}
}
