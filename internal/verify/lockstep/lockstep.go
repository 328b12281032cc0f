// Package lockstep lets the comparisons of a table's copies share their reads of the source.
//
// Each comparison runs in its own goroutine. A read waits until the other members ask for their next
// reads, and one statement then serves all equal requests. Nothing is cached: a result is always read
// after its request, so sharing cannot show a member an old row. Members that are behind go first, and
// nobody waits long for a member that is stuck.
package lockstep

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// patience is how long a member may be away before the others continue without it.
	patience = 10 * time.Second
	// distanceMax is the number of rows that a member may be behind while the others wait for it.
	distanceMax = 500_000
)

type group struct {
	mu      sync.Mutex // guards: changed, and the fields of members and requests
	members []*Member
	// changed is closed and replaced after each change.
	changed chan struct{}
}

// Member is one comparison. A nil Member reads alone.
type Member struct {
	group *group
	// position counts the rows that the member has passed, and reads its reads at that position.
	position int64
	reads    int
	pending  *request
	// seen is the end of the member's last read or rest.
	seen           time.Time
	rests, hasLeft bool
	sharers        int
}

type request struct {
	key   string
	value any
	// onCancel is context.AfterFunc for the caller's context.
	onCancel func(func()) (stop func() bool)
	isTaken  bool
}

// NewGroup returns n members, each of which must Leave in the end. A single one is nil.
func NewGroup(n int) []*Member {
	g := &group{members: make([]*Member, n), changed: make(chan struct{})}
	for i := 0; i < n && n > 1; i++ {
		g.members[i] = &Member{group: g, seen: time.Now(), sharers: n}
	}
	return g.members
}

func (g *group) notify() {
	close(g.changed)
	g.changed = make(chan struct{})
}

func (m *Member) update(change func()) {
	if m == nil {
		return
	}
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	change()
	m.group.notify()
}

// Begin starts a walk through the table after some rows. Reads before the first Begin go first.
func (m *Member) Begin(rows int64) {
	m.update(func() { m.position, m.reads, m.hasLeft, m.seen = rows+1, 0, false, time.Now() })
}

// Advance ends a chunk of the walk.
func (m *Member) Advance(rows int) {
	m.update(func() { m.position, m.reads = m.position+int64(rows), 0 })
}

// Leave ends the walk. The member then reads alone.
func (m *Member) Leave() { m.update(func() { m.hasLeft, m.sharers = true, 1 }) }

// Rest announces a deliberate pause, for which the others wait without a limit.
func (m *Member) Rest() (end func()) {
	m.update(func() { m.rests = true })
	return func() { m.update(func() { m.rests, m.seen = false, time.Now() }) }
}

// Sharers returns the number of members that the member's last read has served.
func (m *Member) Sharers() int {
	n := 1
	m.update(func() { n = m.sharers })
	return n
}

// Read has one member call its serve with the values of all members that ask for a key. These members
// are blocked meanwhile, so serve may use their state. A Read within serve is not shared. The error is
// that of ctx, if the value was not served.
func Read[T any](ctx context.Context, m *Member, key string, value T, serve func(context.Context, []T)) error {
	own := &request{key: key, value: value, onCancel: func(f func()) func() bool { return context.AfterFunc(ctx, f) }}
	isShared := false
	m.update(func() {
		if isShared = !m.hasLeft && m.pending == nil; isShared {
			m.pending = own
		}
	})
	if !isShared {
		serve(ctx, []T{value})
		return nil
	}
	served, err := m.awaitTurn(ctx)
	if len(served) == 0 {
		return err
	}
	defer m.update(func() {
		for _, other := range served {
			other.pending, other.reads, other.seen, other.sharers = nil, other.reads+1, time.Now(), len(served)
		}
	})
	// The failure of one copy must not cancel the read for the others.
	shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var cancelled atomic.Int64
	values := make([]T, len(served))
	for i, other := range served {
		values[i] = other.pending.value.(T)
		stop := other.pending.onCancel(func() {
			if cancelled.Add(1) == int64(len(served)) {
				cancel()
			}
		})
		context.AfterFunc(shared, func() { stop() })
	}
	serve(shared, values)
	return nil
}

// awaitTurn returns the members that m must serve, or none if another member has served m.
func (m *Member) awaitTurn(ctx context.Context) ([]*Member, error) {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	for m.pending != nil {
		changed, done := g.changed, ctx.Done()
		switch {
		case m.pending.isTaken:
			done = nil
		case ctx.Err() != nil:
			m.pending, m.seen = nil, time.Now()
			g.notify()
			return nil, ctx.Err()
		case m.isNext():
			return g.take(m.pending.key), nil
		}
		g.mu.Unlock()
		select {
		case <-changed:
		case <-done:
		case <-time.After(patience / 10):
		}
		g.mu.Lock()
	}
	return nil, nil
}

func (m *Member) waits() bool { return m.pending != nil && !m.pending.isTaken }

// isNext reports whether no other member is about to ask for m's read, or for an earlier one.
func (m *Member) isNext() bool {
	for _, other := range m.group.members {
		order := cmp.Or(cmp.Compare(other.position, m.position), cmp.Compare(other.reads, m.reads))
		isFar := other.position > 0 && m.position-other.position > distanceMax
		switch {
		case other == m || other.hasLeft || isFar || other.position > m.position:
		case other.waits():
			if order < 0 {
				return false
			}
		case other.rests || time.Since(other.seen) < patience:
			return false
		}
	}
	return true
}

func (g *group) take(key string) (taken []*Member) {
	for _, m := range g.members {
		if m.waits() && m.pending.key == key {
			m.pending.isTaken, m.seen = true, time.Now()
			taken = append(taken, m)
		}
	}
	return taken
}
