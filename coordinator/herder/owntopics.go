package herder

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// storeEvery is how often the leader writes news to its own topics. After failures it waits up to storeBackoffMax.
	storeEvery      = 250 * time.Millisecond
	storeBackoffMax = 8 * time.Second
	// storeTimeout bounds one attempt to read or write such a topic.
	storeTimeout = time.Minute
)

// ownTopic names a topic of the leader. topics.regex never matches it.
func (ka *kafkaAccess) ownTopic(content string) string {
	return ka.Config.Names.Leader(ka.OffsetsTopic, content)
}

// topicWriter writes to a topic of the leader. It belongs to the goroutine of run.
type topicWriter struct {
	kafka    *kafkaAccess
	topic    string
	config   kafka.TopicConfig
	producer *kafka.Producer // nil until there is something to store, and after an error
}

// run calls sync again and again until ctx ends. It calls warn once for each series of failures.
func (w *topicWriter) run(ctx context.Context, sync func(context.Context) error, warn func(error)) {
	defer w.closeProducer()
	retry := backoff.Policy{Min: storeEvery, Max: storeBackoffMax}
	for failures := 0; ; {
		if backoff.Sleep(ctx, retry.Delay(failures)) != nil {
			return
		}
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		err := sync(attempt)
		cancel()
		if err == nil {
			failures = 0
			continue
		}
		w.closeProducer()
		// A single failure is normal: brokers close idle connections.
		if failures++; failures == 3 && ctx.Err() == nil {
			warn(err)
		}
	}
}

// openProducer connects to Kafka unless it is connected, and creates the topic if it is missing.
func (w *topicWriter) openProducer(ctx context.Context) error {
	if w.producer != nil {
		return nil
	}
	k := w.kafka.brokers()
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return err
	}
	defer a.Close()
	if err := a.EnsureTopic(ctx, w.topic, w.config); err != nil {
		return err
	}
	w.producer, err = kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	return err
}

// write returns when Kafka has acknowledged the messages. The producer must be open.
func (w *topicWriter) write(ctx context.Context, messages []kafka.Message) error {
	if err := w.producer.Send(ctx, messages); err != nil {
		return err
	}
	return w.producer.Commit(ctx)
}

func (w *topicWriter) closeProducer() {
	if w.producer != nil {
		_ = w.producer.Close() // everything that counts as stored was acknowledged
		w.producer = nil
	}
}

// cutText shortens a text to a number of characters, and marks the cut.
func cutText(text string, runesMax int) string {
	if runes := []rune(text); len(runes) > runesMax {
		return string(runes[:runesMax]) + "…"
	}
	return text
}
