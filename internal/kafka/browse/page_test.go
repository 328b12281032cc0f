package browse

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// written is a topic with records in three partitions, many of them in transactions of their own, whose markers take
// offsets, too.
func written(ctx context.Context, t *testing.T, n int) (kafka.Config, *kafka.Admin, string) {
	t.Helper()
	k, topic := kafka.Config{Brokers: []string{testkit.Kafka(t)}}, testkit.UniqueName("browse")
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	if err := a.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 3, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	p, err := kafka.NewProducer(ctx, k, topic, kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	begin := time.Now().Add(-time.Hour).UnixMilli()
	for i := range n {
		m := kafka.Message{
			Topic: topic, Partition: int32(i * i % 3), Key: fmt.Appendf(nil, `{"id":%d}`, i%7),
			Value: fmt.Appendf(nil, `{"n":%d}`, i), TimestampMS: begin + int64(i),
		}
		if err := p.Send(ctx, []kafka.Message{m}); err != nil {
			t.Fatal(err)
		}
		if i%3 == 0 || i == n-1 {
			if err := p.Commit(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Kafka writes the markers a moment after the commit. Until then, pages lack the last transaction.
	testkit.Eventually(t, 30*time.Second, "the markers of the last transaction", func() error {
		written, err := a.ListOffsets(ctx, topic, kafka.Latest)
		if err != nil {
			return err
		}
		committed, err := a.CommittedEnds(ctx, topic)
		for tp, end := range written {
			if err == nil && committed[tp] < end {
				err = fmt.Errorf("committed up to %v of %v", committed, written)
			}
		}
		return err
	})
	return k, a, topic
}

// Pages have each record once, in the order of time over all partitions, in both directions, with and without a key.
func TestPages(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	const n = 100
	k, a, topic := written(ctx, t, n)
	view, err := NewViewer(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		forward bool
		key     string
	}{{false, ""}, {true, ""}, {false, "3"}, {true, `{"id":3}`}} {
		var want, got []string
		for i := range n {
			if x.key == "" || i%7 == 3 {
				want = append(want, fmt.Sprintf(`{"n":%d}`, i))
			}
		}
		if !x.forward {
			slices.Reverse(want)
		}
		q := Query{Topic: topic, Partition: -1, Forward: x.forward, Limit: 13, Bytes: 1 << 20}
		if x.key != "" {
			q.Match, q.Limit = view.ByKey(x.key), 4
		}
		for pages := 0; ; pages++ {
			page, err := Read(ctx, k, a, q)
			if err != nil || len(page.Records) > q.Limit || pages > n {
				t.Fatalf("%+v: %v", page, err)
			}
			for _, m := range page.Records {
				got = append(got, string(m.Value))
			}
			if q.From = page.Next; page.Next == nil {
				break
			}
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%+v: %s", x, diff)
		}
	}
}

// Limits end a page early, and the next one goes on where it ended.
func TestLimits(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	k, a, topic := written(ctx, t, 60)
	q := Query{
		Topic: topic, Partition: -1, Limit: 10, Bytes: 1,
		Match: func(m *kafka.Fetched) bool { return string(m.Value) == `{"n":5}` },
	}
	found, pages := 0, 0
	for ; pages < 100; pages++ {
		page, err := Read(ctx, k, a, q)
		if err != nil {
			t.Fatal(err)
		}
		if found += len(page.Records); page.Next == nil {
			break
		}
		if !page.Limited || page.ReachedMS == 0 || page.Looked == 0 {
			t.Fatalf("%+v", page)
		}
		q.From = page.Next
	}
	if found != 1 || pages < 2 || pages == 100 {
		t.Errorf("%d records on %d pages", found, pages)
	}
	late, end := context.WithTimeout(ctx, 0)
	defer end()
	if _, err := Read(late, k, a, q); err == nil {
		t.Error("no time at all is no error")
	}
}

// What holds no records is read as quickly as anything else.
func TestEmptyTopics(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	k, a, topic := written(ctx, t, 12)
	// Of 12 records, 8 are in partition 1, in 4 transactions.
	// One partition never had a record, one holds nothing any more, and one only a marker.
	before := map[int32]int64{0: 8, 1: 11}
	if err := a.DeleteRecords(ctx, topic, before); err != nil {
		t.Fatal(err)
	}
	for _, forward := range []bool{false, true} {
		began := time.Now()
		page, err := Read(ctx, k, a, Query{Topic: topic, Partition: -1, Forward: forward, Limit: 50, Bytes: 1 << 20})
		if err != nil || len(page.Records) != 0 || page.Next != nil || page.Limited {
			t.Errorf("%+v, %v", page, err)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("an empty topic took %v", took)
		}
	}
}

// A search takes several steps backwards. None of them waits for a fetch at the end of the topic, which a broker holds
// for 500 ms by default.
func TestSearchDoesNotWaitForNewRecords(t *testing.T) { //nolint:paralleltest // it measures time
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	k, a, topic := written(ctx, t, 0)
	p, err := kafka.NewProducer(ctx, k, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	const n = 6000 // six steps
	list := slices.Repeat([]kafka.Message{{Topic: topic, Value: []byte("x")}}, n)
	if err := errors.Join(p.Send(ctx, list), p.Commit(ctx)); err != nil {
		t.Fatal(err)
	}
	q := Query{Topic: topic, Limit: 1, Bytes: 1 << 20, Match: func(*kafka.Fetched) bool { return false }}
	// A busy machine can delay one search, but the waits would delay all.
	testkit.Eventually(t, 20*time.Second, "a search takes less than a second", func() error {
		began := time.Now()
		page, err := Read(ctx, k, a, q)
		if took := time.Since(began); err == nil && (page.Looked != n || took > time.Second) {
			return fmt.Errorf("%d records in %v", page.Looked, took)
		}
		return err
	})
}
