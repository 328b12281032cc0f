package sink

import (
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

// A backlog of 160 MB is less than 1 MB in Kafka. The reader must not fetch it at once.
func TestCompressedBacklog(t *testing.T) {
	r := newRig(t)
	p, err := kafka.NewProducer(t.Context(), r.deps.Kafka, "", kafka.ProducerOptions{Compression: "lz4"})
	r.must(err)
	defer p.Close()
	const total = 320
	value := make([]byte, 512<<10)
	for range total {
		r.must(p.Send(t.Context(), []kafka.Message{{Topic: "s1", Value: value}}))
	}
	r.must(p.Commit(t.Context()))
	r.deps.Settings.MaxBytes = 8 << 20
	in := reader{deps: r.deps}
	r.must(in.seek(t.Context(), map[kafka.TopicPartition]int64{{Topic: "s1"}: 0}))
	defer in.close()
	for read := 0; read < total; {
		msgs, err := in.poll(t.Context(), commitEvery)
		r.must(err)
		if read += len(msgs); len(msgs) > total/2 {
			t.Fatalf("one answer has %d MB", kafka.Size(msgs)>>20)
		}
	}
}
