package connectortest

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Proxy stands in front of a real server, and can do what only a failing network or server does.
type Proxy struct {
	listener net.Listener
	running  sync.WaitGroup
	latency  atomic.Int64 // nanoseconds in each direction

	mu      sync.Mutex // guards: all below
	to      string
	conns   map[net.Conn]bool
	refuses bool
	open    chan struct{} // closed: bytes go through
	ended   bool
}

// NewProxy starts one in front of to, which ends with the test.
func NewProxy(t testing.TB, to string) *Proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{to: to, listener: l, conns: map[net.Conn]bool{}, open: make(chan struct{})}
	close(p.open)
	p.running.Go(p.accept)
	t.Cleanup(func() {
		p.Resume()
		p.mu.Lock()
		p.ended = true
		p.mu.Unlock()
		_ = l.Close()
		p.cut()
		p.running.Wait()
	})
	return p
}

// Addr is where to connect to.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// Down cuts all connections and refuses new ones, as a server does that ends. Up ends that.
func (p *Proxy) Down() {
	p.mu.Lock()
	p.refuses = true
	p.mu.Unlock()
	p.cut()
}

// Up lets connections through again.
func (p *Proxy) Up() {
	p.mu.Lock()
	p.refuses = false
	p.mu.Unlock()
}

// Lead lets new connections through to another server, as a name does that is moved after a failover.
func (p *Proxy) Lead(to string) {
	p.mu.Lock()
	p.to, p.refuses = to, false
	p.mu.Unlock()
}

// Stall lets nothing through, with all connections open, as a server does that hangs. Resume ends that.
func (p *Proxy) Stall() {
	p.mu.Lock()
	p.open = make(chan struct{})
	p.mu.Unlock()
}

// Resume lets bytes through again.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-p.open:
	default:
		close(p.open)
	}
}

func (p *Proxy) cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		_ = c.Close()
	}
	clear(p.conns)
}

func (p *Proxy) accept() {
	for {
		c, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.mu.Lock()
		to := p.to
		p.mu.Unlock()
		server, err := net.Dial("tcp", to)
		p.mu.Lock()
		if err != nil || p.refuses || p.ended {
			p.mu.Unlock()
			_ = c.Close()
			if server != nil {
				_ = server.Close()
			}
			continue
		}
		p.conns[c], p.conns[server] = true, true
		p.mu.Unlock()
		p.running.Go(func() { p.pass(c, server) })
		p.running.Go(func() { p.pass(server, c) })
	}
}

// pass hands bytes on until one side is closed.
func (p *Proxy) pass(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		p.mu.Lock()
		open := p.open
		p.mu.Unlock()
		<-open
		time.Sleep(time.Duration(p.latency.Load()))
		if n > 0 {
			if _, err := to.Write(b[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}
