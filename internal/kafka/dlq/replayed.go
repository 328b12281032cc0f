package dlq

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/kafka"
)

// Replayed are the letters of a queue that were written back: for each partition spans of offsets in order, each from
// its first number up to before its second.
type Replayed map[int32][][2]int64

// noteName is that of the note with Replayed, which lies beside the source offsets.
const noteName = "replayed"

// noteOwner stands for the connector that a note belongs to.
func noteOwner(topic string) string { return "dead letters of " + topic }

// Has reports whether a letter was written back.
func (r Replayed) Has(partition int32, offset int64) bool {
	spans := r[partition]
	i, _ := slices.BinarySearchFunc(spans, offset, func(s [2]int64, o int64) int {
		if s[1] <= o {
			return -1
		}
		return 1
	})
	return i < len(spans) && spans[i][0] <= offset
}

// add notes a letter.
func (r Replayed) add(partition int32, offset int64) {
	if r.Has(partition, offset) {
		return
	}
	spans := r[partition]
	i := 0
	for i < len(spans) && spans[i][1] < offset {
		i++
	}
	switch {
	case i < len(spans) && spans[i][1] == offset:
		spans[i][1]++
		if i+1 < len(spans) && spans[i+1][0] == offset+1 {
			spans[i][1] = spans[i+1][1]
			spans = slices.Delete(spans, i+1, i+2)
		}
	case i < len(spans) && spans[i][0] == offset+1:
		spans[i][0]--
	default:
		spans = slices.Insert(spans, i, [2]int64{offset, offset + 1})
	}
	r[partition] = spans
}

// forget drops what the queue holds no more.
func (r Replayed) forget(first map[kafka.TopicPartition]int64) {
	for tp, at := range first {
		r[tp.Partition] = slices.DeleteFunc(r[tp.Partition], func(s [2]int64) bool { return s[1] <= at })
		if len(r[tp.Partition]) == 0 {
			delete(r, tp.Partition)
		}
	}
}

// ReadReplayed returns what was written back of a queue. notes is the topic of the source offsets.
func ReadReplayed(ctx context.Context, k kafka.Config, notes, topic string) (Replayed, error) {
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	return readReplayed(ctx, k, a, notes, topic)
}

func readReplayed(ctx context.Context, k kafka.Config, a *kafka.Admin, notes, topic string) (Replayed, error) {
	all, err := kafka.ReadNotes(ctx, k, a, notes, noteOwner(topic))
	if err != nil {
		return nil, fmt.Errorf("cannot read the replays of %s: %w", topic, err)
	}
	out := Replayed{}
	if b := all[noteName]; b != nil {
		if err := json.Unmarshal(b, &out); err != nil {
			return nil, fmt.Errorf("cannot read the replays of %s: %w", topic, err)
		}
	}
	return out, nil
}
