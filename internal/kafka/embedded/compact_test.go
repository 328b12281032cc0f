package embedded_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

const compactedTopic, keys = "compacted", 50

// Transaction n sets key n%keys to n. The broker compacts before nearly every request, also within transactions.
func TestCompactionSurvivesKills(t *testing.T) {
	t.Parallel()
	dir, next, records := t.TempDir(), 0, 0
	for range 20 {
		ctx, kill := context.WithCancel(t.Context())
		c, process := startProcess(ctx, t, dir, compactEvery+"=1ms")
		var values map[string]int
		values, records = readCompacted(t, c)
		for n := max(0, next-keys); n < next; n++ {
			if value, found := values[strconv.Itoa(n%keys)]; !found || value < n {
				t.Fatalf("transaction %d is lost; the topic has %v", n, values)
			}
		}
		p, err := kafka.NewProducer(ctx, c, "writer", kafka.ProducerOptions{Compression: "none"})
		check(t, err)
		for ; next < 2*keys; next++ {
			check(t, setKey(ctx, p, next))
		}
		time.AfterFunc(rand.N(100*time.Millisecond), kill)
		for setKey(ctx, p, next) == nil {
			next++
		}
		_, _ = process.Wait(), p.Close()
	}
	if records >= 2*keys {
		t.Errorf("the topic still has %d records for %d keys", records, keys)
	}
}

// setKey sends two batches, because kfake never compacts the last one.
func setKey(ctx context.Context, p *kafka.Producer, n int) error {
	for _, key := range []string{strconv.Itoa(n % keys), "last"} {
		m := kafka.Message{Topic: compactedTopic, Key: []byte(key), Value: fmt.Append(nil, n)}
		if err := p.Send(ctx, []kafka.Message{m}); err != nil {
			return err
		}
	}
	return p.Commit(ctx)
}

func readCompacted(t *testing.T, c kafka.Config) (values map[string]int, records int) {
	admin, err := kafka.NewAdmin(t.Context(), c)
	check(t, err)
	defer admin.Close()
	check(t, admin.EnsureTopic(t.Context(), compactedTopic,
		kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"cleanup.policy": "compact"}}))
	values = map[string]int{}
	check(t, kafka.ReadToEnd(t.Context(), c, admin, compactedTopic, nil, func(m kafka.Fetched) (err error) {
		records++
		values[string(m.Key)], err = strconv.Atoi(string(m.Value))
		return err
	}))
	return values, records
}
