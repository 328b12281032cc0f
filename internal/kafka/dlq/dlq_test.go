package dlq

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/internal/kafka"
)

// A dead letter whose value had no room in its queue is not written back: without one it would delete the row.
func TestReplayNeedsValue(t *testing.T) {
	t.Parallel()
	l := Of(kafka.Fetched{Key: []byte("1"), Headers: []kafka.Header{
		{Key: Prefix + "topic", Value: []byte("orders")},
		{Key: Prefix + "partition", Value: []byte("2")},
		{Key: Prefix + "offset", Value: []byte("7")},
		{Key: Prefix + "value.dropped", Value: []byte("3000000 bytes")},
	}})
	if _, err := (&Replay{}).message(l); err == nil ||
		!strings.Contains(err.Error(), "topic orders, partition 2, offset 7") {
		t.Error(err)
	}
}

// Who has to go on with a replay learns where, in each partition: from the start it would write a part twice.
func TestLeft(t *testing.T) {
	t.Parallel()
	r := &Replay{done: map[int32]int64{0: 41, 2: 8}, ends: map[int32]int64{0: 40, 1: 12, 2: 9}}
	if diff := cmp.Diff(map[int32][2]int64{1: {0, 12}, 2: {8, 9}}, r.Left()); diff != "" {
		t.Error(diff)
	}
}

// Spans of replayed letters hold what was added, in any order, and as few numbers as that needs.
func TestReplayed(t *testing.T) {
	t.Parallel()
	r, want := Replayed{}, map[int64]bool{}
	for _, o := range []int64{5, 3, 4, 9, 7, 8, 5, 0, 1, 12} {
		r.add(1, o)
		want[o] = true
		for at := range int64(15) {
			if r.Has(1, at) != want[at] {
				t.Fatalf("after %d: %d is there: %v; %v", o, at, !want[at], r)
			}
		}
	}
	if diff := cmp.Diff(Replayed{1: {{0, 2}, {3, 6}, {7, 10}, {12, 13}}}, r); diff != "" {
		t.Error(diff)
	}
	r.forget(map[kafka.TopicPartition]int64{{Partition: 1}: 8, {Partition: 2}: 3})
	if diff := cmp.Diff(Replayed{1: {{7, 10}, {12, 13}}}, r); diff != "" {
		t.Error(diff)
	}
}
