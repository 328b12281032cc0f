package sink

import (
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

func TestReaderAwaitsRestOfTransaction(t *testing.T) {
	r := newRig(t)
	from := reader{deps: r.deps, sequencer: &sequencer{}}
	r.must(from.seek(t.Context(), map[kafka.TopicPartition]int64{{Topic: "s1"}: 0}))
	defer from.close()
	awaitsWriter := func() []string {
		in, err := from.next(t.Context(), func() ([]kafka.Fetched, error) { return from.poll(t.Context(), flowTick) })
		r.must(err)
		return []string{strconv.FormatBool(in.awaitsWriter)}
	}
	for _, rows := range []int{1, 30} { // 30 exceed the sequencer's memory
		r.send("s1", strings.Repeat("a:1 ", rows))
		r.await("the wait", "true", awaitsWriter)
		r.send("s1", ".")
		r.await("its end", "false", awaitsWriter)
	}
}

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
