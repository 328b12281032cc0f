package kafkamirror

import (
	"crypto/rand"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

func TestRejections(t *testing.T) {
	addr, topic := testkit.Kafka(t), testkit.UniqueName("rejections")
	cluster := kafka.Config{Brokers: []string{addr}}
	admin, err := kafka.NewAdmin(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	settings := map[string]string{"cleanup.policy": "compact", "max.message.bytes": "100000"}
	if err := admin.EnsureTopic(t.Context(), topic, kafka.TopicConfig{Partitions: 1, Configs: settings}); err != nil {
		t.Fatal(err)
	}
	noise := make([]byte, 1_600_000)
	rand.Read(noise)
	bad := map[string]record.Record{
		"max.message.bytes": {Topic: topic, Key: "k", Value: noise},
		"too large":         {Topic: topic, Key: "k", Value: noise[:150_000]}, // it shares a batch at first
		"needs a key":       {Topic: topic, Value: "x"},
		"invalid topic":     {Topic: "..", Value: "x"},
	}
	good := record.Record{Topic: topic, Key: "k", Value: "x"}
	connectortest.Rejections(t, &sink{}, map[string]string{sinkBrokers: addr}, good, bad)
	n := 0
	err = kafka.ReadToEnd(t.Context(), cluster, admin, topic, nil, func(kafka.Fetched) error { n++; return nil })
	if err != nil || n != 2*len(bad) {
		t.Errorf("the topic has %d messages: %v", n, err)
	}
}
