package idle

import (
	"context"
	"sync"
	"time"
)

const (
	// turnMax ends the turn of a slow probe, which may be waiting for a lock.
	turnMax = 100 * time.Millisecond
	// turnWaitMax bounds the delay of a probe.
	turnWaitMax = 2 * time.Second
)

// Turns lets the probes of a server run one after another. One write to its log can make the probes
// of hundreds of pipelines due at once. The zero value is ready, and safe for concurrent use.
type Turns struct {
	servers sync.Map // a chan struct{} with room for one, by address
}

// Await returns when it is the caller's turn, after turnWaitMax, or when ctx ends. The caller must
// call done after its probe.
func (t *Turns) Await(ctx context.Context, server string) (done func()) {
	stored, _ := t.servers.LoadOrStore(server, make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		overdue := time.AfterFunc(turnMax, func() { <-turn })
		return func() {
			if overdue.Stop() {
				<-turn
			}
		}
	case <-time.After(turnWaitMax):
	case <-ctx.Done():
	}
	return func() {}
}
