package pipelinecheck

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/lockstep"
)

const (
	// heldTime is a wait for one chunk that the pipeline's own rate does not explain.
	heldTime        = 3 * time.Second
	identifyTimeout = 5 * time.Second
)

// sweep connects a routine job with the leader, which allows each read. It is safe for concurrent use.
type sweep struct {
	pipeline *stored.Pipeline
	pace     func(control.Reading) control.Grant
	// identities is that of control.Reading. It is set before the first comparison.
	identities map[string]string
	// wasHeld means that lag or other pipelines have delayed a read.
	wasHeld atomic.Bool

	mu      sync.Mutex // guards: current, and orders the calls of pace
	current []control.ID
}

// identify asks the servers for their identities, so that two addresses of one server share its budget.
// A sweep of a single chunk is not worth the statements.
func (w *sweep) identify(ctx context.Context, pairs []*pair) {
	var rows int64
	ends := map[*end]bool{}
	for _, p := range where(pairs, func(p *pair) bool { return p.err == nil }) {
		rows, ends[p.source], ends[p.sink] = rows+p.rows(), true, true
	}
	if rows <= stored.DefaultRowsPerSecond {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	w.identities = map[string]string{}
	for e := range ends {
		w.identities[e.Part], _ = e.Identity(ctx) // without one, the address stands for the server
	}
}

// workOn tells the leader which copies the job keeps if it gets stuck now. w may be nil.
func (w *sweep) workOn(pairs []*pair) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current = nil
	for _, p := range pairs {
		w.current = append(w.current, copyOf(w.pipeline, p.id))
	}
	w.pace(control.Reading{Current: w.current})
}

func (w *sweep) ask(r control.Reading) control.Grant {
	w.mu.Lock()
	defer w.mu.Unlock()
	r.Current, r.Identities = w.current, w.identities
	return w.pace(r)
}

// meter asks for the rows of one comparison, a chunk ahead.
type meter struct {
	sweep *sweep
	pair  *pair
	share *lockstep.Member
	chunk int64
	// withdraw ends a comparison whose order the job has lost.
	withdraw context.CancelFunc
	// Steps and the comparison count mostly the same rows, so the larger count applies.
	compared, derived, granted int64
}

func (m *meter) addCompared(ctx context.Context, rows int) error {
	m.compared += int64(rows)
	return m.await(ctx)
}

func (m *meter) addDerived(ctx context.Context, rows int) error {
	m.derived += int64(rows)
	return m.await(ctx)
}

// await returns when the next chunk may be read.
func (m *meter) await(ctx context.Context) error {
	read := max(m.compared, m.derived)
	needed := max(read, min(read+m.chunk, m.pair.rows()))
	r := control.Reading{
		Copy: copyOf(m.sweep.pipeline, m.pair.id), Rows: int(needed - m.granted), Sharers: m.share.Sharers(),
	}
	m.granted = needed
	for began := time.Now(); ctx.Err() == nil; r.Rows = 0 {
		switch grant := m.sweep.ask(r); {
		case grant.Withdrawn:
			m.withdraw()
			return context.Canceled
		case grant.Wait == 0:
			return nil
		case grant.OthersContinue:
			_ = backoff.Sleep(ctx, grant.Wait) // the loop checks ctx
		default:
			end := m.share.Rest()
			_ = backoff.Sleep(ctx, grant.Wait) // the same
			end()
		}
		if time.Since(began) > heldTime {
			m.sweep.wasHeld.Store(true)
		}
	}
	return ctx.Err()
}
