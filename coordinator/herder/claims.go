package herder

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
)

// renewalWait is how long a request waits for a renewal of offsets, which is slow only if Kafka is.
const renewalWait = 15 * time.Second

// claims are the connectors whose offsets are being written. Nothing else may happen to them meanwhile.
// A request is refused while another request changes the offsets. It waits while the node itself renews them.
type claims struct {
	mu   sync.Mutex // guards: held
	held map[string]*claim
}

type claim struct {
	renewal  bool
	released chan struct{}
}

// free returns nil as soon as nobody writes the offsets of a connector.
func (c *claims) free(ctx context.Context, name string) error {
	return c.enter(ctx, name, nil)
}

// forChange claims a connector for a request that changes its offsets. Unless it fails, call release later.
func (c *claims) forChange(ctx context.Context, name string) error {
	return c.enter(ctx, name, &claim{released: make(chan struct{})})
}

// forRenewal claims a connector to renew its offsets, and reports whether it was free. If so, call release.
func (c *claims) forRenewal(name string) bool {
	return c.try(name, &claim{renewal: true, released: make(chan struct{})}) == nil
}

func (c *claims) release(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.held[name].released)
	delete(c.held, name)
}

// enter calls try until the connector is free. It waits for a renewal, but returns a conflict if a request holds it.
func (c *claims) enter(ctx context.Context, name string, own *claim) error {
	const conflict = "Cannot complete request because of a conflicting operation: the offsets of connector %s are being "
	ctx, cancel := context.WithTimeout(ctx, renewalWait)
	defer cancel()
	for {
		other := c.try(name, own)
		if other == nil {
			return nil
		}
		if !other.renewal {
			return fault.New(fault.Conflict, conflict+"changed", name)
		}
		select {
		case <-other.released:
		case <-ctx.Done():
			return fault.New(fault.Conflict, conflict+"renewed, and Kafka has not answered yet. Try again in a minute", name)
		}
	}
}

// try returns the claim that holds a connector, or nil if it is free. A free connector goes to own, if own is set.
func (c *claims) try(name string, own *claim) *claim {
	c.mu.Lock()
	defer c.mu.Unlock()
	other := c.held[name]
	if other == nil && own != nil {
		if c.held == nil {
			c.held = map[string]*claim{}
		}
		c.held[name] = own
	}
	return other
}
