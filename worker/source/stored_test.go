package source

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// A connector that was deleted and made again after its offsets were lost begins anew. It says so, and where it was.
func TestTellAnew(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	s := runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20, Ledger: "ledger"}
	if err := b.run(t, &counter{topic: "numbers", widths: [][]int{{1, 1}, {1}}}, s); err != nil {
		t.Fatal(err)
	}
	a, err := kafka.NewAdmin(t.Context(), b.kafka)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for topic, want := range map[string]bool{"lost": true, b.offset: false} {
		if err := a.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
			t.Fatal(err)
		}
		o := &offsets{
			admin: a,
			Kafka: b.kafka, OffsetsTopic: topic, Offsets: &kafka.OffsetReader{}, Progress: runner.NewProgress(),
			Logger: slog.New(slog.DiscardHandler), Connector: "counter", Epoch: 1, Settings: s,
		}
		if _, err := o.of(t.Context(), map[string]any{"source": "counter"}); err != nil {
			t.Fatal(err)
		}
		o.tellAnew(t.Context())
		said := o.Progress.Message().Detail[runner.NoticeDetail]
		if got := strings.Contains(said, "starts from the beginning") &&
			strings.Contains(said, `"offset":{"batch":2}`); got != want {
			t.Errorf("topic %s: %q", topic, said)
		}
	}
}
