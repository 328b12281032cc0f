package sink

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// sharedTarget lists the calls of task 0. A helper has written its block 1.
type sharedTarget struct {
	target
	loadSharer
	calls []string
}

func (s *sharedTarget) OfferLoad(_ context.Context, _ connectors.TopicPartition, from int64, first int32) error {
	s.calls = append(s.calls, fmt.Sprintf("offer %d in block %d", from, first))
	return nil
}

func (s *sharedTarget) WithdrawLoad(context.Context, connectors.TopicPartition) error {
	s.calls = append(s.calls, "withdraw")
	return nil
}

func (s *sharedTarget) TakeBlock(_ context.Context, _ connectors.TopicPartition, block int32) (bool, error) {
	s.calls = append(s.calls, fmt.Sprint("take ", block))
	return block == 1, nil
}

func TestLoadIsSharedUntilItEnds(t *testing.T) {
	lease := runner.NewLease(runner.Faults{})
	lease.Extend(lease.Term(), time.Now(), time.Hour)
	d, task, in := runner.Deps{Pipeline: "p", Lease: lease.Hold()}, &sharedTarget{}, kafka.TopicPartition{Topic: "in"}
	s := &sharing{Deps: d, tables: newCatalog(d, nil, store{})}
	if err := s.beginSharing(t.Context(), task, []kafka.TopicPartition{in}, true); err != nil {
		t.Fatal(err)
	}
	offer := func(done int64, isStaged, hasQueued bool) {
		t.Helper()
		if err := s.offerLoad(t.Context(), map[kafka.TopicPartition]int64{in: done}, isStaged, hasQueued); err != nil {
			t.Fatal(err)
		}
	}
	a := s.tables.named(in, "a")
	a.Begun = 1
	offer(60, true, false)
	offer(65, false, true)
	offer(70, false, false)

	var msgs []kafka.Fetched
	for _, offset := range []int64{70, 71, 128} {
		m := streamMessage("a", offset)
		m.Headers = append(m.Headers, kafka.Header{Key: tableevent.SnapshotHeader, Value: []byte("true")})
		msgs = append(msgs, *m)
	}
	if helped, err := s.takeBlocks(t.Context(), msgs, true); err != nil || helped.has(&msgs[0]) {
		t.Errorf("a catch-up gets %+v, %v", helped, err)
	}
	helped, err := s.takeBlocks(t.Context(), msgs, false)
	if err != nil || !helped.has(&msgs[1]) || helped.has(&msgs[2]) {
		t.Errorf("the normal reading gets %+v, %v", helped, err)
	}

	a.Ended, a.Loaded = 130, 130
	offer(130, false, false)
	want := []string{"withdraw", "offer 70 in block 1", "take 1", "take 2", "withdraw"}
	if !slices.Equal(task.calls, want) || s.sharesLoad() {
		t.Errorf("got calls %q, want %q; still shared: %v", task.calls, want, s.sharesLoad())
	}
}
