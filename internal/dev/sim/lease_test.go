package sim

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/worker/runner"
)

func runScript(t *testing.T, f runner.Faults, script func(context.Context, *run)) (r *Report) {
	t.Helper()
	o := Options{Seed: *first, Dir: t.TempDir(), Faults: f, Log: slog.DiscardHandler, script: script}
	if *verbose {
		o.Log = slog.NewTextHandler(t.Output(), nil)
	}
	synctest.Test(t, func(t *testing.T) { r = Run(t.Context(), o) })
	return r
}

func checkScript(t *testing.T, script func(context.Context, *run)) {
	t.Helper()
	if r := runScript(t, runner.Faults{}, script); len(r.Violations) > 0 {
		t.Error(story(r))
	}
}

// startNodes returns when the nodes run the connectors.
func startNodes(ctx context.Context, r *run, nodes ...*node) {
	for _, n := range nodes {
		n.start() //nolint:contextcheck,nolintlint // a process outlives the context
	}
	for l := r.leader(); l == nil || r.reinstate(ctx, l) != ""; l = r.leader() {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(settle)
}

func epochs(r *run) map[unit]uint64 {
	r.history.mu.Lock()
	defer r.history.mu.Unlock()
	out := map[unit]uint64{}
	for u, a := range r.history.owners {
		out[u] = a.epoch
	}
	return out
}

// starve suspends the nodes together for each of the times, and expects that no task restarts.
func starve(r *run, nodes []*node, pauses ...time.Duration) {
	before := epochs(r)
	for _, pause := range pauses {
		for _, n := range nodes {
			n.freeze()
		}
		time.Sleep(pause)
		for _, n := range nodes {
			n.thaw()
		}
		time.Sleep(2 * time.Second)
	}
	if after := epochs(r); len(before) == 0 || !maps.Equal(before, after) {
		r.history.violate("tasks have restarted: epochs %v, then %v", before, after)
	}
}

// isolateLeader cuts the leader off from the other nodes, and expects that its tasks move in time.
func isolateLeader(r *run, limit time.Duration) {
	leader, _ := r.leader().Leader()
	runsTasks := func() bool {
		r.history.mu.Lock()
		defer r.history.mu.Unlock()
		return slices.ContainsFunc(slices.Collect(maps.Values(r.history.owners)), func(a act) bool {
			return a.node == leader.ID
		})
	}
	if !runsTasks() {
		r.history.violate("the leader %s runs no task", leader.ID)
	}
	r.net.change(func() {
		for _, other := range r.names() {
			if other != leader.ID {
				r.net.cut[link{leader.ID, other}], r.net.cut[link{other, leader.ID}] = 1, 1
			}
		}
	})
	time.Sleep(limit)
	if runsTasks() {
		r.history.violate("%s still has tasks after %v", leader.ID, limit)
	}
	r.net.change(func() { clear(r.net.cut) })
}

// A lone node keeps its tasks through a suspension. After others have joined, its lease expires again.
func TestLoneNodeGrows(t *testing.T) {
	t.Parallel()
	script := func(ctx context.Context, r *run) {
		r.grows = true
		startNodes(ctx, r, r.nodes[0])
		starve(r, r.nodes[:1], 8*time.Second)
		startNodes(ctx, r, r.nodes[1:]...)
		isolateLeader(r, 10*time.Second)
	}
	checkScript(t, script)
	if r := runScript(t, runner.Faults{StaysPinned: true}, script); !strings.Contains(story(r), "I1:") {
		t.Errorf("a lease that stays pinned was not caught:\n%s", story(r))
	}
}

// Tasks survive growing delays and the elections that they cause. A new leader waits for long leases.
func TestBusyCluster(t *testing.T) {
	t.Parallel()
	checkScript(t, func(ctx context.Context, r *run) {
		startNodes(ctx, r, r.nodes...)
		setDelay := func(delay time.Duration) {
			r.net.change(func() {
				for _, from := range r.names() {
					for _, to := range r.names() {
						r.net.slow[link{from, to}] = delay
					}
				}
			})
		}
		setDelay(100 * time.Millisecond)
		time.Sleep(2 * time.Second)
		setDelay(0)
		starve(r, r.nodes, time.Second, 2*time.Second, 3*time.Second)
		r.leader().View(func(s *state.State) {
			if bound := s.Cluster().LeaseBoundMs; bound != 6000 {
				r.history.violate("the bound of the leases is %d ms", bound)
			}
		})
		isolateLeader(r, 10*time.Second)
	})
}

// A leader with a long timeout stays in its role after the next election, but renews no lease.
func TestMixedElectionTimeouts(t *testing.T) {
	t.Parallel()
	checkScript(t, func(ctx context.Context, r *run) {
		r.grows, r.nodes[0].electionTimeout = true, 5*time.Second
		startNodes(ctx, r, r.nodes[0])
		startNodes(ctx, r, r.nodes[1:]...)
		isolateLeader(r, 6*time.Second)
	})
}
