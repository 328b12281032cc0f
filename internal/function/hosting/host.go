package hosting

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	hostingv1 "github.com/millrace/millrace/proto/hosting/v1"
)

// Host runs instances for the tasks of other workers.
type Host struct {
	Machine *Machine
	// Lease returns the present term of this worker's lease.
	Lease func() Lease
	// Vouch asks the leader about a request, and returns the start of the version that it names.
	Vouch func(context.Context, *clusterv1.VouchRequest) (Launch, error)

	draining atomic.Bool
	// guests counts the running and the starting instances.
	guests atomic.Int64
	// sockets maps the token of each running instance to the path of its socket.
	sockets sync.Map
}

// Serve accepts connections, whose first byte has been read, until ctx ends. It then kills the
// instances and closes the listener.
func (h *Host) Serve(ctx context.Context, l net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		handlers.Go(func() { h.handle(ctx, newWire(conn)) })
	}
}

// Drain refuses new instances, and waits until their owners have stopped the others, or ctx ends.
func (h *Host) Drain(ctx context.Context) {
	h.draining.Store(true)
	for h.guests.Load() > 0 {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reportEvery):
		}
	}
}

func (h *Host) handle(ctx context.Context, w wire) {
	defer w.Close()
	var open hostingv1.Open
	if w.receive(&open, time.Now().Add(peerTimeout)) != nil {
		return
	}
	if request := open.GetStart(); request != nil {
		h.guests.Add(1)
		defer h.guests.Add(-1)
		g := &guest{
			host: h, wire: w, began: time.Now(),
			permitted: make(chan struct{}), stop: make(chan time.Duration, 1),
		}
		g.serve(ctx, request)
	} else if path, ok := h.sockets.Load(open.GetAttach()); ok {
		tunnel(ctx, w, path.(string))
	}
}

// tunnel copies bytes in both directions until either side closes.
func tunnel(ctx context.Context, w wire, path string) {
	socket, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return
	}
	_ = w.SetDeadline(time.Time{})
	closeBoth := func() { _, _ = socket.Close(), w.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var copies sync.WaitGroup
	copies.Go(func() { defer closeBoth(); _, _ = io.Copy(socket, w.in) })
	copies.Go(func() { defer closeBoth(); _, _ = io.Copy(w, socket) })
	copies.Wait()
}

// guest is one hosted instance with the connection to its owner.
type guest struct {
	host  *Host
	wire  wire
	began time.Time
	// until is the end of the permit, in nanoseconds after began. permitted is closed at the first.
	until     atomic.Int64
	permitted chan struct{}
	// stop has the grace of the owner's request to stop.
	stop chan time.Duration

	// sending keeps the last report from overtaking one with samples, which the owner would not read.
	sending sync.Mutex
	mu      sync.Mutex // guards samples
	samples []*hostingv1.Sample
}

func (g *guest) serve(ctx context.Context, request *clusterv1.VouchRequest) {
	ctx, cancel := context.WithCancel(ctx)
	var loops sync.WaitGroup
	// The owner closes first, because a reset of the connection could discard the last report.
	defer loops.Wait()
	defer cancel()
	loops.Go(func() { defer cancel(); g.readPermits() })
	loops.Go(func() {
		defer cancel()
		for g.send(&hostingv1.Report{}) == nil {
			select {
			case <-ctx.Done():
				return
			case <-time.After(reportEvery):
			}
		}
	})
	err := g.run(ctx, request)
	_ = g.send(&hostingv1.Report{End: endOf(err), Failure: strings.ToValidUTF8(err.Error(), "?")})
	time.AfterFunc(peerTimeout, func() { _ = g.wire.Close() })
}

// run returns why the process has ended or has not started.
func (g *guest) run(ctx context.Context, request *clusterv1.VouchRequest) error {
	own := g.host.Lease()
	if g.host.draining.Load() || own() <= 0 {
		return ErrNoRoom
	}
	launch, err := g.host.Vouch(ctx, request)
	if err != nil {
		return err
	}
	select {
	case <-g.permitted:
	case <-time.After(peerTimeout):
		return ErrLost
	}
	both := func() time.Duration { return min(own(), time.Duration(g.until.Load())-time.Since(g.began)) }
	spec := Spec{Version: request.Digest, Launch: launch, Meter: g.addSample}
	process, err := g.host.Machine.Start(ctx, request.Unit, spec, both)
	if err != nil {
		return err
	}
	token := rand.Text()
	g.host.sockets.Store(token, strings.TrimPrefix(process.Addr(), "unix://"))
	defer g.host.sockets.Delete(token)
	_ = g.send(&hostingv1.Report{Token: token, Fenced: process.Fenced()})
	for displaced := process.Draining(); ; {
		select {
		case <-ctx.Done():
			process.Stop(0)
			return ErrLost
		case <-displaced:
			displaced = nil
			_ = g.send(&hostingv1.Report{Draining: true})
		case grace := <-g.stop:
			process.Stop(grace)
		case <-process.Done():
			return process.Failure()
		}
	}
}

func (g *guest) readPermits() {
	announce := sync.OnceFunc(func() { close(g.permitted) })
	var permit hostingv1.Permit
	for g.wire.receive(&permit, time.Time{}) == nil {
		if permit.StopGraceNs == nil {
			g.until.Store(max(g.until.Load(), permit.UntilNs))
			announce()
		} else if len(g.stop) == 0 {
			g.stop <- time.Duration(permit.GetStopGraceNs())
		}
	}
}

func (g *guest) addSample(s fleet.Sample) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.samples = append(g.samples, &hostingv1.Sample{
		ElapsedNs: int64(s.Elapsed), Bytes: s.Bytes, CpuNs: int64(s.CPU), ThrottledNs: int64(s.Still),
	})
}

// send completes a report and sends it.
func (g *guest) send(r *hostingv1.Report) error {
	g.sending.Lock()
	defer g.sending.Unlock()
	g.mu.Lock()
	r.Samples, g.samples = g.samples, nil
	g.mu.Unlock()
	r.AtNs, r.Draining = int64(time.Since(g.began)), r.Draining || g.host.draining.Load()
	return g.wire.send(r)
}

// ends are the errors that keep their identity on the wire.
var ends = map[hostingv1.End]error{
	hostingv1.End_END_NO_ROOM:      ErrNoRoom,
	hostingv1.End_END_LOST:         ErrLost,
	hostingv1.End_END_MEMORY_LIMIT: ErrMemoryLimit,
}

func endOf(err error) hostingv1.End {
	for end, kind := range ends {
		if errors.Is(err, kind) {
			return end
		}
	}
	return hostingv1.End_END_FAILED
}
