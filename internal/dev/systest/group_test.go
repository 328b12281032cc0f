package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A sink whose consumer group is in use elsewhere, as where the connector still runs at Kafka Connect, says so and writes nothing; it begins when the group is free.
func TestGroupInUseElsewhere(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	broker, topic, name := testkit.Kafka(t), testkit.UniqueName("numbers"), testkit.UniqueName("sink")
	produceNumbers(ctx, t, broker, topic, 0, 3)
	other, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumerGroup("connect-"+name), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if f := other.PollFetches(ctx); f.Err() != nil {
		t.Fatal(f.Err())
	}
	_, c := nodes(t, 1, "--brokers", broker, "--offsets-topic", testkit.UniqueName("offsets"))
	file := filepath.Join(t.TempDir(), "lines")
	create(ctx, t, c, name, map[string]string{"connector.class": "FileStreamSink", "topics": topic, "file": file, "restart.backoff.ms": "100"})
	testkit.Eventually(t, 30*time.Second, "the status says who is in the way", func() error {
		s, err := c.Status(ctx, name)
		if err != nil || len(s.Tasks) == 0 || !strings.Contains(s.Tasks[0].Trace, "consumer group connect-"+name+" has members elsewhere (1): stop the connector") {
			return fmt.Errorf("%+v, %w", s, err)
		}
		return nil
	})
	if _, err := os.Stat(file); err == nil {
		t.Error("it has begun to write")
	}
	other.Close()
	testkit.Eventually(t, 30*time.Second, "each record once", func() error {
		b, err := os.ReadFile(file)
		if err != nil || strings.Count(string(b), "\n") != 3 {
			return fmt.Errorf("%q, %w", b, err)
		}
		return nil
	})
}
