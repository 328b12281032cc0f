package raftnode

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/internal/auth/tlsfile"
	hostingv1 "github.com/millrace/millrace/proto/hosting/v1"
)

// raftMagic is the first byte of a connection that carries Raft; gRPC's begin with "PRI".
const raftMagic = 0x01

// JobMagic is the first byte of a connection on which a worker fetches a job from the leader.
const JobMagic = 0x03

// Mux shares one listener between Raft, gRPC, jobs and hosted instances, told apart by a connection's first byte.
type Mux struct {
	port      Port
	l         net.Listener
	advertise net.Addr
	raft      *half
	grpc      *half
	instances *half
	hosts     atomic.Bool
	jobs      *half
	hasJobs   atomic.Bool
	closed    chan struct{}
	once      sync.Once
	open      atomic.Bool
	refusals  refusals
}

// Port says how the cluster's port is opened.
type Port struct {
	// Addr is listened on; Advertise is what others dial, empty: the listener's own address, with this machine's name where that is any.
	// The port 0 in Advertise stands for that of the listener.
	Addr, Advertise string
	// TLS, if set, is for the connections that come in; both sides show certificates.
	TLS *tlsfile.Source
	// Listen and Dial, if set, stand in for the host's network. With TLS, Dial has to speak it.
	Listen func(network, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Logger *slog.Logger
}

// Listen opens the cluster's port.
func Listen(p Port) (*Mux, error) {
	if p.Listen == nil {
		p.Listen = net.Listen
	}
	if p.Dial == nil {
		p.Dial = new(net.Dialer).DialContext
	}
	l, err := p.Listen("tcp", p.Addr)
	if err != nil {
		return nil, fmt.Errorf("cannot listen on %s (--cluster): %w", p.Addr, err)
	}
	if host, port, _ := net.SplitHostPort(p.Advertise); port == "0" {
		_, port, _ = net.SplitHostPort(l.Addr().String())
		p.Advertise = net.JoinHostPort(host, port)
	}
	m := &Mux{port: p, l: l, advertise: address(reachable(cmp.Or(p.Advertise, l.Addr().String()))), closed: make(chan struct{})}
	m.raft, m.grpc, m.instances, m.jobs = m.half(), m.half(), m.half(), m.half()
	return m, nil
}

// reachable names this machine where an address names none, as [::]:8084 does: whoever dials that finds itself, and would count its own vote twice.
func reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err != nil || host != "" && (ip == nil || !ip.IsUnspecified()) {
		return addr
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	name, err := os.Hostname()
	if err == nil {
		_, err = net.DefaultResolver.LookupHost(ctx, name) // this node's own worker dials it, too
	}
	if err == nil {
		return net.JoinHostPort(name, port)
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return net.JoinHostPort(n.IP.String(), port)
		}
	}
	return net.JoinHostPort("127.0.0.1", port) // a machine without a network
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// Advertised is the address that others dial.
func (m *Mux) Advertised() string { return m.advertise.String() }

// OpenRaft lets Raft's connections in; until then they are closed, so that a node with an empty directory takes no part in the group before it is
// known what it may do there.
func (m *Mux) OpenRaft() { m.open.Store(true) }

// Serve accepts until Close. It returns when all it started has ended.
func (m *Mux) Serve() error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		c, err := m.l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			select {
			case <-m.closed:
				return nil
			case <-time.After(10 * time.Millisecond): // out of file descriptors, most likely
				continue
			}
		}
		wg.Go(func() { m.route(c) })
	}
}

func (m *Mux) route(c net.Conn) {
	_ = c.SetReadDeadline(time.Now().Add(5 * time.Second))
	c, err := m.secure(c)
	if err != nil {
		m.refuse(c, err)
		return
	}
	r := bufio.NewReader(c)
	first, err := r.Peek(1)
	if err != nil {
		_ = c.Close()
		return
	}
	if m.port.TLS == nil && first[0] == tlsHello {
		m.refuse(c, errNotTLS)
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	to := m.grpc
	if first[0] == hostingv1.Magic && m.hosts.Load() {
		_, _ = r.Discard(1)
		to = m.instances
	}
	if first[0] == JobMagic && m.hasJobs.Load() {
		_, _ = r.Discard(1)
		to = m.jobs
	}
	if first[0] == raftMagic {
		_, _ = r.Discard(1)
		to = m.raft
		if !m.open.Load() {
			_ = c.Close()
			return
		}
	}
	select {
	case to.conns <- &peeked{c, r}:
	case <-to.closed:
		_ = c.Close()
	case <-m.closed:
		_ = c.Close()
	}
}

type peeked struct {
	net.Conn
	r *bufio.Reader
}

func (p *peeked) Read(b []byte) (int, error) { return p.r.Read(b) }

// Close stops accepting.
func (m *Mux) Close() error {
	m.once.Do(func() { close(m.closed) })
	return m.l.Close()
}

// GRPC is the listener for a gRPC server. Closing it ends its part only: the Mux owns the port.
func (m *Mux) GRPC() net.Listener { return m.grpc }

// Instances returns the listener for hosted instances of functions. The caller must accept from it.
func (m *Mux) Instances() net.Listener {
	m.hosts.Store(true)
	return m.instances
}

// Jobs returns the listener for workers that fetch a job. The caller must accept from it.
func (m *Mux) Jobs() net.Listener {
	m.hasJobs.Store(true)
	return m.jobs
}

// Raft is the stream layer for Raft.
func (m *Mux) Raft() raft.StreamLayer { return m.raft }

type half struct {
	m      *Mux
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (m *Mux) half() *half {
	return &half{m: m, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (h *half) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	case <-h.m.closed:
		return nil, net.ErrClosed
	}
}

// Close ends Accept.
func (h *half) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

func (h *half) Addr() net.Addr { return h.m.advertise }

// Dial implements raft.StreamLayer.
func (h *half) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := h.m.port.Dial(ctx, "tcp", string(addr))
	if err != nil {
		return nil, err
	}
	if _, err := c.Write([]byte{raftMagic}); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}
