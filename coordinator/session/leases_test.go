package session

import (
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func registerWorker(r *Registry) {
	r.Hello(&clusterv1.Hello{Node: &clusterv1.NodeInfo{Id: "w"}, BootId: "b"})
}

func TestBoundCoversLongLeases(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const long = 6 * time.Second
		r := New(DefaultTiming(), func() {})
		r.Lead()
		registerWorker(r)
		if lease, unmet := r.Grant("w", "b", long); lease != 0 || !unmet {
			t.Fatalf("granted %v before the bound was stored", lease)
		}
		if bound := r.PlanBound(false); bound != 0 {
			t.Fatalf("the bound is %v beside an older coordinator", bound)
		}
		r.SetBound(r.PlanBound(true), true)
		if lease, _ := r.Grant("w", "b", long); lease != long {
			t.Fatalf("granted %v", lease)
		}
		registerWorker(r)
		r.Grant("w", "b", 0)
		time.Sleep(long)
		if !r.Alive("w") || r.PlanBound(true) != long {
			t.Fatal("a shorter lease has replaced a running one")
		}
		time.Sleep(long / 8)
		if r.Alive("w") || r.PlanBound(true) != 0 {
			t.Fatal("the lease does not end")
		}
		registerWorker(r)
		if lease, _ := r.Grant("w", "b", long); lease != 0 {
			t.Fatalf("granted %v while a lower bound is being stored", lease)
		}
	})
}

func TestNewLeaderInheritsLongLeases(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const long = 6 * time.Second
		r := New(DefaultTiming(), func() {})
		r.SetBound(long, true)
		r.Lead()
		registerWorker(r)
		time.Sleep(long)
		if r.Settled() || !r.Alive("w") || r.PlanBound(true) != long {
			t.Fatal("the leader ignores the leases of the previous leader")
		}
		time.Sleep(long / 8)
		if !r.Settled() || r.Alive("w") {
			t.Fatal("the leader waits too long")
		}
	})
}

func TestPinOutlastsLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := New(DefaultTiming(), func() {})
		r.Pin("w", "b")
		r.Lead()
		time.Sleep(time.Hour)
		if r.Settled() {
			t.Fatal("settled without the pinned worker")
		}
		registerWorker(r)
		time.Sleep(time.Hour)
		if !r.Alive("w") || !r.Settled() {
			t.Fatal("the pinned lease has expired")
		}
		r.Unpin()
		time.Sleep(r.timing.Lease)
		if !r.Alive("w") {
			t.Fatal("the worker has no lease after the pin")
		}
		time.Sleep(r.timing.Margin)
		if r.Alive("w") {
			t.Fatal("the lease is still pinned")
		}
	})
}
