package snapshot

import "context"

// newPool returns a pool for withConn, whose connections are opened at their first use.
func newPool[K Name, P, T any](size int) chan Conn[K, P, T] {
	pool := make(chan Conn[K, P, T], size)
	for range size {
		pool <- nil
	}
	return pool
}

// connPools opens the readers' connections, and keeps them between uses. It is safe for concurrent
// use: a connection belongs to the goroutine that has taken it from its channel.
type connPools[K Name, P Place[P], T any] struct {
	threads int

	dial func(context.Context) (Conn[K, P, T], error)
	// idle holds the readers' connections; each reader takes one, nil where there is none yet.
	idle chan Conn[K, P, T]
	// spare holds connections that have looked a table up, for the next table.
	spare chan Conn[K, P, T]
	// asker is like idle, with one connection for the short queries that a helper's chunk waits
	// for.
	asker chan Conn[K, P, T]
}

// growPools prepares the pools for a snapshot that several tasks share. It is called before Run.
func (n *connPools[K, P, T]) growPools(tasks int) {
	n.spare, n.asker = make(chan Conn[K, P, T], n.threads*tasks), newPool[K, P, T](1)
}

// withConn lends a connection of a pool to f, which may replace it. It is closed after an error.
func (n *connPools[K, P, T]) withConn(
	ctx context.Context, pool chan Conn[K, P, T], f func(*Conn[K, P, T]) error,
) (err error) {
	var c Conn[K, P, T]
	select {
	case c = <-pool:
	case <-ctx.Done():
		return ctx.Err()
	}
	if c == nil {
		c, err = n.dial(ctx)
	}
	if err == nil {
		err = f(&c)
	}
	if err != nil && c != nil {
		c.Close()
		c = nil
	}
	pool <- c
	return err
}

// takeSpare returns the connection of an earlier table, or a new one.
func (n *connPools[K, P, T]) takeSpare(ctx context.Context) (Conn[K, P, T], error) {
	select {
	case c := <-n.spare:
		return c, nil
	default:
		return n.dial(ctx)
	}
}

func (n *connPools[K, P, T]) keepSpare(c Conn[K, P, T]) { n.spare <- c }

// closeAsker closes the connection for the helpers' chunks. Its pool cannot be used afterwards.
func (n *connPools[K, P, T]) closeAsker() {
	if c := <-n.asker; c != nil {
		c.Close()
	}
}

// hangUp closes the readers' connections. No reader may be at work.
func (n *connPools[K, P, T]) hangUp() {
	for len(n.spare) > 0 {
		(<-n.spare).Close()
	}
	for range n.threads {
		if c := <-n.idle; c != nil {
			c.Close()
		}
		n.idle <- nil
	}
}
