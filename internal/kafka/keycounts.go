package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

// Kafka orders records only within a partition. If keys were hashed over added partitions, a reader could get the new
// changes of a row before its old ones (I4). So the cluster stores a topic's number of partitions before it writes the
// first key, and keeps using that number.
//
// The numbers lie in partition 0 of the offsets topic. They are written outside of transactions and read uncommitted,
// so the open transactions of sources delay nobody.

// keyCountsOwner stands for the connector in the keys of the stored numbers.
const keyCountsOwner = "__millrace-partitions"

// keyCountTimeout bounds the reading and storing of one number.
const keyCountTimeout = time.Minute

// keyCount is the value of a stored number.
type keyCount struct {
	Partitions int32 `json:"partitions"`
}

// keyCounts is a node's copy of the stored numbers. The zero value is ready.
type keyCounts struct {
	once sync.Once
	// turn is a lock that a context can give up on. It guards the fields below.
	turn chan struct{}
	// byTopic has the numbers that these brokers store before the offset next.
	byTopic map[string]int32
	brokers string
	next    int64
}

// resolve returns the number of partitions that the keys of a topic use, and stores it if it is new. The topic has all
// partitions. resolve runs on the goroutine of p, and uses its connections.
func (k *keyCounts) resolve(ctx context.Context, p *Producer, topic string, all int32) (int32, error) {
	k.once.Do(func() { k.turn = make(chan struct{}, 1) })
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, keyCountTimeout)
	defer cancel()
	if !p.readCounts || k.byTopic[topic] != all {
		if err := k.catchUp(ctx, p); err != nil {
			return 0, err
		}
		p.readCounts = true
	}
	stored := k.byTopic[topic]
	want, err := p.chooseCount(ctx, topic, stored, all)
	if err != nil || want == stored {
		return want, err
	}
	return want, k.store(ctx, p, topic, want)
}

// chooseCount returns the number to use for a topic with all partitions. stored is 0 if there is none.
func (p *Producer) chooseCount(ctx context.Context, topic string, stored, all int32) (int32, error) {
	set := p.config.Cluster.KeyPartitions[topic]
	if stored > all || set > all { // the producer's metadata may be old
		var err error
		if all, err = p.admin.Partitions(ctx, topic); err != nil {
			return 0, err
		}
	}
	switch {
	case set > 0 && set <= all:
		return set, nil
	case stored == 0 || stored >= all: // only a topic that was created again has fewer partitions
		return all, nil
	}
	ends, err := p.admin.ListOffsets(ctx, topic, Latest)
	for _, end := range ends {
		if end > 0 {
			return stored, nil
		}
	}
	return all, err // the topic has never had a record
}

// catchUp reads the numbers that were stored since its last call. It creates the offsets topic if necessary.
func (k *keyCounts) catchUp(ctx context.Context, p *Producer) error {
	c := p.config
	tp := TopicPartition{c.Cluster.OffsetsTopic, 0}
	first, end, err := p.admin.bounds(ctx, tp)
	if errors.Is(err, ErrUnknownTopic) || err == nil && !c.Cluster.holdsOffsets(tp.Topic) {
		if err = ensureOffsetsTopic(ctx, c); err == nil {
			first, end, err = p.admin.bounds(ctx, tp)
		}
	}
	if err != nil {
		return err
	}
	if brokers := strings.Join(c.Brokers, ","); brokers != k.brokers || end < k.next { // it is another topic now
		k.byTopic, k.brokers, k.next = map[string]int32{}, brokers, 0
	}
	from, to := map[TopicPartition]int64{tp: max(first, k.next)}, map[TopicPartition]int64{tp: end}
	err = ReadRange(ctx, c, ConsumerOptions{ReadUncommitted: true}, from, to, func(m Fetched) error {
		k.next = m.Offset + 1
		if !hasOwner(m.Key, keyCountsOwner) {
			return nil
		}
		_, partition, _ := parseOffsetKey(m.Key)
		topic, _ := partition["topic"].(string)
		var value keyCount
		if json.Unmarshal(m.Value, &value) == nil && value.Partitions > 0 {
			k.byTopic[topic] = value.Partitions
		} else {
			delete(k.byTopic, topic)
		}
		return nil
	})
	if errors.Is(err, ErrOutOfRange) { // the next read begins at the new start
		return fmt.Errorf("cannot read topic %s: %w", tp.Topic, ErrTrimmed)
	}
	if err == nil {
		k.next = end
	}
	return err
}

func ensureOffsetsTopic(ctx context.Context, c Config) error {
	a, err := NewAdmin(ctx, c)
	if err != nil {
		return err
	}
	defer a.Close()
	return a.EnsureTopic(ctx, c.Cluster.OffsetsTopic, OffsetsTopicConfig())
}

// store returns when Kafka has acknowledged the number. A repeated write does no harm, so it needs no producer id.
func (k *keyCounts) store(ctx context.Context, p *Producer, topic string, n int32) error {
	key, keyErr := OffsetKey(keyCountsOwner, map[string]any{"topic": topic})
	value, valueErr := json.Marshal(keyCount{n})
	if err := errors.Join(keyErr, valueErr); err != nil {
		return err
	}
	to := p.config.Cluster.OffsetsTopic
	at, err := settled(ctx, p.admin, func() (int64, error) {
		leader, err := p.client.Leader(to, 0)
		if err != nil {
			return 0, err
		}
		now := time.Now()
		req := &sarama.ProduceRequest{
			RequiredAcks: sarama.WaitForAll, Timeout: int32(requestTimeout / time.Millisecond), Version: 7,
		}
		req.AddBatch(to, 0, &sarama.RecordBatch{
			Version: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, FirstTimestamp: now, MaxTimestamp: now,
			Records: []*sarama.Record{{Key: key, Value: value}},
		})
		resp, err := leader.Produce(req)
		if err != nil {
			return 0, err
		}
		block := resp.GetBlock(to, 0)
		if block == nil {
			return 0, sarama.ErrIncompleteResponse
		}
		if block.Err != sarama.ErrNoError {
			_ = p.client.RefreshMetadata(to) // the leader may have changed
			return 0, block.Err
		}
		return block.Offset, nil
	})
	if errors.Is(err, sarama.ErrInvalidTimestamp) {
		return &Error{ErrClock, sarama.ErrInvalidTimestamp}
	}
	if err != nil {
		return fmt.Errorf("cannot write to topic %s: %w", to, onTopic.needs("Write", to, err))
	}
	if k.byTopic[topic] = n; at == k.next {
		k.next++
	}
	return nil
}

// bounds returns the first offset of a partition, and the offset of its next record.
func (a *Admin) bounds(ctx context.Context, tp TopicPartition) (first, end int64, err error) {
	found, err := settled(ctx, a, func() (found [2]int64, err error) {
		leader, err := a.client.Leader(tp.Topic, tp.Partition)
		if err != nil {
			return found, err
		}
		out := map[TopicPartition]int64{}
		for i, at := range []int64{Earliest, Latest} {
			if err := offsetsOf(leader, tp.Topic, []int32{tp.Partition}, at, sarama.ReadUncommitted, out); err != nil {
				_ = a.client.RefreshMetadata(tp.Topic) // the leader may have changed
				return found, err
			}
			found[i] = out[tp]
		}
		return found, nil
	})
	return found[0], found[1], err
}
