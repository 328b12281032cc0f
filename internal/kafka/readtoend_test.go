package kafka

import (
	"log/slog"
	"testing"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/kafka/embedded"
)

// The embedded broker's compaction moves a topic's start every hour. A task that reads its offsets at that moment must
// try again, and not fail for good.
func TestStartMovesDuringRead(t *testing.T) {
	t.Parallel()
	broker, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer broker.Close()
	c := Config{Brokers: []string{broker.Addr()}}
	cleaner, err := sarama.NewClusterAdmin(c.Brokers, sarama.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer cleaner.Close()
	if err := cleaner.CreateTopic("t", &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false); err != nil {
		t.Fatal(err)
	}
	p, err := NewProducer(t.Context(), c, "", ProducerOptions{Compression: "none"})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	const batches = 20
	for range batches {
		if err = p.Send(t.Context(), []Message{{Topic: "t", Value: make([]byte, 100_000)}}); err == nil {
			err = p.Commit(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	a, err := NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	err = readToEnd(t.Context(), c, ConsumerOptions{MaxBytes: 100_000}, a, "t", nil, func(Fetched) error {
		return cleaner.DeleteRecords("t", map[int32]int64{0: batches - 1})
	})
	if !Retriable(err) {
		t.Errorf("the read ends with %v, want an error that passes", err)
	}
}
