package runner

import (
	"context"
	"net"
	"sync"
	"time"
)

const (
	// opensPerServer sources of a worker open at the same time on one database server. Each logs in
	// several times and reads the catalog, so dozens at once overload the server.
	opensPerServer = 3
	// openTurnLimit ends the turn of a source that waits, for example for a long transaction (I9).
	openTurnLimit = 3 * time.Second
)

// serverTurns has a semaphore for each server, so that a dead server delays only its own sources.
type serverTurns struct {
	semaphores sync.Map // chan struct{} by address
}

// await waits for a turn, and returns the function that ends it.
func (t *serverTurns) await(ctx context.Context, server string) (end func(), err error) {
	stored, _ := t.semaphores.LoadOrStore(server, make(chan struct{}, opensPerServer))
	turns, _ := stored.(chan struct{})
	select {
	case turns <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	end = sync.OnceFunc(func() { <-turns })
	time.AfterFunc(openTurnLimit, end)
	return end, nil
}

// AwaitServer waits until a pipeline's source may open its database. The caller must call opened,
// and may do so more than once.
func (d Deps) AwaitServer(ctx context.Context) (opened func(), err error) {
	host := d.Config["database.hostname"]
	if d.Turns == nil || d.Pipeline == "" || host == "" {
		return func() {}, nil
	}
	defer d.Live.Enter(WaitConnect)()
	return d.Turns.servers.await(ctx, net.JoinHostPort(host, d.Config["database.port"]))
}
