package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/kafka"
)

func TestCommitWaitsForLoadingCoordinator(t *testing.T) {
	t.Parallel()
	b, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	rejections := 0
	b.ControlKey(int16(kmsg.OffsetCommit), func(r kmsg.Request) (kmsg.Response, error, bool) {
		rejections++
		b.KeepControl()
		if rejections == 8 { // more often than sarama repeats a request
			b.DropControl()
		}
		resp := r.ResponseKind().(*kmsg.OffsetCommitResponse)
		resp.Topics = []kmsg.OffsetCommitResponseTopic{{
			Topic:      "orders",
			Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: kerr.CoordinatorLoadInProgress.Code}},
		}}
		return resp, nil, true
	})
	admin, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: b.ListenAddrs()})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	tp := kafka.TopicPartition{Topic: "orders"}
	if err := admin.CommitGroupOffsets(t.Context(), "g", map[kafka.TopicPartition]int64{tp: 7}); err != nil {
		t.Fatal(err)
	}
	if got, err := admin.GroupOffsets(t.Context(), "g"); err != nil || got[tp] != 7 {
		t.Errorf("offsets %v, %v; want 7", got, err)
	}
}
