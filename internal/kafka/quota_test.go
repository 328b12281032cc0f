package kafka_test

import (
	"testing"
	"time"

	"github.com/IBM/sarama"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// withQuota returns the config with a client id of its own, which may write so many bytes a second.
func withQuota(t *testing.T, c kafka.Config, rate float64) kafka.Config {
	t.Helper()
	settings := sarama.NewConfig()
	settings.Version = sarama.V2_8_0_0
	admin, err := sarama.NewClusterAdmin(c.Brokers, settings)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.Close() })
	c.ClientID = testkit.UniqueName("quota")
	client := []sarama.QuotaEntityComponent{
		{EntityType: sarama.QuotaEntityClientID, MatchType: sarama.QuotaMatchExact, Name: c.ClientID},
	}
	const key = "producer_byte_rate"
	if err := admin.AlterClientQuotas(client, sarama.ClientQuotasOp{Key: key, Value: rate}, false); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = admin.AlterClientQuotas(client, sarama.ClientQuotasOp{Key: key, Remove: true}, false) })
	return c
}

// A broker enforces a quota by ignoring a connection for some time. Requests that are on their way wait for that time
// to pass, however long it is (KAFKA-16083).
func TestQuota(t *testing.T) {
	t.Parallel()
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	name, a := topic(t, c, 1)
	ctx, cancel := testkit.Context(t, 3*time.Minute)
	defer cancel()
	// The broker averages over 10 s, so it answers 900 KiB with a pause of 20 s.
	p, err := kafka.NewProducer(ctx, withQuota(t, c, 30<<10), "", kafka.ProducerOptions{Compression: "none"})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()

	// The broker learns of the quota a moment after it was set, so the first round may be quick.
	sent := 0
	for took := time.Duration(0); took < kafka.RequestTimeout; sent += 2 {
		start := time.Now()
		for _, size := range []int{900 << 10, 1} {
			if err := p.Send(ctx, []kafka.Message{{Topic: name, Value: make([]byte, size)}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
		took = time.Since(start)
		if sent > 100 {
			t.Fatal("the broker does not enforce the quota")
		}
	}
	if got := readAll(t, c, a, name); len(got) != sent {
		t.Errorf("the topic has %d records, want %d", len(got), sent)
	}
}
