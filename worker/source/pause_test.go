package source

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// fed is a source that gives what a test hands it.
type fed struct {
	records chan string
	given   chan string // what Poll has returned
	asked   chan bool   // each call of Poll
}

func (*fed) Open(context.Context, connectors.SourceContext) error { return nil }
func (*fed) Committed(context.Context, connectors.Offset) error   { return nil }
func (*fed) Close() error                                         { return nil }
func (f *fed) Poll(ctx context.Context) (*connectors.Batch, error) {
	select {
	case f.asked <- true:
	default:
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case v := <-f.records:
		defer func() { f.given <- v }()
		return &connectors.Batch{
			Records: []record.Record{{Topic: "fed", Partition: record.AnyPartition, Value: v}},
			Offset:  connectors.Offset{Partition: map[string]any{"source": "fed"}, Position: map[string]any{"last": v}},
		}, nil
	}
}

// What a source finds after its task was paused is written when it is resumed, and not before. What a transaction has
// gathered by then does not wait for more.
func TestPause(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	task := &fed{records: make(chan string), given: make(chan string, 1), asked: make(chan bool, 100)}
	lease := runner.NewLease(runner.Faults{})
	lease.Extend(lease.Term(), time.Now(), time.Hour)
	d := runner.Deps{
		Kafka:        b.kafka,
		ClusterID:    "test",
		OffsetsTopic: b.offset,
		Offsets:      &kafka.OffsetReader{},
		Admins:       &kafka.Admins{},
		Lease:        lease.Hold(),
		Gate:         &runner.Gate{},
		Progress:     runner.NewProgress(),
		Signals:      &runner.Signals{},
		Logger:       slog.New(slog.DiscardHandler),
		Connector:    "fed",
		Tasks:        1,
		Settings:     runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20, Linger: 10 * time.Minute},
	}
	d.Settings.Creation.Default = kafka.TopicConfig{Partitions: 1, Replication: 1}
	enc, err := convert.NewEncoder(convert.Config{Key: convert.String, Value: convert.String})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- Run(ctx, d, task, enc, enc, nil) }()
	defer func() { cancel(); <-ended }()

	find := func(v string) {
		t.Helper()
		select {
		case task.records <- v:
			<-task.given
		case err := <-ended:
			ended <- err
			t.Fatalf("the task has ended: %v", err)
		}
	}
	<-task.asked
	find("before")
	<-task.asked // it polls again when it is paused
	d.Gate.Set(true)
	testkit.Eventually(t, 10*time.Second, "the task rests", func() error {
		if !d.Gate.Resting() {
			return errors.New("it does not")
		}
		return nil
	})
	find("meanwhile")
	for range 20 { // each takes longer than a commit
		if got := fmt.Sprint(b.read(t, "fed")); got != "[before]" {
			t.Fatalf("a paused task has written %s", got)
		}
	}
	d.Gate.Set(false)
	<-task.asked
	find("after")
	<-task.asked
	d.Gate.Set(true)
	testkit.Eventually(t, 10*time.Second, "what was held is written", func() error {
		if got := fmt.Sprint(b.read(t, "fed")); got != "[before meanwhile after]" {
			return errors.New(got)
		}
		return nil
	})
}
