package idle

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// LoginEvery is the time between two calls of Renew. Only a login shows that the server no longer
	// accepts the user or the password.
	LoginEvery = 65 * time.Second
	// patience is how long a caller waits for a connection in use, before it opens another one.
	patience = time.Second
	// answerWithin is how long Ask trusts a silent connection.
	answerWithin = 2 * time.Second
)

// Conn keeps one connection between checks. It is safe for concurrent use.
type Conn[C any] struct {
	dial   func(context.Context) (C, error)
	hangUp func(C)
	isLost func(C, error) bool
	free   chan C
	users  atomic.Int32

	mu     sync.Mutex // guards: closed, and sends to free
	closed bool
}

// NewConn connects at the first use. isLost tells whether an error means that a connection is gone.
func NewConn[C any](dial func(context.Context) (C, error), hangUp func(C), isLost func(C, error) bool) *Conn[C] {
	return &Conn[C]{dial: dial, hangUp: hangUp, isLost: isLost, free: make(chan C, 1)}
}

// Use runs f with a connection. If the kept one is lost, as after an idle timeout or a restart, f
// runs again with a new one. An error closes the connection, which may be in a transaction.
func (k *Conn[C]) Use(ctx context.Context, f func(C) error) error {
	isBusy := k.users.Add(1) > 1
	defer k.users.Add(-1)
	if c, ok := k.take(ctx, isBusy); ok {
		if lost, err := k.run(ctx, c, f); !lost {
			return err
		}
	}
	c, err := k.dial(ctx)
	if err == nil {
		_, err = k.run(ctx, c, f)
	}
	return err
}

// Ask is Use for a statement that takes no time. It also replaces a connection that has gone silent,
// as behind a firewall that has forgotten it.
func (k *Conn[C]) Ask(ctx context.Context, f func(context.Context, C) error) error {
	isSilent := false
	err := k.Use(ctx, func(c C) error {
		brief, cancel := context.WithTimeout(ctx, answerWithin)
		defer cancel()
		err := f(brief, c)
		isSilent = err != nil && brief.Err() != nil
		return err
	})
	if !isSilent || ctx.Err() != nil {
		return err
	}
	return k.Use(ctx, func(c C) error { return f(ctx, c) })
}

func (k *Conn[C]) run(ctx context.Context, c C, f func(C) error) (lost bool, err error) {
	if err = f(c); err == nil {
		k.keep(c)
		return false, nil
	}
	defer k.hangUp(c)
	return ctx.Err() == nil && k.isLost(c, err), err
}

func (k *Conn[C]) take(ctx context.Context, waits bool) (c C, ok bool) {
	if waits {
		select {
		case c = <-k.free:
			return c, true
		case <-time.After(patience):
		case <-ctx.Done():
		}
	}
	select {
	case c = <-k.free:
		return c, true
	default:
		return c, false
	}
}

func (k *Conn[C]) keep(c C) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		k.hangUp(c)
		return
	}
	k.users.Add(1) // a caller must wait for the exchange instead of logging in
	defer k.users.Add(-1)
	k.Release()
	k.free <- c
}

// Renew replaces the connection. If the login fails, the old connection continues to serve.
func (k *Conn[C]) Renew(ctx context.Context) error {
	c, err := k.dial(ctx)
	if err == nil {
		k.keep(c)
	}
	return err
}

// Release closes the connection, unless it is in use. The next use opens another one.
func (k *Conn[C]) Release() {
	select {
	case c := <-k.free:
		k.hangUp(c)
	default:
	}
}

// Close closes the connection, or lets its present user do so. Later uses keep no connection.
func (k *Conn[C]) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	k.Release()
}
