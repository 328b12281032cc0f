package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/network/backoff"
)

// EnsureTopic makes the topic unless it is there, and waits until its partitions have leaders.
func (a *Admin) EnsureTopic(ctx context.Context, topic string, c TopicConfig) error {
	if err := a.ensureTopic(ctx, topic, c); err != nil || !c.offsets {
		return err
	}
	if err := a.checkCompacted(ctx, topic); err != nil {
		return err
	}
	if a.cluster != nil {
		a.cluster.offsetTopics.Store(topic, true)
	}
	return nil
}

func (a *Admin) ensureTopic(ctx context.Context, topic string, c TopicConfig) error {
	n, err := a.partitionsNow(ctx, topic)
	if err == nil && n > 0 {
		a.tend(ctx, topic, c)
		return nil
	}
	if errors.Is(err, onTopic.denial) { // the topic may exist
		return err
	}
	// A topic without a leader exists, and the user may lack the right to create one.
	if !errors.Is(err, sarama.ErrLeaderNotAvailable) {
		if err := a.createBest(ctx, topic, c); err != nil {
			if n, _ := a.Partitions(ctx, topic); n == 0 { // the first broker may have lacked a new topic
				return fmt.Errorf("cannot create topic %s: %w", topic, onTopic.needs("Create", topic, err))
			}
		}
	}
	for attempt := 0; ; attempt++ {
		n, err := a.partitionsNow(ctx, topic)
		if err == nil && n > 0 {
			// The metadata names a leader before it is ready. Only a ready leader answers ListOffsets.
			if _, err = a.ListOffsets(ctx, topic, Latest); err == nil {
				a.awaitSpread(ctx, topic)
				return nil
			}
		}
		retry := backoff.Policy{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}
		if ended := retry.Wait(ctx, attempt); ended != nil {
			return fmt.Errorf("the new topic %s is not ready: %w", topic, errors.Join(err, ended))
		}
	}
}

// partitionsNow is Partitions without sarama's retries for a missing topic, which take 200 ms.
func (a *Admin) partitionsNow(ctx context.Context, topic string) (int32, error) {
	resp, err := within(ctx, a, func() (*sarama.MetadataResponse, error) { return a.askMetadata([]string{topic}) })
	if err == nil && len(resp.Topics) == 1 && resp.Topics[0].Err == sarama.ErrUnknownTopicOrPartition {
		return 0, kerror(resp.Topics[0].Err)
	}
	return a.Partitions(ctx, topic)
}

// brokersDefault asks for the brokers' default number of partitions or replicas.
const brokersDefault = -1

// createBest creates a topic with as many replicas and optional settings as the brokers accept. All
// topics of Millrace pass here.
func (a *Admin) createBest(ctx context.Context, topic string, c TopicConfig) error {
	plain, optional, err := a.chooseReplicas(ctx, topic, c)
	if err != nil {
		return err
	}
	best := plain
	for name, values := range optional {
		best = withSetting(best, name, values[0])
	}
	refusal := a.create(ctx, topic, best, false)
	if !refusesSettings(refusal) || len(optional) == 0 {
		return refusal
	}
	// Only the text of a refusal names the setting, so the brokers validate each one separately.
	best = plain
	for _, name := range slices.Sorted(maps.Keys(optional)) {
		for _, value := range optional[name] {
			next := withSetting(best, name, value)
			err := a.create(ctx, topic, next, true)
			if err == nil {
				best = next
				break
			}
			if !refusesSettings(err) {
				return err
			}
		}
	}
	err = a.create(ctx, topic, best, false)
	if refusesSettings(err) { // a service may apply its limits only to a real creation
		best = plain
		err = a.create(ctx, topic, best, false)
	}
	if err == nil {
		a.log.Info("the brokers refuse some optional settings of a new topic, so it has only the others",
			"topic", topic, "settings", slices.Sorted(maps.Keys(best.ConfigEntries)), "refusal", refusal)
	}
	return err
}

// chooseReplicas returns a request with the required settings and the number of replicas, and the
// optional settings for that number.
func (a *Admin) chooseReplicas(
	ctx context.Context, topic string, c TopicConfig,
) (plain sarama.TopicDetail, optional map[string][]string, err error) {
	plain = sarama.TopicDetail{NumPartitions: c.Partitions, ReplicationFactor: a.chosenReplicas(c.Replication)}
	if plain.NumPartitions == 0 {
		plain.NumPartitions = brokersDefault
	}
	for name, value := range c.Configs {
		plain = withSetting(plain, name, value)
	}
	optional = c.Optional()
	isChosen := plain.ReplicationFactor > 0
	if isChosen && plain.ReplicationFactor < SafeReplicas {
		return plain, optional, nil
	}
	replicas, inSync := a.defaultsFor(ctx, topic)
	if isChosen {
		replicas = plain.ReplicationFactor
	} else {
		plain.ReplicationFactor = brokersDefault
	}
	// The metadata lacks a broker that is down, but the controller can place a replica on it. So the
	// controller decides how many replicas are possible.
	for n := int16(SafeReplicas); n > max(replicas, 1); n-- {
		trial := plain
		trial.ReplicationFactor = n
		err := a.create(ctx, topic, trial, true)
		if err == nil {
			plain, replicas = trial, n
			break
		}
		if !refusesSettings(err) {
			return plain, nil, err
		}
	}
	// Otherwise a leader whose followers lag would acknowledge records that only its own disk has.
	if _, isSet := c.Configs[minInSync]; !isSet && replicas >= SafeReplicas && inSync < 2 {
		optional[minInSync] = []string{"2"}
	}
	return plain, optional, nil
}

// defaultsFor returns the brokers' default replicas and min.insync.replicas, or 0 where they do not
// tell. A trial needs no right to read the brokers' settings.
func (a *Admin) defaultsFor(ctx context.Context, topic string) (replicas int16, inSync int) {
	result := a.tryDefaults(ctx, topic)
	if result == nil {
		return 0, 0
	}
	if setting := result.Configs[minInSync]; setting != nil && setting.Value != nil {
		inSync, _ = strconv.Atoi(*setting.Value) // 0 stands for unknown
	}
	return max(result.ReplicationFactor, 0), inSync
}

// tryDefaults validates the creation of a topic without settings. It returns nil after an error.
func (a *Admin) tryDefaults(ctx context.Context, topic string) *sarama.CreatableTopicResult {
	result, err := within(ctx, a, func() (*sarama.CreatableTopicResult, error) {
		b, err := a.client.Controller()
		if err != nil {
			return nil, err
		}
		trial := map[string]*sarama.TopicDetail{topic: {NumPartitions: brokersDefault, ReplicationFactor: brokersDefault}}
		resp, err := b.CreateTopics(sarama.NewCreateTopicsRequest(a.client.Config().Version, trial, requestTimeout, true))
		if err != nil {
			return nil, err
		}
		return resp.TopicResults[topic], nil
	})
	if err != nil {
		return nil
	}
	return result
}

func withSetting(d sarama.TopicDetail, name, value string) sarama.TopicDetail {
	entries := map[string]*string{name: &value}
	maps.Copy(entries, d.ConfigEntries)
	d.ConfigEntries = entries
	return d
}

// refusesSettings reports whether the brokers may accept the same request with other settings or replicas.
func refusesSettings(err error) bool {
	return errors.Is(err, sarama.ErrPolicyViolation) || errors.Is(err, sarama.ErrInvalidConfig) ||
		errors.Is(err, sarama.ErrInvalidRequest) || errors.Is(err, sarama.ErrInvalidReplicationFactor)
}

// create creates a topic, or only validates the request. An existing topic is no error.
func (a *Admin) create(ctx context.Context, topic string, d sarama.TopicDetail, validateOnly bool) error {
	_, err := within(ctx, a, func() (struct{}, error) {
		err := a.admin.CreateTopic(topic, &d, validateOnly)
		if te, ok := errors.AsType[*sarama.TopicError](err); ok {
			if te.Err == sarama.ErrTopicAlreadyExists {
				return struct{}{}, nil
			}
			if te.ErrMsg != nil {
				return struct{}{}, fmt.Errorf("%w: %s", te.Err, *te.ErrMsg)
			}
		}
		return struct{}{}, err
	})
	return err
}
