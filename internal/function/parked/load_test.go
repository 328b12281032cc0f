package parked

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

// A user lists the parked rows just after a retry, while the task deletes the entries that have passed.
func TestLoadWhileEntriesAreDeleted(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	broker, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	check(err)
	defer broker.Close()
	config := kafka.Config{Brokers: []string{broker.Addr()}}
	admin, err := kafka.NewAdmin(ctx, config)
	check(err)
	defer admin.Close()
	log := NewLog("out", "secret")
	check(admin.EnsureTopic(ctx, log.Topic, kafka.TopicConfig{Partitions: 1, Replication: 1}))
	producer, err := kafka.NewProducer(ctx, config, "", kafka.ProducerOptions{})
	check(err)
	defer producer.Close()
	id := QueueID{Table: "s.t"}
	for round := range int64(60) {
		check(producer.Send(ctx, []kafka.Message{log.Append(id, kafka.Fetched{}, 0), log.Status(log.Get(id))}))
		check(producer.Commit(ctx))
		deleted := make(chan error)
		go func() {
			time.Sleep(time.Duration(round) * 20 * time.Microsecond) // reaches each phase of the load
			deleted <- admin.DeleteRecords(ctx, log.Topic, map[int32]int64{0: 2 * round})
		}()
		loaded := NewLog("out", "secret")
		err := loaded.Load(ctx, config, admin)
		check(<-deleted)
		check(err)
		if q := loaded.Get(id); q == nil || q.Waiting != round+1 {
			t.Fatalf("round %d: loaded %+v", round, q)
		}
	}
}
