package hosting

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// avoidFor is the time for which a host is not asked after a failed start.
const avoidFor = 10 * time.Second

// Owner places the instances of one task. It is safe for concurrent use.
type Owner struct {
	Unit  *clusterv1.Unit
	Epoch uint64
	// Machine and Lease are those of the task's worker.
	Machine *Machine
	Lease   Lease
	// Pinned, if set, reports whether the lease cannot expire at present. Local instances then
	// survive a suspension of the worker. Machine.UpdateDeadlines must follow the end of a pin.
	Pinned func() bool
	// Hosts returns the workers that the leader offers at present.
	Hosts   func() []*clusterv1.FunctionHost
	NodeKey func() []byte
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Logger  *slog.Logger

	mu sync.Mutex // guards the rest
	// turn rotates the hosts, so that the instances spread.
	turn int
	// failed has the time of the recent failed start at each address.
	failed map[string]time.Time
}

// StartLocal starts an instance on the task's worker, or returns ErrNoRoom.
func (o *Owner) StartLocal(ctx context.Context, spec Spec) (*Local, error) {
	return o.Machine.Start(ctx, o.Unit, spec, o.localLease)
}

func (o *Owner) localLease() time.Duration {
	const pinnedLease = 365 * 24 * time.Hour
	left := o.Lease()
	if left > 0 && o.Pinned != nil && o.Pinned() {
		return pinnedLease
	}
	return left
}

// StartRemote starts an instance on another worker. spec.Version is the digest of a deployed
// version. It logs the failures of single hosts, and returns ErrNoRoom if none is left.
func (o *Owner) StartRemote(ctx context.Context, spec Spec) (*Remote, error) {
	for _, host := range o.candidates() {
		remote, err := startRemote(ctx, o, host, spec)
		if err == nil || ctx.Err() != nil {
			return remote, err
		}
		if !errors.Is(err, ErrNoRoom) {
			o.Logger.Warn("cannot start the function on another worker",
				"worker", host.Worker, "addr", host.Addr, "err", err)
			o.mu.Lock()
			o.failed[host.Addr] = time.Now()
			o.mu.Unlock()
		}
	}
	return nil, ErrNoRoom
}

// candidates returns the hosts in the order in which to ask them.
func (o *Owner) candidates() []*clusterv1.FunctionHost {
	offered := o.Hosts()
	o.mu.Lock()
	defer o.mu.Unlock()
	var usable []*clusterv1.FunctionHost
	failed := map[string]time.Time{}
	for _, host := range offered {
		if at := o.failed[host.Addr]; time.Since(at) < avoidFor {
			failed[host.Addr] = at
		} else if !host.Draining {
			usable = append(usable, host)
		}
	}
	first := o.turn % max(len(usable), 1)
	o.failed, o.turn = failed, o.turn+1
	return slices.Concat(usable[first:], usable[:first])
}

func (o *Owner) isDraining(worker string) bool {
	return slices.ContainsFunc(o.Hosts(), func(h *clusterv1.FunctionHost) bool {
		return h.Worker == worker && h.Draining
	})
}
