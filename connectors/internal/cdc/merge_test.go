package cdc

import (
	"context"
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestPollMergesSmallBatches(t *testing.T) {
	changeOf := func(b *connectors.Batch) *record.ChangeEvent { return b.Records[0].Value.(*record.ChangeEvent) }
	for name, alterThird := range map[string]func(*connectors.Batch){
		"open transaction": func(b *connectors.Batch) { b.Within = true },
		"note":             func(b *connectors.Batch) { b.Notes = make([]connectors.Offset, 1) },
		"state":            func(b *connectors.Batch) { b.State = make([]connectors.StateEntry, 1) },
		"callback":         func(b *connectors.Batch) { b.Durable = func() {} },
		"event":            func(b *connectors.Batch) { b.Records[0].Value = &connectors.TableEvent{} },
		"loaded row":       func(b *connectors.Batch) { changeOf(b).Source.Snapshot = true },
		"large row":        func(b *connectors.Batch) { changeOf(b).After[0].B = make([]byte, mergeBytesMax) },
	} {
		out, released := make(chan *connectors.Batch, 7), 0
		for _, id := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			b := &connectors.Batch{
				Records: []record.Record{{Topic: id, Value: &record.ChangeEvent{After: make(record.Row, 1)}}},
				Offset:  connectors.Offset{Partition: map[string]any{}, Position: map[string]any{"at": id}},
				Release: func() { released++ },
			}
			if id == "c" {
				alterThird(b)
			}
			out <- b
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		var got []string
		task := &Task{out: out, BatchRows: 3}
		for b, err := task.Poll(ended); err == nil; b, err = task.Poll(ended) {
			for _, r := range b.Records {
				got = append(got, r.Topic)
			}
			got = append(got, fmt.Sprint("@", b.Offset.Position["at"]))
			b.Release()
		}
		if want := "[a b @b c @c d e f @f g @g]"; fmt.Sprint(got) != want || released != 7 {
			t.Errorf("%s: polled %v and released %d batches, want %s and 7", name, got, released, want)
		}
	}
}
