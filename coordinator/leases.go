package coordinator

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/state"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// LocalWorker is the worker in a coordinator's process. Its methods must not block.
type LocalWorker interface {
	// BootID returns the id in its hellos.
	BootID() string
	// PinLease keeps its lease from expiring. usual is the length of a lease that is not pinned.
	PinLease(usual time.Duration)
	// UnpinLease leaves it one usual lease from now.
	UnpinLease()
}

// SetLocalWorker names the worker in this process. Its lease does not expire while the cluster has
// no other coordinator, because only this process could then move its tasks (I1).
func (c *Coordinator) SetLocalWorker(w LocalWorker) {
	c.pin.mu.Lock()
	defer c.pin.mu.Unlock()
	c.pin.worker = w
}

// leasePin decides whether the local worker's lease is pinned. The registry pins it before the
// worker does, and unpins it afterwards.
type leasePin struct {
	c *Coordinator

	mu     sync.Mutex // guards the rest
	worker LocalWorker
	// suspended counts the calls of suspend that have not resumed.
	suspended int
}

// offer pins the lease of a worker if it qualifies.
func (p *leasePin) offer(id, boot string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	isLocal := p.worker != nil && p.worker.BootID() == boot
	if isLocal && p.suspended == 0 && p.c.raft.Alone() {
		p.c.sessions.Pin(id, boot)
		p.worker.PinLease(p.c.opts.Timing.Lease)
	}
}

// suspend unpins the lease until resume. It must precede the addition of a coordinator.
func (p *leasePin) suspend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspended++
	if p.worker != nil {
		p.worker.UnpinLease()
		p.c.sessions.Unpin()
	}
}

func (p *leasePin) resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspended--
}

// boundCheckEvery is how often the leader checks whether it can lower the bound.
const boundCheckEvery = time.Second

// leaseBound keeps the length of the longest lease in the Raft log, for the next leader.
type leaseBound struct {
	c    *Coordinator
	wake chan struct{}
	// turn is held during an update or a restore. Both read and replace the cluster's settings.
	turn chan struct{}
}

// read returns the cluster's settings, and whether they can keep a bound.
func (b leaseBound) read() (cluster *commandv1.SetCluster, allowLong bool) {
	b.c.fsm.View(func(s *state.State) {
		cluster = s.Cluster()
		// Until the key exists, makeNodeKey may replace the settings.
		allowLong = len(cluster.GetNodeKey()) > 0
	})
	return cluster, allowLong
}

// load passes the stored bound to the registry. No update may be pending in the log.
func (b leaseBound) load() {
	cluster, allowLong := b.read()
	b.c.sessions.SetBound(time.Duration(cluster.GetLeaseBoundMs())*time.Millisecond, allowLong)
}

// run updates the bound until the leadership ends with ctx.
func (b leaseBound) run(ctx context.Context) {
	for failed := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		case <-time.After(boundCheckEvery):
		}
		failed = b.update(ctx, failed) != nil
	}
}

// update stores the bound if it has changed, or if the outcome of the last update is unknown.
func (b leaseBound) update(ctx context.Context, unsure bool) error {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	cluster, allowLong := b.read()
	bound := b.c.sessions.PlanBound(allowLong)
	if unsure || bound.Milliseconds() != cluster.GetLeaseBoundMs() {
		cluster = proto.CloneOf(cluster)
		cluster.LeaseBoundMs = bound.Milliseconds()
		if err := b.c.setCluster(ctx, cluster); err != nil {
			return err
		}
		b.c.opts.Logger.Info("changed the maximum lease duration", "longest", max(bound, b.c.opts.Timing.Lease))
	}
	b.load()
	return nil
}

// grantLease returns the long lease for an accepted hello or heartbeat in milliseconds, or 0.
func (c *Coordinator) grantLease(id, boot string, wantedMS int64) int64 {
	c.pin.offer(id, boot)
	lease, unmet := c.sessions.Grant(id, boot, time.Duration(wantedMS)*time.Millisecond)
	if unmet {
		poke(c.bound.wake)
	}
	return lease.Milliseconds()
}
