package kafka

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/millrace/millrace/internal/kafka/embedded"
)

// After the topic has grown, an offset can be in another partition than its key's. A reader finds
// it, whether it was written before or after the previous scan.
func TestScanFindsMovedOffsets(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer broker.Close()
	ctx, c := t.Context(), Config{Brokers: []string{broker.Addr()}}
	admin, err := NewAdmin(ctx, c)
	check(err)
	defer admin.Close()
	check(admin.EnsureTopic(ctx, "offsets", TopicConfig{Partitions: 2}))
	producer, err := NewProducer(ctx, c, "", ProducerOptions{})
	check(err)
	defer producer.Close()
	store := func(connector string) {
		key, _ := OffsetKey(connector, nil)
		m := Message{Topic: "offsets", Partition: 1 - PartitionOf(key, 2), Key: key, Value: []byte(`{"at":1}`)}
		check(errors.Join(producer.Send(ctx, []Message{m}), producer.Commit(ctx)))
	}
	var reader OffsetReader
	expect := func(connector string, want bool) {
		t.Helper()
		position, err := reader.Read(ctx, c, admin, "offsets", connector, nil)
		if err != nil || (position != nil) != want {
			t.Errorf("the offset of %s is %v (%v), but stored is %t", connector, position, err, want)
		}
	}
	store("early")
	expect("late", false)
	store("late")
	expect("late", true)
	expect("early", true)
	expect("never", false)
}

func TestScanContinues(t *testing.T) {
	at := func(offset int64) map[TopicPartition]int64 { return map[TopicPartition]int64{{}: offset} }
	scan := newOffsetScan()
	scan.end = at(10)
	scan.keyOf([]byte(`{"b":1, "a":2}`))
	for _, c := range []struct {
		key        string
		first, end int64
		want       bool
	}{{`{}`, 0, 20, true}, {`{"a":2,"b":1}`, 0, 20, false}, {`{}`, 11, 20, false}, {`{}`, 0, 9, false}} {
		if got := scan.canContinue(map[string]bool{c.key: true}, at(c.first), at(c.end)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
