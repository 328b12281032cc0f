package postgrescdc

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
)

// shutdownCheckEvery is how often a stalled receiver checks for a shutdown. Each check costs a connection.
const shutdownCheckEvery = 3 * time.Second

// noteRequest remembers the position of a keep-alive that asks for a reply. It ignores other messages.
func (r *receiver) noteRequest(msg []byte) {
	if c := (cursor{b: msg}); c.u8() == 'k' {
		if end, _ := c.u64(), c.u64(); c.u8() == 1 {
			r.requested.Store(end)
		}
	}
}

// awaitShutdown returns an error when this connection prevents the server's shutdown, or when ctx ends.
//
// PostgreSQL shuts down only after its replication clients have confirmed the whole log, and it refuses all other
// clients meanwhile. A task that is paused or waits for Kafka must not confirm (I2), so it has to disconnect. The
// protocol does not announce a shutdown; only a new connection shows it.
func (r *receiver) awaitShutdown(ctx context.Context) error {
	for {
		durable := r.durable.Load()
		awaited := r.requested.Load() > durable || r.full.Load() // a full mailbox hides the request
		select {
		case <-time.After(shutdownCheckEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
		if !awaited || r.durable.Load() != durable {
			continue
		}
		c, err := r.c.set.dial(ctx)
		if err == nil {
			c.close()
		} else if suggestsShutdown(err) {
			return connectors.Retriable(fmt.Errorf("disconnected so that the server can shut down: %w", err))
		}
	}
}

// suggestsShutdown reports whether a new connection may have failed because of a shutdown. A proxy in front of such
// a server drops the connection, so errors of the network count too. A wrong guess only costs a reconnect.
func suggestsShutdown(err error) bool {
	state := stateOf(err)
	return state == stateCannotConnect || state == "" && connectors.IsRetriable(err)
}
