package pipelinecheck

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// Steps and the connectors of other databases send their own requests, which a glance cannot join.
// The glance at such tables runs their comparisons concurrently instead. Each ends at its first
// difference or error, and the table then gets its own comparison.

const (
	// readersMax bounds the concurrent comparisons. Each takes up to two connections to the source, and
	// one to the target. A reader must serve tablesPerReader tables to be worth its logins.
	readersMax, tablesPerReader = 8, 4
	// No comparison starts after concurrentTime, and each ends after concurrentTimeout. Their sum must
	// stay below the time after which the leader considers a sweep stuck.
	concurrentTime, concurrentTimeout = 5 * time.Second, 10 * time.Second
	// failuresMax is the number of errors that end the concurrency of a session, as at a server's limit
	// of connections.
	failuresMax = 4
	// readsPerRowMax allows for a sample, and for the reads of both sides.
	readsPerRowMax = 4
)

var errNotSmall = errors.New("the table has more rows than its estimate")

// concurrentGlance is the state that the readers of one glance share.
type concurrentGlance struct {
	pairs []*pair
	stop  time.Time
	// next is the index of the next pair.
	next, failures atomic.Int64
}

// canReadConcurrently reports whether the reads for a small pair are small too.
func (p *pair) canReadConcurrently() bool {
	// A copy without lookups is a table of files, or has the rows of all shards.
	if p.Source.Scan != nil && p.Source.Lookup == nil || p.Copy.Scan != nil && p.Copy.Lookup == nil {
		return false
	}
	for _, t := range p.sources {
		if nameOf(t) != p.id.table && (t.Rows < 0 || t.Rows > smallRows) {
			return false
		}
	}
	return !p.sink.refusesReaders
}

// glanceConcurrently sets glanced for the first pairs, as far as its time allows.
func (s *session) glanceConcurrently(ctx context.Context, pairs []*pair) {
	readers := min(readersMax, len(pairs)/tablesPerReader)
	defer widenPools(pairs, readers)()
	g := &concurrentGlance{pairs: pairs, stop: time.Now().Add(concurrentTime)}
	var running sync.WaitGroup
	panics := make(chan string, readers)
	for range readers {
		own := *s
		own.recent, own.step = s.cluster.cached(), func(func() string) {}
		own.checkpoints, own.sourceReads, own.share = nil, nil, nil
		running.Go(func() {
			defer func() {
				if cause := recover(); cause != nil {
					panics <- fmt.Sprintf("%v\n%s", cause, debug.Stack())
				}
			}()
			g.read(ctx, &own)
		})
	}
	running.Wait()
	if len(panics) > 0 {
		panic(<-panics) // the caller's goroutine has the guard
	}
	if g.failures.Load() >= failuresMax {
		for _, p := range pairs {
			p.sink.refusesReaders = true
		}
	}
}

// widenPools lets the SQL databases of some pairs keep a connection for each reader.
func widenPools(pairs []*pair, readers int) (restore func()) {
	const defaultIdle = 2 // of database/sql
	before := map[*pairing.End]int{}
	for _, p := range pairs {
		for _, e := range []*pairing.End{p.From, p.To} {
			if _, isWide := before[e]; !isWide && e.DB != nil && e.DB.SQL != nil {
				before[e] = e.DB.SQL.Stats().MaxOpenConnections
				e.DB.SQL.SetMaxOpenConns(readers)
				e.DB.SQL.SetMaxIdleConns(readers)
			}
		}
	}
	return func() {
		for e, most := range before {
			e.DB.SQL.SetMaxOpenConns(most)
			e.DB.SQL.SetMaxIdleConns(defaultIdle)
		}
	}
}

// read compares one pair after the other. s belongs to this reader.
func (g *concurrentGlance) read(ctx context.Context, s *session) {
	forks := map[*derive.Route]derive.Fork{}
	defer func() {
		for _, fork := range forks {
			fork.Close()
		}
	}()
	for ctx.Err() == nil && time.Now().Before(g.stop) && g.failures.Load() < failuresMax {
		at := int(g.next.Add(1)) - 1
		if at >= len(g.pairs) {
			return
		}
		p := g.pairs[at]
		if _, exists := forks[p.route]; !exists {
			forks[p.route] = p.route.Fork()
		}
		a := s.compareOnce(ctx, p, forks[p.route])
		p.glanced = &glanced{}
		isEqual := a.Result == api.ProofEqual || a.Result == api.ProofPartial
		switch {
		case isEqual && !forks[p.route].Mingles(p.id.table): // p.route must learn where rows go
			p.glanced.attempt = &a
		case a.cause == causeError && !errors.Is(a.err, verify.ErrDiffers) && !errors.Is(a.err, errNotSmall):
			g.failures.Add(1)
		}
	}
}

// compareOnce compares a pair without a pace, unless it turns out to be large or different.
func (s *session) compareOnce(ctx context.Context, p *pair, fork derive.Fork) attempt {
	ctx, cancel := context.WithTimeout(ctx, concurrentTimeout)
	defer cancel()
	rows, _ := s.smallRowsOf(p)
	s.glanceChunk = int(2*rows + spareRows)
	limit := func() func(context.Context, int) error {
		left := readsPerRowMax * s.glanceChunk
		return func(ctx context.Context, rows int) error {
			left -= rows
			if left < 0 {
				return errNotSmall
			}
			return ctx.Err()
		}
	}
	s.pace, fork.Engine.Pace = limit(), limit()
	own := *p
	own.route = fork.Route
	a := s.newAttempt(&own)
	s.compareCopy(ctx, &a, p.Pair)
	a.pair = p
	return a
}

// takeAttempt returns the result of a concurrent glance at a pair, or nil. It counts the rows against
// the rate.
func (s *session) takeAttempt(ctx context.Context, p *pair) *attempt {
	if p.glanced == nil || p.glanced.attempt == nil {
		return nil
	}
	a := p.glanced.attempt
	p.glanced.attempt = nil
	if len(p.inputs()) > len(p.sources) { // a function has sent rows of another table here
		return nil
	}
	_ = payForRows(ctx, s.pace, s.rowsPerSecond, a.Rows) // it fails only when ctx ends, which the callers check
	return a
}
