package systest

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "late-sink", Kind: connectors.KindSink, Doc: "A sink that commits while it ends.", Spec: chaosSpec,
		KeyConverter: "bytes", ValueConverter: "bytes",
		NewSink: func() connectors.SinkTask { return &lateSink{} },
	})
}

// lateSink takes a second to end, and then reports the first record of the topic numbers as durable.
type lateSink struct{ chaosSink }

func (*lateSink) Begin(context.Context, connectors.Input) (map[connectors.TopicPartition]int64, error) {
	return map[connectors.TopicPartition]int64{}, nil
}

func (*lateSink) Held() map[connectors.TopicPartition]int64 {
	return map[connectors.TopicPartition]int64{{Topic: "numbers"}: 0}
}

func (*lateSink) Finish() {}

func (*lateSink) End(context.Context) map[connectors.TopicPartition]int64 {
	time.Sleep(time.Second)
	return map[connectors.TopicPartition]int64{{Topic: "numbers"}: 1}
}

// The offsets of a stopped connector include its last commit, even if they are read right after the stop.
// With older offsets, millrace migrate would repeat records.
func TestOffsetsOfStoppedConnectorAreFinal(t *testing.T) {
	t.Parallel()
	broker := embeddedBroker(t)
	_, c := sickNodes(t, 1, "--brokers", broker)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	produceNumbers(ctx, t, broker, "numbers", 0, 1)
	create(ctx, t, c, "out", map[string]string{"connector.class": "late-sink", "topics": "numbers"})
	waitTaken(ctx, t, c, 1)
	if err := c.Stop(ctx, "out"); err != nil {
		t.Fatal(err)
	}
	if next := groupOffset(ctx, t, c); next != 1 {
		t.Errorf("the offset is %d, want 1", next)
	}
}
