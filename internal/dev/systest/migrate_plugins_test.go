package systest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// TestMigratePlugins moves MongoDB's source and sink with their jars from the real Kafka Connect to here, and back,
// while a collection is written. Millrace has no connector for the source's class. Both connectors use the converters
// of Kafka Connect's workers. The sink inserts each record as a new document, so the copy shows every repeat.
func TestMigratePlugins(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	args, server, brokers := testkit.ConnectPlugins(t, "mongo"), testkit.MongoDB(t), testkit.Kafka(t)
	url := testkit.ConnectInstance(t, "plugin.path="+args[1])
	_, here := nodes(t, 1, append(args, "--brokers", brokers, "--offsets-topic", testkit.UniqueName("offsets"))...)
	db, source, sink := server.Database(t), testkit.UniqueName("source"), testkit.UniqueName("sink")
	const sinkClass = "com.mongodb.kafka.connect.MongoSinkConnector"
	for name, config := range map[string]map[string]string{
		source: {
			"connector.class": "com.mongodb.kafka.connect.MongoSourceConnector", "collection": "orders",
			"publish.full.document.only": "true", "output.format.value": "schema", "output.schema.infer.value": "true",
			"startup.mode": "timestamp", "startup.mode.timestamp.start.at.operation.time": fmt.Sprint(time.Now().Unix() - 1),
			"poll.await.time.ms": "100", "topic.creation.default.partitions": "1",
			"topic.creation.default.replication.factor": "1",
		},
		sink: {
			"connector.class": sinkClass, "collection": "copy", "topics": db.Name() + ".orders",
			"document.id.strategy.overwrite.existing": "true", "consumer.override.isolation.level": "read_committed",
		},
	} {
		config["connection.uri"], config["database"] = server.URL, db.Name()
		if _, err := api.NewClient(url).PutConfig(ctx, name, config); err != nil {
			t.Fatal(err)
		}
	}
	w := writeOn(50*time.Millisecond, func(n int) error {
		_, err := db.Collection("orders").InsertOne(ctx, bson.M{"n": n})
		return err
	})
	copied := func(when string, n int) {
		t.Helper()
		testkit.Eventually(t, 2*time.Minute, "documents are copied "+when, func() error {
			var have []any
			if err := db.Collection("copy").Distinct(ctx, "n", bson.M{}).Decode(&have); len(have) < n {
				return fmt.Errorf("%d of %d: %w", len(have), n, err)
			}
			return nil
		})
	}
	migrate := func(args ...string) string {
		t.Helper()
		return millrace(ctx, t, here, append([]string{"migrate", "kafka-connect", url, "--brokers", brokers}, args...)...)
	}
	copied("by Kafka Connect", w.count()+5)
	set := "connector.class=java:" + sinkClass
	if report := migrate(sink, "--drop", "document.id.strategy.overwrite.existing"); !strings.Contains(report, set) {
		t.Errorf("the report does not offer the sink's jars:\n%s", report)
	}
	migrate(source, "--apply")
	migrate(sink, "--apply", "--set", set)
	copied("by Millrace", w.count()+5)
	migrate(source, "--back")
	migrate(sink, "--back")
	copied("by Kafka Connect again", w.count()+5)
	total := w.stop(t)
	copied("to the end", total)
	if n, err := db.Collection("copy").CountDocuments(ctx, bson.M{}); err != nil || int(n) != total {
		t.Errorf("the copy has %d documents, want %d: %v", n, total, err)
	}
}
