package kafka

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/network/backoff"
)

// Each broker learns of a new topic at its own pace, and calls it unknown until then. This file keeps
// that from failing a task.

// spreadLimit bounds the wait for all brokers to know a new topic.
const spreadLimit = 5 * time.Second

// knownBy asks each broker about topics, and ignores the brokers that do not answer. some means that
// each topic is known to at least one broker, and all that no broker lacks any of them.
func (a *Admin) knownBy(ctx context.Context, topics ...string) (some, all bool) {
	ctx, cancel := context.WithTimeout(ctx, spreadLimit)
	defer cancel()
	answers, _ := inTurn(ctx, a, func() (answers []*sarama.TopicMetadata, _ error) {
		for _, b := range a.client.Brokers() {
			_ = b.Open(a.client.Config()) // no error when it is open
			resp, err := a.client.awake(b).GetMetadata(sarama.NewMetadataRequest(a.client.Config().Version, topics))
			if err == nil {
				answers = append(answers, resp.Topics...)
			}
		}
		return answers, nil
	})
	known := map[string]bool{}
	all = true
	for _, answer := range answers {
		if answer.Err == sarama.ErrUnknownTopicOrPartition {
			all = false
		} else {
			known[answer.Name] = true
		}
	}
	return !slices.ContainsFunc(topics, func(topic string) bool { return !known[topic] }), all
}

// awaitSpread returns when all brokers know a new topic, or after spreadLimit.
func (a *Admin) awaitSpread(ctx context.Context, topic string) {
	began := time.Now()
	for a.client.dialer.membership.hasSeveral() && time.Since(began) < spreadLimit {
		if _, all := a.knownBy(ctx, topic); all || backoff.Sleep(ctx, retryPause) != nil {
			return
		}
	}
}

// aboutTopic runs a call about one topic. It retries while the topic has no leader, or while a broker
// does not know it yet.
func aboutTopic[T any](ctx context.Context, a *Admin, topic string, call func() (T, error)) (T, error) {
	return whileSpreading(ctx, a, []string{topic}, func() (T, error) { return settled(ctx, a, call) })
}

// whileSpreading repeats a call that fails with ErrUnknownTopic although other brokers know the topics.
// It returns that error after spreadLimit.
func whileSpreading[T any](ctx context.Context, a *Admin, topics []string, call func() (T, error)) (T, error) {
	began := time.Now()
	for {
		v, err := call()
		if !errors.Is(err, ErrUnknownTopic) || !a.client.dialer.membership.hasSeveral() || time.Since(began) > spreadLimit {
			return v, err
		}
		if some, _ := a.knownBy(ctx, topics...); !some || backoff.Sleep(ctx, retryPause) != nil {
			return v, err
		}
	}
}
