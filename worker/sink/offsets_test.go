package sink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

func TestCommitStoresOnlyDurableOffsets(t *testing.T) {
	type offsets = map[kafka.TopicPartition]int64
	d, a, in := bench(t)
	tables := newCatalog(d, nil, store{})
	k := newOffsetKeeper(d, &target{}, a, tables, offsets{in: 2}, offsets{in: 1})
	commits := func(when string, offset int64, note string) {
		t.Helper()
		if err := k.commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		group, err := a.GroupCommitted(t.Context(), d.Settings.Group)
		if got := group[in]; err != nil || got.Offset != offset || got.Note != note {
			t.Errorf("%s: the group has %+v, %v; want offset %d with note %q", when, got, err, offset, note)
		}
	}
	commits("at the start", 2, "1")
	if got := k.restartOffset(in); got != 1 {
		t.Errorf("the next task can start at %d, want the target's offset 1", got)
	}

	k.done[in], k.held = 5, map[connectors.TopicPartition]int64{connectors.TopicPartition(in): 3}
	commits("with gathered records", 3, "1")

	k.held, k.own[in] = nil, 4
	suspended := &hold{From: 4, Next: 4}
	tables.named(in, "").Holds = []*hold{suspended}
	commits("with a suspended partition", 4, "4")

	suspended.Closed = true
	k.joins = true
	commits("as a member of the group", 4, "4")

	k.joins = false
	commits("after the catch-up", 5, "4")
}

func TestCommitNeedsTheLease(t *testing.T) {
	d, a, in := bench(t)
	d.Lease = runner.NewLease(runner.Faults{}).Hold()
	k := newOffsetKeeper(d, &target{}, a, newCatalog(d, nil, store{}), map[kafka.TopicPartition]int64{in: 2}, nil)
	if err := k.commit(t.Context()); !connectors.IsRetriable(err) {
		t.Errorf("got %v, want a retriable error", err)
	}
	if group, err := a.GroupOffsets(t.Context(), d.Settings.Group); err != nil || len(group) > 0 {
		t.Errorf("the group has %v, %v", group, err)
	}
}
