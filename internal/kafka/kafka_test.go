package kafka_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

// brokers runs f against the embedded broker and a real Kafka, side by side.
func brokers(t *testing.T, f func(t *testing.T, c kafka.Config)) {
	t.Helper()
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0", DataDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(b.Close)
		f(t, kafka.Config{Brokers: []string{b.Addr()}})
	})
	t.Run("kafka", func(t *testing.T) {
		t.Parallel()
		f(t, kafka.Config{Brokers: []string{testkit.Kafka(t)}})
	})
}

// protocols runs f against both, with both transaction protocols.
func protocols(t *testing.T, f func(t *testing.T, c kafka.Config)) {
	t.Helper()
	brokers(t, func(t *testing.T, c kafka.Config) {
		for want, c := range map[int]kafka.Config{1: c.FirstProtocol(), 2: c} {
			t.Run(fmt.Sprintf("protocol %d", want), func(t *testing.T) {
				t.Parallel()
				p, err := kafka.NewProducer(t.Context(), c, testkit.UniqueName("which"), kafka.ProducerOptions{})
				if err != nil {
					t.Fatal(err)
				}
				defer p.Close()
				if got := p.Protocol(); got != want {
					t.Fatalf("the producer speaks protocol %d, want %d", got, want)
				}
				f(t, c)
			})
		}
	})
}

func topic(t *testing.T, c kafka.Config, partitions int32) (string, *kafka.Admin) {
	t.Helper()
	a, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	name := testkit.UniqueName("t")
	if err := a.EnsureTopic(t.Context(), name, kafka.TopicConfig{Partitions: partitions, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	return name, a
}

func messages(topic string, from, n int) []kafka.Message {
	out := make([]kafka.Message, n)
	for i := range out {
		out[i] = kafka.Message{Topic: topic, Partition: -1, Key: fmt.Appendf(nil, "k%d", (from+i)%17), Value: fmt.Appendf(nil, "%d", from+i)}
	}
	return out
}

func readAll(t *testing.T, c kafka.Config, a *kafka.Admin, topic string) []kafka.Fetched {
	t.Helper()
	ctx, cancel := testkit.Context(t, 20*time.Second)
	defer cancel()
	var out []kafka.Fetched
	if err := kafka.ReadToEnd(ctx, c, a, topic, nil, func(m kafka.Fetched) error { out = append(out, m); return nil }); err != nil {
		t.Fatal(err)
	}
	return out
}

// What comes to a partition is there at once, also right after something else of it was polled: no request is held without that partition.
func TestPollAtOnce(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		name, _ := topic(t, c, 2)
		p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		k, err := kafka.NewConsumer(t.Context(), c, kafka.ConsumerOptions{MaxWait: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		k.Assign(map[kafka.TopicPartition]int64{{Topic: name, Partition: 0}: 0, {Topic: name, Partition: 1}: 0})
		for i := range 100 {
			if err := p.Send(t.Context(), []kafka.Message{{Topic: name, Partition: int32(i / 3 % 2), Value: []byte("v")}}); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			got, err := k.Poll(ctx)
			cancel()
			if err != nil || len(got) != 1 {
				t.Fatalf("record %d: %d records, %v", i, len(got), err)
			}
		}
	})
}

func TestTransactions(t *testing.T) {
	t.Parallel()
	protocols(t, func(t *testing.T, c kafka.Config) {
		ctx := t.Context()
		name, a := topic(t, c, 3)
		p, err := kafka.NewProducer(ctx, c, "tx-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		group := "g-" + name
		if none, err := a.GroupOffsets(ctx, group); err != nil || len(none) > 0 {
			t.Fatalf("a group that nobody committed to: %v, %v", none, err)
		}
		for i := range 10 {
			if err := p.Send(ctx, messages(name, i*100, 100)); err != nil {
				t.Fatal(err)
			}
			p.AddOffsets(group, map[kafka.TopicPartition]int64{{Topic: name, Partition: 0}: int64(i + 1)})
			if err := p.Commit(ctx); err != nil {
				t.Fatal(err)
			}
		}
		// Sent, not committed, and cut off: never visible.
		if err := p.Send(ctx, messages(name, 5000, 10)); err != nil {
			t.Fatal(err)
		}
		p.AddOffsets(group, map[kafka.TopicPartition]int64{{Topic: name, Partition: 0}: 99})
		_ = p.Close()
		p2, err := kafka.NewProducer(ctx, c, "tx-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p2.Close()
		if err := p2.Send(ctx, messages(name, 1000, 1)); err != nil {
			t.Fatal(err)
		}
		if err := p2.Commit(ctx); err != nil {
			t.Fatal(err)
		}

		seen := map[string]int{}
		lastOf := map[string]int{}
		for _, m := range readAll(t, c, a, name) {
			seen[string(m.Value)]++
			var n int
			_, _ = fmt.Sscan(string(m.Value), &n)
			if n <= lastOf[string(m.Key)]-1 {
				t.Errorf("key %s: %d after %d", m.Key, n, lastOf[string(m.Key)])
			}
			lastOf[string(m.Key)] = n
		}
		if len(seen) != 1001 {
			t.Errorf("%d different messages, want 1001", len(seen))
		}
		for v, n := range seen {
			if n != 1 {
				t.Errorf("message %s is there %d times", v, n)
			}
		}
		offsets, err := a.GroupOffsets(ctx, group)
		if err != nil {
			t.Fatal(err)
		}
		if got := offsets[kafka.TopicPartition{Topic: name, Partition: 0}]; got != 10 {
			t.Errorf("committed offset %d, want 10", got)
		}
		// As sinks do it: without a transaction, into a new group and again.
		tp := kafka.TopicPartition{Topic: name, Partition: 1}
		for _, o := range []int64{3, 5} {
			if err := a.CommitGroupOffsets(ctx, group+"-sink", map[kafka.TopicPartition]int64{tp: o}); err != nil {
				t.Fatal(err)
			}
			if offsets, err := a.GroupOffsets(ctx, group+"-sink"); err != nil || offsets[tp] != o {
				t.Fatalf("sink's offsets %v, %v, want %d", offsets, err, o)
			}
		}
	})
}

func TestFencing(t *testing.T) {
	t.Parallel()
	protocols(t, func(t *testing.T, c kafka.Config) {
		ctx := t.Context()
		name, a := topic(t, c, 1)
		old, err := kafka.NewProducer(ctx, c, "fence-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		if err := old.Send(ctx, messages(name, 0, 5)); err != nil {
			t.Fatal(err)
		}
		fresh, err := kafka.NewProducer(ctx, c, "fence-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer fresh.Close()
		err = old.Commit(ctx)
		if !errors.Is(err, kafka.ErrFenced) {
			t.Errorf("commit of the older producer: %v, want ErrFenced", err)
		}
		if err := old.Send(ctx, messages(name, 5, 5)); !errors.Is(err, kafka.ErrDead) {
			t.Errorf("send after the failure: %v, want ErrDead", err)
		}
		if err := fresh.Send(ctx, messages(name, 100, 3)); err != nil {
			t.Fatal(err)
		}
		if err := fresh.Commit(ctx); err != nil {
			t.Fatal(err)
		}
		if got := readAll(t, c, a, name); len(got) != 3 {
			t.Errorf("%d messages visible, want 3", len(got))
		}
	})
}

// A quiet topic is seen within milliseconds, and the lag of a committed reader reaches zero past control records.
func TestConsumerLatencyAndLag(t *testing.T) {
	brokers(t, func(t *testing.T, c kafka.Config) {
		ctx, cancel := testkit.Context(t, 30*time.Second)
		defer cancel()
		name, _ := topic(t, c, 1)
		p, err := kafka.NewProducer(ctx, c, "lat-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		k, err := kafka.NewConsumer(ctx, c, kafka.ConsumerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer k.Close()
		tp := kafka.TopicPartition{Topic: name, Partition: 0}
		k.Assign(map[kafka.TopicPartition]int64{tp: 0})
		var took []time.Duration
		for i := range 20 {
			time.Sleep(10 * time.Millisecond)
			if err := p.Send(ctx, messages(name, i, 1)); err != nil {
				t.Fatal(err)
			}
			if err := p.Commit(ctx); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			for {
				msgs, err := k.Poll(ctx)
				if err != nil {
					t.Fatal(err)
				}
				if len(msgs) > 0 {
					break
				}
			}
			if i > 2 {
				took = append(took, time.Since(began))
			}
		}
		slices.Sort(took)
		t.Logf("from commit to poll: %v", took)
		if late := took[len(took)-3]; late > 400*time.Millisecond { // once or twice the broker may have been busy
			t.Errorf("from commit to poll %v: the consumer waits for its timer, not for data", late)
		}
		for k.Positions()[tp].Lag != 0 {
			if _, err := k.Poll(ctx); err != nil {
				t.Fatalf("lag stays at %d: %v", k.Positions()[tp].Lag, err)
			}
		}
	})
}

func TestTooLarge(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		name, _ := topic(t, c, 1)
		p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{Compression: "none"})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		err = p.Send(t.Context(), []kafka.Message{{Topic: name, Partition: 0, Value: make([]byte, 3<<20)}})
		if err == nil {
			err = p.Commit(t.Context())
		}
		if !errors.Is(err, kafka.ErrTooLarge) {
			t.Errorf("3 MiB message: %v, want ErrTooLarge", err)
		}
	})
}

// A topic's limit is for batches as they are packed: where no message is too large, smaller batches get through.
func TestSmallBatches(t *testing.T) {
	t.Parallel()
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	a, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	name := testkit.UniqueName("small")
	if err := a.EnsureTopic(t.Context(), name, kafka.TopicConfig{Partitions: 1, Replication: 1, Configs: map[string]string{"max.message.bytes": "50000"}}); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = a.DeleteTopic(context.WithoutCancel(t.Context()), name) }()
	write := func(id, n, size int) error {
		p, err := kafka.NewProducer(t.Context(), c, fmt.Sprint("small-", id, name), kafka.ProducerOptions{})
		if err != nil {
			return err
		}
		defer p.End(t.Context())
		noise := make([]byte, n*size)
		rnd := rand.NewChaCha8([32]byte{})
		_, _ = rnd.Read(noise)
		var list []kafka.Message
		for i := range n {
			list = append(list, kafka.Message{Topic: name, Value: noise[i*size : (i+1)*size]})
		}
		if err := p.Send(t.Context(), list); err != nil {
			return err
		}
		return p.Commit(t.Context())
	}
	var together sync.WaitGroup
	for id := range 8 {
		together.Go(func() { _ = write(id, 2000, 500) })
	}
	together.Wait()
	if n := kafka.BatchBytes(name); n < 10_000 || n > 300_000 {
		t.Errorf("after several refusals at a time batches have up to %d bytes", n)
	}
	for try := 1; ; try++ {
		err := write(0, 2000, 500)
		if err == nil {
			break
		}
		if !kafka.Retriable(err) || try == 4 {
			t.Fatalf("try %d: %v", try, err)
		}
	}
	if err := write(0, 1, 60_000); !errors.Is(err, kafka.ErrTooLarge) || kafka.Retriable(err) {
		t.Errorf("a message that is too large: %v", err)
	}
}

// A message beyond what brokers take in a request, 100 MB, is too large whatever its topic says, and no better another time.
func TestTooLargeForRequest(t *testing.T) {
	// Not beside others: the client's limit is one for the whole process.
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	name, _ := topic(t, c, 1)
	p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{Compression: "none"})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	defer kafka.SmallRequests(500_000)()
	err = p.Send(t.Context(), []kafka.Message{{Topic: name, Partition: 0, Value: make([]byte, 600_000)}})
	if err == nil {
		err = p.Commit(t.Context())
	}
	if !errors.Is(err, kafka.ErrTooLarge) {
		t.Errorf("%v, want ErrTooLarge", err)
	}
}

// A database whose clock is wrong is nothing that passes by itself, and whoever looks learns what to do.
func TestTimeOutOfRange(t *testing.T) {
	t.Parallel()
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	name, _ := topic(t, c, 1)
	p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	err = p.Send(t.Context(), []kafka.Message{{Topic: name, TimestampMS: time.Now().Add(25 * time.Hour).UnixMilli()}})
	if err == nil {
		err = p.Commit(t.Context())
	}
	if !errors.Is(err, kafka.ErrRefused) || !strings.Contains(err.Error(), "message.timestamp.type") {
		t.Errorf("a record from tomorrow: %v", err)
	}
}

// A machine whose clock jumps stamps its records with a time that brokers refuse; its tasks go on when the clock is
// right again.
func TestClockJump(t *testing.T) {
	t.Parallel()
	c := kafka.Config{Brokers: []string{testkit.Kafka(t)}}
	a, err := kafka.NewAdmin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	name := testkit.UniqueName("clock")
	strict := kafka.TopicConfig{
		Partitions:  1,
		Replication: 1,
		Configs:     map[string]string{"message.timestamp.before.max.ms": "1000"},
	}
	if err := a.EnsureTopic(t.Context(), name, strict); err != nil {
		t.Fatal(err)
	}
	for late, passes := range map[time.Duration]bool{10 * time.Second: true, 30 * time.Minute: false} {
		p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		err = p.Send(t.Context(), []kafka.Message{{Topic: name, TimestampMS: time.Now().Add(-late).UnixMilli()}})
		if err == nil {
			err = p.Commit(t.Context())
		}
		_ = p.Close()
		if err == nil || kafka.Retriable(err) != passes {
			t.Errorf("a record of %v ago: retriable %t, %v", late, kafka.Retriable(err), err)
		}
	}
}

// Changes keep their time, unless retention would delete them at once or brokers would refuse them.
func TestRecent(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for ago, kept := range map[time.Duration]bool{
		0: true, 50 * time.Minute: true, 2 * time.Hour: false,
		-5 * time.Minute: true, -25 * time.Hour: false,
	} {
		at := now.Add(-ago).UnixMilli()
		if got := kafka.Recent(at); (got == at) != kept || !kept && got < now.UnixMilli() {
			t.Errorf("%v ago: %v", ago, time.UnixMilli(got))
		}
	}
}

func TestSourceOffsets(t *testing.T) {
	t.Parallel()
	brokers(t, func(t *testing.T, c kafka.Config) {
		ctx := t.Context()
		a, err := kafka.NewAdmin(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		name := testkit.UniqueName("offsets")
		cfg := kafka.OffsetsTopicConfig()
		cfg.Replication = 1
		if err := a.EnsureTopic(ctx, name, cfg); err != nil {
			t.Fatal(err)
		}
		part := map[string]any{"server": "shop"}
		if got, err := kafka.ReadOffset(ctx, c, name, "c1", part); err != nil || got != nil {
			t.Fatalf("empty store: %v, %v", got, err)
		}
		p, err := kafka.NewProducer(ctx, c, "off-"+name, kafka.ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		for i := range 5 {
			key, _ := kafka.OffsetKey("c1", part)
			val, _ := kafka.OffsetValue(map[string]any{"file": "binlog.000001", "pos": i})
			if err := p.Send(ctx, []kafka.Message{{Topic: name, Partition: -1, Key: key, Value: val}}); err != nil {
				t.Fatal(err)
			}
			if err := p.Commit(ctx); err != nil {
				t.Fatal(err)
			}
		}
		got, err := kafka.ReadOffset(ctx, c, name, "c1", part)
		if err != nil || fmt.Sprint(got["pos"]) != "4" || got["file"] != "binlog.000001" {
			t.Errorf("stored offset %v, %v", got, err)
		}
		if got, err := kafka.ReadOffset(ctx, c, name, "c2", part); err != nil || got != nil {
			t.Errorf("another connector's offset: %v, %v", got, err)
		}
		// With more partitions, keys lie elsewhere than those that were written before.
		if err := a.GrowTopic(ctx, name, 2*cfg.Partitions+1); err != nil {
			t.Fatal(err)
		}
		key, _ := kafka.OffsetKey("c1", part)
		if kafka.PartitionOf(key, cfg.Partitions) == kafka.PartitionOf(key, 2*cfg.Partitions+1) {
			t.Fatal("the key lies where it did")
		}
		if got, err := kafka.ReadOffset(ctx, c, name, "c1", part); err != nil || fmt.Sprint(got["pos"]) != "4" {
			t.Errorf("after the topic has grown: %v, %v", got, err)
		}
		for _, want := range []map[string]any{{"pos": 5}, nil} {
			val, _ := kafka.OffsetValue(want)
			if err := p.Send(ctx, []kafka.Message{{Topic: name, Partition: -1, Key: key, Value: val}}); err != nil {
				t.Fatal(err)
			}
			if err := p.Commit(ctx); err != nil {
				t.Fatal(err)
			}
			if got, err := kafka.ReadOffset(ctx, c, name, "c1", part); err != nil || fmt.Sprint(got["pos"]) != fmt.Sprint(want["pos"]) {
				t.Errorf("stored anew: %v, %v, want %v", got, err, want)
			}
		}
		sharedReads(ctx, t, c, a, p, name)
	})
}

// Many readers at a time: each sees what was committed before it asked, whoever it shares a read with.
func sharedReads(ctx context.Context, t *testing.T, c kafka.Config, a *kafka.Admin, p *kafka.Producer, topic string) {
	var r kafka.OffsetReader
	var readers sync.WaitGroup
	for i := range 100 {
		connector := fmt.Sprintf("many%d", i%40)
		part := map[string]any{"i": i}
		key, _ := kafka.OffsetKey(connector, part)
		val, _ := kafka.OffsetValue(map[string]any{"pos": i})
		if err := p.Send(ctx, []kafka.Message{{Topic: topic, Partition: -1, Key: key, Value: val}}); err != nil {
			t.Fatal(err)
		}
		if err := p.Commit(ctx); err != nil {
			t.Fatal(err)
		}
		readers.Go(func() {
			if got, err := r.Read(ctx, c, a, topic, connector, part); err != nil || fmt.Sprint(got["pos"]) != fmt.Sprint(i) {
				t.Errorf("offset of %s %v: %v, %v", connector, part, got, err)
			}
		})
	}
	readers.Wait()
	abandonedRead(ctx, t, c, a, p, topic)
}

// A shared read ends with the last who waits for it. This one waits for a transaction that stays open.
func abandonedRead(ctx context.Context, t *testing.T, c kafka.Config, a *kafka.Admin, p *kafka.Producer, topic string) {
	part := map[string]any{"i": "open"}
	key, _ := kafka.OffsetKey("open", part)
	if err := p.Send(ctx, []kafka.Message{{Topic: topic, Partition: -1, Key: key, Value: []byte("{}")}}); err != nil {
		t.Fatal(err)
	}
	var r kafka.OffsetReader
	testkit.Eventually(t, 10*time.Second, "a read waits for the transaction", func() error {
		short, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		got, err := r.Read(short, c, a, topic, "open", part) // the record may be on its way yet
		if !errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("%v, %w", got, err)
		}
		return nil
	})
	testkit.Eventually(t, 20*time.Second, "the read has ended, and those of the tests beside it", func() error {
		stacks := make([]byte, 1<<20)
		if n := runtime.Stack(stacks, true); bytes.Contains(stacks[:n], []byte("(*OffsetReader).serve")) {
			return errors.New("it goes on")
		}
		return nil
	})
	if err := p.Commit(ctx); err != nil {
		t.Fatal(err)
	}
}

// With and without what the ledger wants to know.
func BenchmarkProducer(b *testing.B) {
	b.Run("plain", func(b *testing.B) { benchmarkProducer(b, false) })
	b.Run("tally", func(b *testing.B) { benchmarkProducer(b, true) })
}

// row is a value that packs as a table's rows do.
func row(i int) []byte {
	text := fmt.Appendf(nil, `{"data":[{"id":"%d","customer_id":"%d","email":"user%d@example.com","price":"%d.%02d","note":"`, i, i*7919%10007, i*31%5003, i*17%1000, i%100)
	for n := range 200 {
		text = append(text, 'a'+byte((i*(n+7)>>3)%26))
	}
	return append(text, `"}],"database":"shop","es":1700000000000,"mysqlType":{"id":"bigint","customer_id":"int","email":"text","price":"decimal(12,2)","note":"text"},"old":null,"pkNames":["id"],"table":"orders","type":"INSERT"}`...)
}

// benchTopic starts a broker with the empty topic b.
func benchTopic(b *testing.B, partitions int32) kafka.Config {
	b.Helper()
	br, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(br.Close)
	c := kafka.Config{Brokers: []string{br.Addr()}}
	a, err := kafka.NewAdmin(b.Context(), c)
	if err != nil {
		b.Fatal(err)
	}
	defer a.Close()
	if err := a.EnsureTopic(b.Context(), "b", kafka.TopicConfig{Partitions: partitions}); err != nil {
		b.Fatal(err)
	}
	return c
}

// BenchmarkConsumer reads 40,000 rows again and again.
func BenchmarkConsumer(b *testing.B) {
	c := benchTopic(b, 1)
	p, err := kafka.NewProducer(b.Context(), c, "", kafka.ProducerOptions{})
	if err != nil {
		b.Fatal(err)
	}
	defer p.Close()
	const rows = 40_000
	for from := 0; from < rows; from += 2000 {
		msgs := messages("b", from, 2000)
		for i := range msgs {
			msgs[i].Value = row(from + i)
		}
		if err := p.Send(b.Context(), msgs); err != nil {
			b.Fatal(err)
		}
	}
	if err := p.Commit(b.Context()); err != nil {
		b.Fatal(err)
	}
	// Each round begins when the broker has answered the last request, which it holds for MaxWait.
	r, err := kafka.NewConsumer(b.Context(), c, kafka.ConsumerOptions{MaxBytes: 2 << 20, MaxWait: time.Millisecond})
	if err != nil {
		b.Fatal(err)
	}
	defer r.Close()
	b.ReportAllocs()
	for b.Loop() {
		r.Assign(map[kafka.TopicPartition]int64{{Topic: "b"}: 0})
		for n := 0; n < rows; {
			msgs, err := r.Poll(b.Context())
			if err != nil {
				b.Fatal(err)
			}
			n += len(msgs)
		}
	}
	b.ReportMetric(float64(rows*b.N)/b.Elapsed().Seconds(), "records/s")
}

func benchmarkProducer(b *testing.B, tally bool) {
	c := benchTopic(b, 4)
	p, err := kafka.NewProducer(b.Context(), c, "bench", kafka.ProducerOptions{Tally: tally})
	if err != nil {
		b.Fatal(err)
	}
	defer p.Close()
	msgs := messages("b", 0, 2000)
	for i := range msgs {
		msgs[i].Value = row(i)
	}
	b.SetBytes(int64(2000 * len(row(0))))
	b.ReportAllocs()
	for b.Loop() {
		if err := p.Send(b.Context(), msgs); err != nil {
			b.Fatal(err)
		}
		if err := p.Commit(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(2000*b.N)/b.Elapsed().Seconds(), "records/s")
}

// A topic that is deleted under its producer is an error that a new beginning mends, not something to wait for for ever.
func TestProduceToDeletedTopic(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"", "writer"} {
		t.Run("transactional id "+id, func(t *testing.T) {
			t.Parallel()
			b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(b.Close)
			c := kafka.Config{Brokers: []string{b.Addr()}}
			ctx, cancel := testkit.Context(t, 40*time.Second)
			defer cancel()
			name, a := topic(t, c, 1)
			p, err := kafka.NewProducer(ctx, c, id, kafka.ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if err := errors.Join(p.Send(ctx, messages(name, 0, 1)), p.Commit(ctx)); err != nil {
				t.Fatal(err)
			}
			if err := a.DeleteTopic(ctx, name); err != nil {
				t.Fatal(err)
			}
			if err = p.Send(ctx, messages(name, 1, 1)); err == nil {
				err = p.Commit(ctx)
			}
			if !errors.Is(err, kafka.ErrUnknownTopic) || !kafka.Retriable(err) {
				t.Errorf("%v", err)
			}
		})
	}
}
