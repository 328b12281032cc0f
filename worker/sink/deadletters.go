package sink

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// deadLetters writes to the dead letter queue. It connects with the first letter.
type deadLetters struct {
	runner.Deps
	admin    *kafka.Admin
	producer *kafka.Producer // nil until there is a dead letter
	topics   *runner.Topics  // knows how large one may be
}

// send queues a dead letter. It is durable after buried.
func (q *deadLetters) send(ctx context.Context, dead *kafka.Message) error {
	defer q.Live.Enter(runner.WaitBroker)()
	if q.producer == nil {
		if err := q.admin.EnsureTopic(ctx, dead.Topic, q.Settings.DeadTopic); err != nil {
			return fmt.Errorf("cannot use the dead letter queue: %w", err)
		}
		p, err := kafka.NewProducer(ctx, q.Kafka, "", kafka.ProducerOptions{})
		if err != nil {
			return fmt.Errorf("cannot use the dead letter queue: %w", err)
		}
		q.producer, q.topics = p, runner.NewTopics(q.admin, runner.Creation{})
	}
	if err := q.topics.FitLetter(ctx, dead, ""); err != nil {
		return err
	}
	if err := q.producer.Send(ctx, []kafka.Message{*dead}); err != nil {
		return fmt.Errorf("cannot use the dead letter queue: %w", err)
	}
	return nil
}

// buried waits until the dead letters are durable.
func (q *deadLetters) buried(ctx context.Context) error {
	if q.producer == nil {
		return nil
	}
	defer q.Live.Enter(runner.WaitBroker)()
	if err := q.producer.Commit(ctx); err != nil {
		return fmt.Errorf("cannot use the dead letter queue: %w", err)
	}
	return nil
}

func (q *deadLetters) close() {
	if q.producer != nil {
		_ = q.producer.Close()
	}
}
