package kafka

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/network/backoff"
)

// Admin asks for and changes what the brokers hold besides records: topics and offsets. Safe for concurrent use.
type Admin struct {
	client cuttable
	admin  sarama.ClusterAdmin
	log    *slog.Logger
	// cluster is Config.Cluster.
	cluster *Cluster
	names   Names
	// tended are the topics that tend has looked at.
	tended sync.Map
	// turn is whose call it is. sarama's calls wait for each other on a mutex, which knows no context.
	turn chan struct{}
}

// NewAdmin connects.
func NewAdmin(ctx context.Context, c Config) (*Admin, error) {
	c.full = true
	client, err := c.client(ctx)
	if err != nil {
		return nil, err
	}
	admin, err := sarama.NewClusterAdminFromClient(client)
	if err != nil {
		_ = client.Close()
		return nil, fmt.Errorf("cannot connect to Kafka at %v: %w", c.Brokers, classify(err))
	}
	a := newAdmin(c, client)
	a.admin = admin
	return a, nil
}

// newAdmin returns an Admin that can only read metadata and the offsets of partitions.
func newAdmin(c Config, client cuttable) *Admin {
	log := c.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	return &Admin{client: client, log: log, cluster: c.Cluster, names: c.Names, turn: make(chan struct{}, 1)}
}

// Close ends the connections.
func (a *Admin) Close() error { return a.admin.Close() }

// inTurn runs a call of sarama's, which takes no context, when it is its turn, and gives up waiting when ctx ends.
func inTurn[T any](ctx context.Context, a *Admin, call func() (T, error)) (T, error) {
	type result struct {
		v   T
		err error
	}
	select {
	case a.turn <- struct{}{}:
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
	done := make(chan result, 1)
	go func() {
		defer func() { <-a.turn }()
		v, err := call()
		done <- result{v, err}
	}()
	select {
	case r := <-done:
		return r.v, classify(r.err)
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
}

// settling is how long a read puts up with partitions that have no leader yet: right after a topic was made, a broker that the
// metadata names as leader may not know it for some 100 ms, and an election takes seconds. What lasts longer is the caller's to see.
const settling = 10 * time.Second

// within repeats an idempotent call while another broker may take over from one that has failed.
func within[T any](ctx context.Context, a *Admin, call func() (T, error)) (T, error) {
	return repeat(ctx, a, 0, call)
}

// settled is within that also waits for a single broker, unless the Admin is closed.
func settled[T any](ctx context.Context, a *Admin, call func() (T, error)) (T, error) {
	return repeat(ctx, a, settling, call)
}

func repeat[T any](ctx context.Context, a *Admin, atLeast time.Duration, call func() (T, error)) (T, error) {
	began := time.Now()
	for attempt := 0; ; attempt++ {
		wait := backoff.Policy{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}.Delay(attempt)
		v, err := inTurn(ctx, a, call)
		isSettling := errors.Is(err, ErrUnavailable) && !a.client.dialer.isClosed() && time.Since(began)+wait < atLeast
		if !isSettling && !a.client.mayFailOver(err, began) || backoff.Sleep(ctx, wait) != nil {
			return v, err
		}
	}
}

// Partitions returns how many partitions a topic has, ErrUnknownTopic when it does not exist. It asks the brokers each time.
func (a *Admin) Partitions(ctx context.Context, topic string) (int32, error) {
	count := func() (int32, error) {
		if err := a.client.RefreshMetadata(topic); err != nil {
			return 0, onTopic.needs("Describe", topic, err)
		}
		list, err := a.client.Partitions(topic)
		if err != nil {
			return 0, err
		}
		for _, n := range list {
			if _, err := a.client.Leader(topic, n); err != nil {
				return 0, err
			}
		}
		return int32(len(list)), nil
	}
	return whileSpreading(ctx, a, []string{topic}, func() (int32, error) { return within(ctx, a, count) })
}

// GrowTopic gives a topic as many partitions, unless it has them, and waits until they have leaders.
func (a *Admin) GrowTopic(ctx context.Context, topic string, partitions int32) error {
	n, err := a.Partitions(ctx, topic)
	if err != nil || n >= partitions {
		return err
	}
	_, err = within(ctx, a, func() (struct{}, error) { return struct{}{}, a.admin.CreatePartitions(topic, partitions, nil, false) })
	for err == nil && n < partitions {
		if n, err = a.Partitions(ctx, topic); err == nil {
			_, err = a.ListOffsets(ctx, topic, Latest)
		}
		if errors.Is(err, ErrUnavailable) {
			n, err = 0, ctx.Err()
		}
	}
	if err != nil {
		return fmt.Errorf("cannot grow topic %s from %d to %d partitions: %w", topic, n, partitions,
			onTopic.needs("Alter", topic, err))
	}
	return nil
}

// Topics returns the names of all topics, sorted.
func (a *Admin) Topics(ctx context.Context) ([]string, error) {
	topics, err := a.TopicSizes(ctx)
	return slices.Sorted(maps.Keys(topics)), err
}

// TopicSizes returns how many partitions topics have: those of the named ones that are there, or all. Unlike Partitions it asks once for all, and does not look
// whether they have leaders.
func (a *Admin) TopicSizes(ctx context.Context, topics ...string) (map[string]int32, error) {
	resp, err := a.metadata(ctx, topics)
	if err != nil {
		return nil, err
	}
	out := make(map[string]int32, len(resp.Topics))
	for _, t := range resp.Topics {
		switch {
		case t.Err == sarama.ErrUnknownTopicOrPartition:
		case t.Err != sarama.ErrNoError && len(topics) > 0:
			return nil, fmt.Errorf("topic %s: %w", t.Name, onTopic.needs("Describe", t.Name, kerror(t.Err)))
		default:
			out[t.Name] = int32(len(t.Partitions))
		}
	}
	return out, nil
}

// metadata asks any broker about topics; without one: about all.
func (a *Admin) metadata(ctx context.Context, topics []string) (*sarama.MetadataResponse, error) {
	return settled(ctx, a, func() (*sarama.MetadataResponse, error) { return a.askMetadata(topics) })
}

func (a *Admin) askMetadata(topics []string) (*sarama.MetadataResponse, error) {
	b := a.client.LeastLoadedBroker()
	if b == nil {
		return nil, sarama.ErrOutOfBrokers
	}
	resp, err := b.GetMetadata(sarama.NewMetadataRequest(a.client.Config().Version, topics))
	if err != nil {
		_ = b.Close() // the next try connects anew
		return nil, err
	}
	if len(resp.Brokers) == 0 { // a broker that just starts knows nothing yet, no topic either (KAFKA-7924)
		return nil, sarama.ErrOutOfBrokers
	}
	return resp, nil
}

// Refresh has the Admin learn anew which partitions topics have, and who leads them: ListOffsets and CommittedEnds go by what it knows.
func (a *Admin) Refresh(ctx context.Context, topics ...string) error {
	if len(topics) == 0 {
		return nil
	}
	refresh := func() (struct{}, error) { return struct{}{}, a.client.RefreshMetadata(topics...) }
	_, err := whileSpreading(ctx, a, topics, func() (struct{}, error) { return within(ctx, a, refresh) })
	return err
}

// DeleteTopic deletes a topic; one that is not there is no error.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	_, err := within(ctx, a, func() (struct{}, error) { return struct{}{}, a.admin.DeleteTopic(topic) })
	if errors.Is(err, ErrUnknownTopic) {
		return nil
	}
	return onTopic.needs("Delete", topic, err)
}

// Where to ask ListOffsets for.
const (
	Earliest = sarama.OffsetOldest
	Latest   = sarama.OffsetNewest
)

// ListOffsets returns, for each partition of a topic, its first offset (Earliest) or the one that the next record will have
// (Latest; open transactions included).
func (a *Admin) ListOffsets(ctx context.Context, topic string, at int64) (map[TopicPartition]int64, error) {
	return a.offsets(ctx, topic, at, sarama.ReadUncommitted)
}

// CommittedEnds returns, for each partition of a topic, the offset before which every transaction is decided.
func (a *Admin) CommittedEnds(ctx context.Context, topic string) (map[TopicPartition]int64, error) {
	return a.offsets(ctx, topic, Latest, sarama.ReadCommitted)
}

// offsets asks each leader once for all that it leads.
func (a *Admin) offsets(ctx context.Context, topic string, at int64, level sarama.IsolationLevel) (map[TopicPartition]int64, error) {
	return aboutTopic(ctx, a, topic, func() (map[TopicPartition]int64, error) {
		list, err := a.client.Partitions(topic)
		if err != nil {
			return nil, onTopic.needs("Describe", topic, err)
		}
		led := map[*sarama.Broker][]int32{}
		for _, n := range list {
			b, err := a.client.Leader(topic, n)
			if err != nil {
				return nil, fmt.Errorf("cannot read the offset of %s-%d: %w", topic, n, err)
			}
			led[b] = append(led[b], n)
		}
		out := make(map[TopicPartition]int64, len(list))
		for b, parts := range led {
			if err := offsetsOf(b, topic, parts, at, level, out); err != nil {
				_ = a.client.RefreshMetadata(topic) // another one may lead by now
				return nil, err
			}
		}
		return out, nil
	})
}

// offsetsOf asks the leader of partitions.
func offsetsOf(b *sarama.Broker, topic string, parts []int32, at int64, level sarama.IsolationLevel, out map[TopicPartition]int64) error {
	req := sarama.NewOffsetRequest(sarama.V2_8_0_0)
	req.IsolationLevel = level
	for _, n := range parts {
		req.AddBlock(topic, n, at, 1)
	}
	resp, err := b.GetAvailableOffsets(req)
	if err != nil {
		return fmt.Errorf("cannot read the offsets of %s: %w", topic, err)
	}
	for _, n := range parts {
		block := resp.GetBlock(topic, n)
		if block == nil {
			return sarama.ErrIncompleteResponse
		}
		if block.Err != sarama.ErrNoError {
			return fmt.Errorf("cannot read the offset of %s-%d: %w", topic, n, onTopic.needs("Describe", topic, block.Err))
		}
		out[TopicPartition{topic, n}] = block.Offset
	}
	return nil
}

// TopicSettings returns a topic's configuration, defaults included.
func (a *Admin) TopicSettings(ctx context.Context, topic string) (map[string]string, error) {
	return aboutTopic(ctx, a, topic, func() (map[string]string, error) {
		asked := []*sarama.ConfigResource{{Type: sarama.TopicResource, Name: topic}}
		found, err := a.admin.DescribeConfigs(asked, sarama.DescribeConfigsOptions{})
		out := map[string]string{}
		for _, r := range found {
			if r.ErrorCode != sarama.ErrNoError {
				return nil, fmt.Errorf("cannot read the settings of topic %s: %w", topic,
					onTopic.needs("DescribeConfigs", topic, kerror(r.ErrorCode)))
			}
			for _, e := range r.Configs {
				out[e.Name] = e.Value
			}
		}
		return out, err
	})
}

// DeleteRecords deletes what partitions hold before an offset each.
func (a *Admin) DeleteRecords(ctx context.Context, topic string, before map[int32]int64) error {
	_, err := within(ctx, a, func() (struct{}, error) {
		err := a.admin.DeleteRecords(topic, before)
		if err != nil {
			_ = a.client.RefreshMetadata(topic) // the leader may have changed
		}
		return struct{}{}, err
	})
	if err != nil {
		return fmt.Errorf("cannot delete records of topic %s: %w", topic, onTopic.needs("Delete", topic, err))
	}
	return nil
}

// ClusterID returns the id that the brokers give their cluster; empty when they have none.
func (a *Admin) ClusterID(ctx context.Context) (string, error) {
	resp, err := a.metadata(ctx, nil)
	if err != nil || resp.ClusterID == nil {
		return "", err
	}
	return *resp.ClusterID, nil
}
