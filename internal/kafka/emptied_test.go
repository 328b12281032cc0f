package kafka_test

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// Compaction leaves the last batch of each producer without its records, and a part of a topic may have nothing else: who reads goes on behind it (I5).
func TestEmptiedBatches(t *testing.T) {
	t.Parallel()
	b, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "compacted"))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c := kafka.Config{Brokers: b.ListenAddrs()}
	p, err := kafka.NewProducer(t.Context(), c, "", kafka.ProducerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Send(t.Context(), messages("compacted", 0, 5)); err != nil {
		t.Fatal(err)
	}
	if err := p.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		b.KeepControl()
		req := r.(*kmsg.FetchRequest)
		if len(req.Topics) != 1 || req.Topics[0].Partitions[0].FetchOffset >= 3 {
			return nil, nil, false
		}
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Topic: "compacted", Partitions: []kmsg.FetchResponseTopicPartition{{
			HighWatermark: 5, LastStableOffset: 5, PreferredReadReplica: -1, RecordBatches: emptied(0, 3),
		}}}}
		return resp, nil, true
	})
	ctx, cancel := testkit.Context(t, 10*time.Second)
	defer cancel()
	tp := kafka.TopicPartition{Topic: "compacted"}
	var got []int64
	err = kafka.ReadRange(ctx, c, kafka.ConsumerOptions{}, map[kafka.TopicPartition]int64{tp: 0}, map[kafka.TopicPartition]int64{tp: 5}, func(m kafka.Fetched) error {
		got = append(got, m.Offset)
		return nil
	})
	if err != nil || len(got) != 2 || got[0] != 3 {
		t.Errorf("offsets %v, %v; want 3 and 4", got, err)
	}
}

// emptied is a batch that had n records.
func emptied(first int64, n int32) []byte {
	b := kmsg.RecordBatch{FirstOffset: first, Magic: 2, LastOffsetDelta: n - 1, ProducerID: 7}
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-12))
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}
