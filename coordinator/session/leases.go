package session

import "time"

// leases has the two exceptions from Timing.Lease: long leases for workers on busy machines, and
// the pinned lease of the worker in the only coordinator's process.
type leases struct {
	// stored is the bound in the Raft log, and limit is the longest lease that Grant may give.
	// I1: limit never exceeds a bound that the next leader may read.
	stored, limit time.Duration
	// inherited covers the long leases of earlier leaders.
	inherited grant
	// pinnedID and pinnedBoot name the worker whose lease does not expire. They outlast a leadership.
	pinnedID, pinnedBoot string
}

// longLease is a worker's last request for a lease, and the grant that ends last.
type longLease struct {
	wanted time.Duration
	grant  grant
}

// grant is a lease, and its end on the leader's clock, with the margin.
type grant struct {
	lease time.Duration
	end   time.Time
}

func newGrant(from time.Time, lease time.Duration) grant {
	return grant{lease, from.Add(lease + NewTiming(lease, 0).Margin)}
}

func (g grant) runs() bool { return time.Now().Before(g.end) }

// Grant returns the long lease for a hello or heartbeat that the registry has accepted. With 0,
// the usual lease applies. unmet means that the stored bound is too low for the request.
func (r *Registry) Grant(id, boot string, wanted time.Duration) (lease time.Duration, unmet bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	w := r.workers[id]
	if w == nil || w.boot != boot {
		return 0, false
	}
	if wanted <= r.timing.Lease || r.isPinned(w) {
		wanted = 0
	}
	w.long.wanted = wanted
	lease = min(wanted, r.leases.limit)
	if next := newGrant(w.seen, lease); next.end.After(w.long.grant.end) {
		w.long.grant = next
	}
	return lease, lease < wanted
}

// PlanBound returns the bound to store in the Raft log. It covers all running leases, and the
// workers' requests if allowLong is set. From now on, no grant exceeds it.
func (r *Registry) PlanBound(allowLong bool) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var wanted, running time.Duration
	if r.leases.inherited.runs() {
		running = r.leases.inherited.lease
	}
	for id, w := range r.workers {
		if w.long.grant.runs() {
			running = max(running, w.long.grant.lease)
		}
		if allowLong && r.alive(id) {
			wanted = max(wanted, w.long.wanted)
		}
	}
	bound := max(wanted, running)
	r.leases.limit = min(r.leases.limit, bound)
	return bound
}

// SetBound notes the bound that the Raft log has. A new leader calls it before Lead.
func (r *Registry) SetBound(stored time.Duration, allowLong bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leases.stored, r.leases.limit = stored, 0
	if allowLong {
		r.leases.limit = stored
	}
}

// Pin keeps a worker alive without heartbeats, until Unpin.
func (r *Registry) Pin(id, boot string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leases.pinnedID, r.leases.pinnedBoot = id, boot
}

// Unpin leaves the pinned worker one usual lease from now.
func (r *Registry) Unpin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.workers[r.leases.pinnedID]; w != nil {
		w.seen = time.Now()
	} else if r.awaitsPinned() {
		r.since = time.Now()
	}
	r.leases.pinnedID, r.leases.pinnedBoot = "", ""
}

func (r *Registry) isPinned(w *worker) bool {
	return w.node.GetId() == r.leases.pinnedID && w.boot == r.leases.pinnedBoot
}

// awaitsPinned reports whether the pinned worker has not yet reported its units to this leadership.
func (r *Registry) awaitsPinned() bool {
	id := r.leases.pinnedID
	return id != "" && r.workers[id] == nil && !r.left[id]
}
