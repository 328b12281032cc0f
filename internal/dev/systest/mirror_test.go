package systest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// kafka-source copies from a real Kafka: the copy has as many partitions, also when there come to be more, and each record in its own, once, with the node killed on the way.
func TestMirror(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs Kafka, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	from, to := kafka.Config{Brokers: []string{testkit.Kafka(t)}}, kafka.Config{Brokers: []string{embeddedBroker(t)}}
	topic := testkit.UniqueName("mirrored")
	a, err := kafka.NewAdmin(ctx, from)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if err := a.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 3, Configs: map[string]string{"cleanup.policy": "compact"}}); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = a.DeleteTopic(context.Background(), topic) }()
	want := map[int32][]string{}
	write := func(partitions int32) {
		t.Helper()
		p, err := kafka.NewProducer(ctx, from, "", kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		var msgs []kafka.Message
		for i := range partitions * 50 {
			text := fmt.Sprintf("%d of %d", len(want[i%partitions]), i%partitions)
			want[i%partitions] = append(want[i%partitions], text)
			msgs = append(msgs, kafka.Message{Topic: topic, Partition: i % partitions, Key: []byte(text), Value: []byte(text)})
		}
		if err := errors.Join(p.Send(ctx, msgs), p.Commit(ctx)); err != nil {
			t.Fatal(err)
		}
	}
	write(3)
	f, c := nodes(t, 1, "--brokers", to.Brokers[0])
	create(ctx, t, c, "mirror", map[string]string{"connector.class": "kafka-source", "source.cluster.alias": "east", "source.cluster.bootstrap.servers": from.Brokers[0], "topics": topic, "refresh.topics.interval.seconds": "1"})
	running(ctx, t, c)
	target, err := kafka.NewAdmin(ctx, to)
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	copied := func() {
		t.Helper()
		testkit.Eventually(t, 30*time.Second, "all is copied", func() error {
			got := map[int32][]string{}
			if n, err := target.Partitions(ctx, "east."+topic); err != nil || int(n) < len(want) { // it also has the client look anew
				return errors.Join(err, fmt.Errorf("%d partitions, want %d", n, len(want)))
			}
			if err := kafka.ReadToEnd(ctx, to, target, "east."+topic, nil, func(m kafka.Fetched) error { got[m.Partition] = append(got[m.Partition], string(m.Value)); return nil }); err != nil {
				return err
			}
			for p, list := range want {
				if !slices.Equal(got[p], list) {
					return fmt.Errorf("partition %d has %d records, want %d", p, len(got[p]), len(list))
				}
			}
			return nil
		})
	}
	copied()
	if err := a.GrowTopic(ctx, topic, 5); err != nil {
		t.Fatal(err)
	}
	write(5)
	copied()
	f.Nodes[0].Kill()
	write(5)
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	copied()
	if s, err := target.TopicSettings(ctx, "east."+topic); err != nil || s["cleanup.policy"] != "compact" {
		t.Errorf("the copy has cleanup.policy=%s, %v", s["cleanup.policy"], err)
	}
}
