// Package hosting runs the instances of a task's function on any worker.
//
// The task's worker is the owner, and the instance's worker is the host. The owner names only its
// task and a version; the host learns the command from the leader. The host starts the process and
// tunnels its socket. It never reads a change.
//
// I4: a call may move to another instance only when the old process is dead. The host reports ten
// times a second, and the owner answers with the rest of its lease. The host counts this permit from
// the report, and the owner from the answer, so it ends first on the host, and clocks need not agree.
// A watchdog kills the process when the permit or the host's lease ends. An owner that loses
// contact waits for the end of its last permit.
package hosting

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/internal/function/fleet"
)

const (
	reportEvery = 100 * time.Millisecond
	// peerTimeout limits the opening of a connection, and each write of a message.
	peerTimeout = 2 * time.Second
	// messageBytesMax leaves space for the last output of a failed process.
	messageBytesMax = 512 << 10
)

var (
	// ErrNoRoom means that a worker takes no further instance.
	ErrNoRoom = errors.New("the worker has no room for another instance")
	// ErrLost means that a process has ended because of its worker, a lease or the network.
	ErrLost = errors.New("the instance was lost")
	// ErrMemoryLimit matches the failure of a process that has exceeded its memory limit.
	ErrMemoryLimit = errors.New("out of memory")
)

// Lease returns the time left of one term of a worker's lease. It is not positive after its end.
type Lease func() time.Duration

// end reads the clock first, so that a pause makes the result earlier.
func (l Lease) end() time.Time { return time.Now().Add(l()) }

// Process is a process on this worker that leads its group. It is safe for concurrent use.
type Process interface {
	// Addr returns its socket, as unix://PATH.
	Addr() string
	PID() int
	Fenced() bool
	Done() <-chan struct{}
	// Failure says how it has ended.
	Failure() error
	// Stop kills it after grace, and waits for its end.
	Stop(grace time.Duration)
}

// Launch starts a process, and waits until it answers. The process reports its usage to meter.
type Launch func(ctx context.Context, meter func(fleet.Sample)) (Process, error)

// wire is a connection with messages. One goroutine may receive while others send.
type wire struct {
	net.Conn
	in *bufio.Reader
}

func newWire(conn net.Conn) wire { return wire{conn, bufio.NewReader(conn)} }

func (w wire) send(m proto.Message) error {
	var frame bytes.Buffer // one write, so that concurrent messages do not mix
	if _, err := protodelim.MarshalTo(&frame, m); err != nil {
		return err
	}
	_ = w.SetWriteDeadline(time.Now().Add(peerTimeout))
	_, err := w.Write(frame.Bytes())
	return err
}

func (w wire) receive(m proto.Message, deadline time.Time) error {
	_ = w.SetReadDeadline(deadline)
	return protodelim.UnmarshalOptions{MaxSize: messageBytesMax}.UnmarshalFrom(w.in, m)
}

// Mark returns an error with the text of err that also matches kind.
func Mark(err, kind error) error { return marked{err, kind} }

type marked struct {
	error
	kind error
}

func (m marked) Is(target error) bool { return target == m.kind }
func (m marked) Unwrap() error        { return m.error }
