package hosting

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/function/fleet"
	"github.com/millrace/millrace/internal/host/watchdog"
)

// Machine starts the instances on one worker, for its own tasks and for others. It is safe for
// concurrent use.
type Machine struct {
	mu   sync.Mutex // guards room and its slots
	room fleet.Room
}

// NewMachine returns a machine without instances.
func NewMachine(room fleet.Room) *Machine { return &Machine{room: room} }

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
	done chan struct{}
	// expired is valid once done is closed.
	expired bool
}

// Start starts an instance, or returns ErrNoRoom.
func (m *Machine) Start(ctx context.Context, spec Spec, lease Lease) (*Local, error) {
	m.mu.Lock()
	if !spec.First && !m.room.Fits(spec.Version) {
		m.mu.Unlock()
		return nil, ErrNoRoom
	}
	slot := m.room.Add(spec.Version)
	m.mu.Unlock()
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
	l := &Local{Process: process, done: make(chan struct{})}
	go func() { // ends with the process
		l.expired = followLease(process, dog, lease)
		dog.Close()
		process.Stop(0)
		m.free(slot)
		close(l.done)
	}()
	return l, nil
}

func (m *Machine) free(slot *fleet.Slot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.room.Remove(slot)
}

// followLease extends the watchdog until the process or the lease ends.
func followLease(process Process, dog *watchdog.Watchdog, lease Lease) (expired bool) {
	for lease() > 0 {
		dog.Extend(lease.end())
		select {
		case <-process.Done():
			return dog.Fired()
		case <-time.After(min(2*reportEvery, lease()/4+time.Millisecond)):
		}
	}
	return true
}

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
