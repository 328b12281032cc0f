package runner

import (
	"context"
	"sync"
	"sync/atomic"
)

// Gate holds a task while it is paused, and knows when the task rests: what it had begun before is then written, and
// nothing follows. Safe for concurrent use.
type Gate struct {
	paused atomic.Bool

	mu   sync.Mutex // guards: the rest
	open chan struct{}
	shut chan struct{} // closed when the gate shuts
	hand int           // batches that passed and are not written
	// rested is called when a paused task has written the last of them.
	rested func()
	// The gate is shut while a user has paused the task, and during a planned stop.
	byUser, byStop bool
}

// Set pauses or resumes.
func (g *Gate) Set(paused bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.byUser = paused
	g.update()
}

// setStopping shuts the gate for a planned stop, or undoes that.
func (g *Gate) setStopping(stopping bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.byStop = stopping
	g.update()
}

func (g *Gate) isPausedByUser() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.byUser
}

// update opens or shuts the gate. The caller holds mu.
func (g *Gate) update() {
	paused := g.byUser || g.byStop
	if g.paused.Swap(paused) == paused {
		return
	}
	if paused {
		g.open = make(chan struct{})
		if g.shut != nil {
			close(g.shut)
			g.shut = nil
		}
	} else {
		close(g.open)
	}
}

// Paused reports whether the gate is shut.
func (g *Gate) Paused() bool { return g.paused.Load() }

// Resting reports whether the gate is shut and nothing is being written any more.
func (g *Gate) Resting() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.paused.Load() && g.hand == 0
}

// IsEmpty reports whether all batches that have entered are written.
func (g *Gate) IsEmpty() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hand == 0
}

// Shuts returns a channel that is closed once the gate is shut: who waits for more to write with what it has should
// not wait on.
func (g *Gate) Shuts() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut == nil {
		g.shut = make(chan struct{})
		if g.paused.Load() {
			c := g.shut
			g.shut = nil
			close(c)
			return c
		}
	}
	return g.shut
}

// Wait returns when the gate is open, or done is closed.
func (g *Gate) Wait(done <-chan struct{}) {
	for g.paused.Load() {
		g.mu.Lock()
		open := g.open
		g.mu.Unlock()
		select {
		case <-open:
		case <-done:
			return
		}
	}
}

// Enter passes the gate with a batch that is to be written, if it is open. Done must follow once that is durable,
// unless the attempt ends before.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.paused.Load() {
		return false
	}
	g.hand++
	return true
}

// Pass waits until it has entered, or ctx ends.
func (g *Gate) Pass(ctx context.Context) error {
	for ctx.Err() == nil {
		if g.Enter() {
			return nil
		}
		g.Wait(ctx.Done())
	}
	return ctx.Err()
}

// Join adds a batch without looking at the gate: it belongs to one that has entered and can't be written without it.
func (g *Gate) Join() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hand++
}

// Done notes that n batches that entered are written.
func (g *Gate) Done(n int) {
	g.mu.Lock()
	had := g.hand
	g.hand = max(0, had-n) // an attempt that was cut off may come back to what is no longer counted
	rested := g.rested
	rests := g.byUser && had > 0 && g.hand == 0
	g.mu.Unlock()
	if rests && rested != nil {
		rested()
	}
}

// begin forgets what the attempt before had begun, and has rested called from now on.
func (g *Gate) begin(rested func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hand, g.rested = 0, rested
}
