package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// Who reads a group's offsets waits for what is open, not for a moment in which none of its tasks has a transaction. (The embedded broker does not tell whose
// transaction it is.)
func TestGroupOffsetsOfBusyTasks(t *testing.T) {
	t.Parallel()
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	ctx, cancel := testkit.Context(t, 20*time.Second)
	defer cancel()
	name, a := topic(t, c, 2)
	group := testkit.UniqueName("busy")
	var tasks [2]*kafka.Producer
	at := func(n int, offset int64) map[kafka.TopicPartition]int64 {
		return map[kafka.TopicPartition]int64{{Topic: name, Partition: int32(n)}: offset}
	}
	for n := range tasks {
		p, err := kafka.NewProducer(ctx, c, testkit.UniqueName("busy"), kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.End(context.WithoutCancel(ctx)) })
		p.AddOffsets(group, at(n, 1))
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
		tasks[n] = p
	}
	if err := tasks[0].Hold(ctx, group, at(0, 2)); err != nil {
		t.Fatal(err)
	}
	read := make(chan map[kafka.TopicPartition]int64, 1)
	go func() {
		got, err := a.GroupOffsets(ctx, group)
		if err != nil {
			t.Error(err)
		}
		read <- got
	}()
	select {
	case got := <-read:
		t.Fatalf("read %v while a transaction is open", got)
	case <-time.After(time.Second):
	}
	if err := tasks[1].Hold(ctx, group, at(1, 2)); err != nil {
		t.Fatal(err)
	}
	if err := tasks[0].Commit(ctx); err != nil {
		t.Fatal(err)
	}
	select {
	case got := <-read:
		if len(got) != 2 || got[kafka.TopicPartition{Topic: name}] != 2 || got[kafka.TopicPartition{Topic: name, Partition: 1}] != 1 {
			t.Errorf("read %v, want offsets 2 and 1", got)
		}
	case <-time.After(5 * time.Second):
		t.Error("waits for a transaction that began later")
	}
}
