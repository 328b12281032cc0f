package kafka_test

import (
	"errors"
	"net/netip"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/kafka"
)

// adminOfLaggingBrokers returns an Admin of two brokers with the topics "new" and "old". The first
// answers about "new" call it unknown, as often as sarama asks within one call.
func adminOfLaggingBrokers(t *testing.T) *kafka.Admin {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "new", "old"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	const lateAnswers = 3
	var answers atomic.Int32
	cluster.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		response := r.ResponseKind().(*kmsg.MetadataResponse)
		for id, addr := range cluster.ListenAddrs() {
			at := netip.MustParseAddrPort(addr)
			response.Brokers = append(response.Brokers,
				kmsg.MetadataResponseBroker{NodeID: int32(id), Host: at.Addr().String(), Port: int32(at.Port())})
		}
		for _, asked := range r.(*kmsg.MetadataRequest).Topics {
			if *asked.Topic == "new" && answers.Add(1) <= lateAnswers {
				unknown := kmsg.MetadataResponseTopic{Topic: asked.Topic, ErrorCode: kerr.UnknownTopicOrPartition.Code}
				response.Topics = append(response.Topics, unknown)
			}
		}
		return response, nil, len(response.Topics) > 0
	})
	a, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: cluster.ListenAddrs()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close() })
	if _, err := a.Partitions(t.Context(), "old"); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestAdminWaitsForBrokersThatLackANewTopic(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(a *kafka.Admin, topic string) error{
		"Refresh": func(a *kafka.Admin, topic string) error { return a.Refresh(t.Context(), "old", topic) },
		"Partitions": func(a *kafka.Admin, topic string) error {
			_, err := a.Partitions(t.Context(), topic)
			return err
		},
		"ListOffsets": func(a *kafka.Admin, topic string) error {
			_, err := a.ListOffsets(t.Context(), topic, kafka.Latest)
			return err
		},
	} {
		a := adminOfLaggingBrokers(t)
		if err := call(a, "new"); err != nil {
			t.Errorf("%s of a new topic: %v", name, err)
		}
		if err := call(a, "missing"); !errors.Is(err, kafka.ErrUnknownTopic) {
			t.Errorf("%s of a missing topic: %v", name, err)
		}
	}
}
