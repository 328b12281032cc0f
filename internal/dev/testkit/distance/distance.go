// Package distance puts a server on loopback at a distance: its proxy delays bytes without limiting
// the bandwidth, and counts round trips.
package distance

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// queuedReads bounds the reads that are on their way in one direction. The sender then waits.
	queuedReads = 1024
	// sampleBytes and maxSamples bound Count.Samples.
	sampleBytes = 160
	maxSamples  = 200
)

// Count describes the round trips of a period. A round trip begins when a client sends after it has
// received an answer on the same connection, or sends for the first time.
type Count struct {
	// Total is the number of round trips on all connections.
	Total int
	// Serial is the longest chain of round trips in which each began after the previous one's answer.
	// Concurrent requests count once.
	Serial int
	// Samples has the printable beginnings of the first requests.
	Samples []string
}

// Proxy forwards TCP connections to one server. Its methods are safe for concurrent use.
type Proxy struct {
	listener net.Listener
	server   string
	oneWay   atomic.Int64
	running  sync.WaitGroup

	mu    sync.Mutex // guards: all below, and the fields of each link
	count Count
	// answered is the length of the longest chain with an answer, and taken its value at the last Take.
	answered, taken int
	links           map[*link]bool
	closed          bool
}

// link is one client's connection.
type link struct {
	client, server net.Conn
	// waiting is true between a request and the first byte of its answer.
	waiting bool
	// depth is the place of the last request in its chain.
	depth int
}

// Listen starts a proxy without delay before server, which is host:port.
func Listen(server string) (*Proxy, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: listener, server: server, links: map[*link]bool{}}
	p.running.Go(p.accept)
	return p, nil
}

// Addr returns the address to which clients connect.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// SetDelay sets the time that a round trip takes in addition, also on open connections.
func (p *Proxy) SetDelay(roundTrip time.Duration) { p.oneWay.Store(int64(roundTrip / 2)) }

// Take returns the round trips since its last call.
func (p *Proxy) Take() Count {
	p.mu.Lock()
	defer p.mu.Unlock()
	count := p.count
	count.Serial = p.answered - p.taken
	p.count, p.taken = Count{}, p.answered
	return count
}

// Close ends all connections, and waits for the proxy's goroutines.
func (p *Proxy) Close() {
	_ = p.listener.Close()
	p.mu.Lock()
	p.closed = true
	for l := range p.links {
		_, _ = l.client.Close(), l.server.Close()
	}
	p.mu.Unlock()
	p.running.Wait()
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.running.Go(func() { p.serve(client) })
	}
}

func (p *Proxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return
	}
	defer server.Close()
	l := &link{client: client, server: server}
	p.mu.Lock()
	closed := p.closed
	p.links[l] = true
	p.mu.Unlock()
	if !closed {
		p.running.Go(func() { p.forward(client, server, func([]byte) {}, func() { p.noteAnswer(l) }) })
		p.forward(server, client, func(data []byte) { p.noteRequest(l, data) }, func() {})
	}
	p.mu.Lock()
	delete(p.links, l)
	p.mu.Unlock()
}

func (p *Proxy) noteRequest(l *link, data []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l.waiting {
		return
	}
	l.waiting, l.depth = true, p.answered+1
	p.count.Total++
	if len(p.count.Samples) < maxSamples {
		p.count.Samples = append(p.count.Samples, string(bytes.Map(printable, data[:min(len(data), sampleBytes)])))
	}
}

func printable(r rune) rune {
	if r < ' ' || r > '~' {
		return '.'
	}
	return r
}

func (p *Proxy) noteAnswer(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l.waiting = false
	p.answered = max(p.answered, l.depth)
}

// forward copies bytes until either side ends, and holds each read for the one-way delay.
func (p *Proxy) forward(to, from net.Conn, afterRead func([]byte), beforeWrite func()) {
	type packet struct {
		due  time.Time
		data []byte
	}
	queue := make(chan packet, queuedReads)
	p.running.Go(func() {
		defer close(queue)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if n > 0 {
				afterRead(buffer[:n])
				queue <- packet{time.Now().Add(time.Duration(p.oneWay.Load())), bytes.Clone(buffer[:n])}
			}
			if err != nil {
				return
			}
		}
	})
	for next := range queue {
		time.Sleep(time.Until(next.due))
		beforeWrite()
		if _, err := to.Write(next.data); err != nil {
			_ = from.Close() // ends the reader, and with it this loop
		}
	}
	_ = to.Close()
}
