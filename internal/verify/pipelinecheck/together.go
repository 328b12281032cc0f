package pipelinecheck

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/lockstep"
)

// groupBy splits pairs by a key, in the order of each key's first pair.
func groupBy[K comparable](pairs []*pair, keyOf func(*pair) K) (groups [][]*pair) {
	places := map[K]int{}
	for _, p := range pairs {
		at, known := places[keyOf(p)]
		if !known {
			at, groups = len(groups), append(groups, nil)
			places[keyOf(p)] = at
		}
		groups[at] = append(groups[at], p)
	}
	return groups
}

// readOf is equal for the pairs that share a read of the source. Each copy has its own changed keys.
func (s *session) readOf(p *pair) tableID {
	if s.changes != nil {
		return p.id
	}
	return tableID{source: p.id.source, table: p.id.table}
}

// confirmationOf is equal for the pairs whose doubts share a wait and a survey. A sweep keeps the
// targets apart, so that a stuck one hides no difference in another.
func (s *session) confirmationOf(p *pair) string {
	if s.sweep == nil {
		return ""
	}
	return p.id.sink
}

// engineOf returns the engine for a target's copies. An engine serves one comparison at a time.
func (s *session) engineOf(sink *end) *derive.Engine {
	if sink.engine == nil {
		sink.engine = new(s.engine)
	}
	return sink.engine
}

// compareTogether compares the copies of one table at the same time. It calls done in the caller's
// goroutine as soon as a comparison ends, unless ctx has ended.
func (s *session) compareTogether(ctx context.Context, pairs []*pair, done func(attempt)) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.sweep.workOn(pairs)
	attempts, panics := make(chan attempt, len(pairs)), make(chan string, len(pairs))
	for i, share := range lockstep.NewGroup(len(pairs)) {
		own, p := *s, pairs[i]
		own.share = share
		if share != nil {
			own.recent = p.sink.recentOf(s.cluster)
		}
		running.Go(func() {
			defer share.Leave()
			defer func() {
				if cause := recover(); cause != nil {
					panics <- fmt.Sprintf("%v\n%s", cause, debug.Stack())
				}
			}()
			attempts <- own.comparePaced(ctx, p)
		})
	}
	for len(pairs) > 0 {
		select {
		case cause := <-panics:
			panic(cause) // the caller's goroutine has the guard
		case a := <-attempts:
			pairs = where(pairs, func(p *pair) bool { return p != a.pair })
			if ctx.Err() == nil && !a.isWithdrawn {
				done(a)
			}
			s.sweep.workOn(pairs)
		}
	}
}

// recentOf returns session.recent for the goroutine that compares a target's copy.
func (e *end) recentOf(c *Cluster) *Cluster {
	if e.recent == nil {
		e.recent = c.cached()
	}
	return e.recent
}

// comparePaced compares a pair at the session's rate, or at the pace that the leader sets for a sweep.
func (s *session) comparePaced(ctx context.Context, p *pair) attempt {
	engine := s.engineOf(p.sink)
	engine.RowsPerSecond, engine.Share = s.rowsPerSecond, s.share
	if s.sweep == nil {
		return s.compare(ctx, p)
	}
	ctx, withdraw := context.WithCancel(ctx)
	defer withdraw()
	m := &meter{sweep: s.sweep, pair: p, share: s.share, chunk: int64(s.chunkRows()), withdraw: withdraw}
	s.pace, engine.Pace = m.addCompared, m.addDerived
	defer func() { engine.Pace = nil }()
	a := s.compare(ctx, p)
	a.isWithdrawn = ctx.Err() != nil
	return a
}
