package source

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/worker/runner"
)

// A source that asks for no tickets still leads its sink by a bounded number of bytes.
func TestLoadWithoutTicketsIsBounded(t *testing.T) {
	const rows, rowBytes, leadRows = 30, 100_000, 3
	b := newBench(t)
	admin, err := kafka.NewAdmin(t.Context(), b.kafka)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	var passed atomic.Int64 // at least the number of rows that the sink has
	var sink sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer sink.Wait()
	defer stop()
	sink.Go(func() {
		tp := kafka.TopicPartition{Topic: "stream"}
		for backoff.Sleep(ctx, 20*time.Millisecond) == nil {
			if ends, _ := admin.ListOffsets(ctx, tp.Topic, kafka.Latest); ends[tp] > passed.Load() {
				next := map[kafka.TopicPartition]kafka.Committed{tp: {Offset: passed.Add(1)}}
				_ = admin.CommitGroup(ctx, b.kafka.Names.Group("sink", ""), next) // a later commit replaces it
			}
		}
	})
	task := &counter{topic: "orders", widths: slices.Repeat([][]int{{rowBytes}}, rows)}
	task.each = func(r *record.Record) {
		r.Headers = snapshotMark
		if lead := int64(task.seq) - passed.Load(); lead > leadRows {
			t.Errorf("the load leads by %d rows", lead)
		}
	}
	settings := runner.Settings{
		Stream: "stream", Readers: []string{"sink=0"},
		Lead:       pacing.Limits{Time: time.Second, Bytes: leadRows * rowBytes},
		MaxRecords: 100, MaxBytes: 8 << 20,
	}
	if err := b.run(t, task, settings); err != nil {
		t.Fatal(err)
	}
}
