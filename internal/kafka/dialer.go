package kafka

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// dialer keeps the connections of a client, and refuses more once it is closed. It is sarama's proxy.Dialer.
type dialer struct {
	dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	idleMax time.Duration

	mu     sync.Mutex // guards: conns, closed
	conns  map[*tracked]struct{}
	closed bool
}

// Dial implements proxy.Dialer.
func (d *dialer) Dial(network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	c, err := d.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, errors.Join(net.ErrClosed, c.Close())
	}
	t := &tracked{Conn: c, d: d, addr: addr}
	t.used.Store(time.Now().UnixNano())
	d.conns[t] = struct{}{}
	return t, nil
}

// tracked is a connection that its dialer forgets when it is closed.
type tracked struct {
	net.Conn
	d    *dialer
	addr string
	// When bytes last left, and until when the broker ignores the connection; in ns since the Unix epoch.
	used, muted atomic.Int64
}

// deadline is when a read or a write that begins now has failed.
func (t *tracked) deadline() time.Time {
	pause := max(time.Until(time.Unix(0, t.muted.Load())), 0)
	return time.Now().Add(pause + requestTimeout)
}

// writePiece is how many bytes must leave within requestTimeout.
const writePiece = 256 << 10

// Write implements net.Conn. Each piece gets a new deadline: sarama's covers the whole request, which a slow link
// would never meet.
func (t *tracked) Write(b []byte) (int, error) {
	written := 0
	for piece := range slices.Chunk(b, writePiece) {
		t.used.Store(time.Now().UnixNano())
		if err := t.SetWriteDeadline(t.deadline()); err != nil {
			return written, err
		}
		n, err := t.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// Read implements net.Conn. Each call gets a new deadline, so an answer may take as long as its bytes keep coming.
func (t *tracked) Read(b []byte) (int, error) {
	if err := t.SetReadDeadline(t.deadline()); err != nil {
		return 0, err
	}
	return t.Conn.Read(b)
}

// mute notes that the broker at an address ignores this client for some time, to enforce a quota. Requests that are
// on their way get that much longer.
func (d *dialer) mute(addr string, pause time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for t := range d.conns {
		if t.addr == addr {
			t.muted.Store(time.Now().Add(pause).UnixNano())
			_ = t.SetDeadline(t.deadline()) // for a write that waits now; a closed connection fails anyway
		}
	}
}

// idle reports whether there are connections to an address, and nothing was asked on any of them for too long.
func (d *dialer) idle(addr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := int64(0)
	for t := range d.conns {
		if t.addr == addr {
			last = max(last, t.used.Load())
		}
	}
	return last > 0 && time.Since(time.Unix(0, last)) > d.idleMax
}

// Close implements net.Conn.
func (t *tracked) Close() error {
	t.d.mu.Lock()
	delete(t.d.conns, t)
	t.d.mu.Unlock()
	return t.Conn.Close()
}

func (d *dialer) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	for t := range d.conns {
		_ = t.Conn.Close()
	}
	clear(d.conns)
}
