package hosting

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/host/watchdog"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// Machine starts the instances on one worker, for its own tasks and for others. It is safe for
// concurrent use.
type Machine struct {
	mu   sync.Mutex // guards the fields, and the slots
	room fleet.Room
	// displaced has a channel for each slot, which is closed when another task takes the slot.
	displaced map[*fleet.Slot]chan struct{}
	// guards has a *guard as a key for each running instance.
	guards sync.Map
}

// guard passes the end of a lease to a watchdog.
type guard struct {
	mu    sync.Mutex // keeps the deadlines in order
	dog   *watchdog.Watchdog
	lease Lease
}

func (g *guard) update() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dog.Extend(g.lease.end())
}

// UpdateDeadlines tells all watchdogs at once that their leases have become shorter.
func (m *Machine) UpdateDeadlines() {
	for g := range m.guards.Range {
		g.(*guard).update()
	}
}

// NewMachine returns a machine without instances.
func NewMachine(room fleet.Room) *Machine {
	return &Machine{room: room, displaced: map[*fleet.Slot]chan struct{}{}}
}

// Spec describes an instance.
type Spec struct {
	// Version is equal for instances of the same program.
	Version string
	// First marks a task's first instance, which starts even without room.
	First bool
	// Launch starts the process on this worker.
	Launch Launch
	Meter  func(fleet.Sample)
}

// Local is a process that ends with a lease.
type Local struct {
	Process
	displaced, done chan struct{}
	// expired is valid once done is closed.
	expired bool
}

// Start starts an instance for a task, or returns ErrNoRoom.
func (m *Machine) Start(ctx context.Context, unit *clusterv1.Unit, spec Spec, lease Lease) (*Local, error) {
	task := fmt.Sprint(unit.GetConnector(), "-", unit.GetTask())
	slot, displaced := m.admit(fleet.Claim{Task: task, Version: spec.Version, First: spec.First})
	if slot == nil {
		return nil, ErrNoRoom
	}
	process, err := spec.Launch(ctx, func(used fleet.Sample) {
		spec.Meter(used)
		m.mu.Lock()
		defer m.mu.Unlock()
		slot.Observe(used)
	})
	if err != nil {
		m.free(slot)
		return nil, err
	}
	dog, err := watchdog.Start(process.PID(), lease.end())
	if err != nil {
		process.Stop(0)
		m.free(slot)
		return nil, err
	}
	l := &Local{Process: process, displaced: displaced, done: make(chan struct{})}
	g := &guard{dog: dog, lease: lease}
	m.guards.Store(g, nil)
	g.update()  // the lease may have become shorter meanwhile
	go func() { // ends with the process
		l.expired = g.followLease(process)
		m.guards.Delete(g)
		dog.Close()
		process.Stop(0)
		m.free(slot)
		close(l.done)
	}()
	return l, nil
}

func (m *Machine) admit(claim fleet.Claim) (*fleet.Slot, chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	slot, other := m.room.Admit(claim)
	if slot == nil {
		return nil, nil
	}
	if other != nil {
		close(m.displaced[other])
	}
	m.displaced[slot] = make(chan struct{})
	return slot, m.displaced[slot]
}

func (m *Machine) free(slot *fleet.Slot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.room.Remove(slot)
	delete(m.displaced, slot)
}

// followLease extends the watchdog until the process or the lease ends.
func (g *guard) followLease(process Process) (expired bool) {
	for g.lease() > 0 {
		g.update()
		select {
		case <-process.Done():
			return g.dog.Fired()
		case <-time.After(min(2*reportEvery, g.lease()/4+time.Millisecond)):
		}
	}
	return true
}

// Draining is closed when the caller should finish the open calls and stop the process.
func (l *Local) Draining() <-chan struct{} { return l.displaced }

// Done is closed when the process has ended and its room is free.
func (l *Local) Done() <-chan struct{} { return l.done }

// Stop kills the process after grace, and waits for Done.
func (l *Local) Stop(grace time.Duration) {
	l.Process.Stop(grace)
	<-l.done
}

// Failure says how the process has ended. It is ErrLost after the end of the lease.
func (l *Local) Failure() error {
	if l.expired {
		return ErrLost
	}
	return l.Process.Failure()
}

// Worker returns "", which stands for this worker.
func (*Local) Worker() string { return "" }
