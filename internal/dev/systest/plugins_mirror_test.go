package systest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// TestMirrorMakerPlugin has MirrorMaker copy a topic and translate a group's offset. That needs the real offsets in
// commitRecord. The group must continue in the copy with the same record, although the offsets differ.
func TestMirrorMakerPlugin(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 8*time.Minute)
	defer cancel()
	broker := testkit.Kafka(t)
	topic, alias := testkit.UniqueName("orders"), testkit.UniqueName("east")
	admin, producer := kafkaClients(ctx, t, broker)
	if err := admin.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1, Replication: 1}); err != nil {
		t.Fatal(err)
	}
	const first, next = 40, 100 // the first record that is copied, and the group's offset
	var msgs []kafka.Message
	for i := range next {
		msgs = append(msgs, kafka.Message{Topic: topic, Value: fmt.Append(nil, i)})
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(producer.Send(ctx, msgs))
	must(producer.Commit(ctx))
	must(admin.DeleteRecords(ctx, topic, map[int32]int64{0: first}))
	must(admin.CommitGroupOffsets(ctx, topic, map[kafka.TopicPartition]int64{{Topic: topic}: next}))

	_, cluster := nodes(t, 1, append(testkit.ConnectPlugins(t, "mirror"), on(broker)...)...)
	const mirror = "org.apache.kafka.connect.mirror.Mirror"
	for class, config := range map[string]map[string]string{
		"java:" + mirror + "SourceConnector": { // Millrace has a connector for this class
			"replication.factor": "1", "offset-syncs.topic.replication.factor": "1", "offset.lag.max": "0",
			"sync.topic.acls.enabled": "false",
		},
		mirror + "CheckpointConnector": {
			"groups": topic, "checkpoints.topic.replication.factor": "1", "emit.checkpoints.interval.seconds": "1",
			"sync.group.offsets.enabled": "true", "sync.group.offsets.interval.seconds": "1",
		},
	} {
		maps.Copy(config, map[string]string{
			"connector.class": class, "topics": topic,
			"source.cluster.alias": alias, "target.cluster.alias": alias + "-copy",
			"source.cluster.bootstrap.servers": broker, "target.cluster.bootstrap.servers": broker,
			"key.converter": "bytes", "value.converter": "bytes",
		})
		create(ctx, t, cluster, testkit.UniqueName("mirror"), config)
	}
	copied := kafka.TopicPartition{Topic: alias + "." + topic}
	testkit.Eventually(t, 3*time.Minute, "the group's offset is translated", func() error {
		offsets, err := admin.GroupOffsets(ctx, topic)
		if _, ok := offsets[copied]; !ok || err != nil {
			return fmt.Errorf("offsets %v, error %w", offsets, err)
		}
		got := topicMessages(ctx, t, broker, copied.Topic)
		if len(got) != next-first || offsets[copied] != got[len(got)-1].Offset+1 {
			return fmt.Errorf("offset %d in a copy of %d records", offsets[copied], len(got))
		}
		return nil
	})
}
