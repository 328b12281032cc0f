package control

import (
	"testing"
	"time"
)

func TestQueuedTableGetsNoOrderAndEndsNoReload(t *testing.T) {
	t.Parallel()
	policy, now := Policy{Every: time.Minute, Compares: true, Repairs: true}, time.Unix(1000, 0)
	for _, queued := range []bool{false, true} {
		facts := Facts{State: TableStreaming, Queued: queued, Running: true, NextID: 8, Served: 7}
		if _, order := Step(Copy{}, policy, facts, now); order.IsOpen() == queued {
			t.Errorf("queued %v: the order is %+v", queued, order)
		}
		reloading := Copy{Phase: Reloading, Cause: UserReload, Order: Order{ID: 7, Action: Reload}}
		if after, _ := Step(reloading, policy, facts, now); (after.Phase == Reloading) != queued {
			t.Errorf("queued %v: the copy is %+v", queued, after)
		}
	}
}
