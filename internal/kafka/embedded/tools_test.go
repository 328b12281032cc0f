package embedded_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/embedded"
)

// Java's AdminClient (Kafka's own tools, kafka-ui, AKHQ) can't read what the library answers to newer versions of
// these requests, so the broker must not offer them: kafka-topics --describe and --create, and kafka-consumer-groups
// --list.
func TestVersionsForJava(t *testing.T) {
	t.Parallel()
	b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	ctx, cancel := testkit.Context(t, 30*time.Second)
	defer cancel()
	answer, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	offered := map[int16]int16{}
	for _, k := range answer.ApiKeys {
		offered[k.ApiKey] = k.MaxVersion
	}
	if v := offered[16]; v != 4 {
		t.Errorf("ListGroups up to version %d", v)
	}
	if v := offered[19]; v != 4 {
		t.Errorf("CreateTopics up to version %d", v)
	}
	if v, there := offered[75]; there {
		t.Errorf("DescribeTopicPartitions up to version %d", v)
	}
	// DescribeQuorum: kafka-metadata-quorum says then that the node does not support it
	if v, there := offered[55]; there {
		t.Errorf("DescribeQuorum up to version %d", v)
	}
	if offered[26] < 5 { // EndTxn
		t.Error("the second transaction protocol is gone")
	}
}

// Each broker has an id of its own, by which a mirror tells two clusters apart, and keeps it.
func TestClusterID(t *testing.T) {
	t.Parallel()
	id := func(dir string) string {
		b, err := embedded.Start(embedded.Options{Addr: "127.0.0.1:0", DataDir: dir})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		a, err := kafka.NewAdmin(t.Context(), kafka.Config{Brokers: []string{b.Addr()}})
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		id, err := a.ClusterID(t.Context())
		if err != nil || id == "" {
			t.Fatalf("id %q: %v", id, err)
		}
		return id
	}
	dir := t.TempDir()
	first := id(dir)
	if again := id(dir); again != first {
		t.Errorf("%s is %s after a restart", first, again)
	}
	if other := id(t.TempDir()); other == first {
		t.Errorf("two clusters are called %s", other)
	}
}
