package pipelinecheck

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

const (
	// glanceTablesMin is the smallest number of tables for which a glance pays off: it reads
	// differing tables twice. glanceTablesMax limits the tables of one glance.
	glanceTablesMin = 4
	glanceTablesMax = 1000
	// A table outside a SQL database counts as requestWeight tables, because it needs requests of its
	// own, which must end within a round's timeout.
	requestWeight = 5
	// spareRows lets a table be larger than twice its estimate. A glance reads no more of it.
	spareRows = 100
	// unpacedGlanceRows limits the rows of a glance without a rate. A row kept in memory counts as
	// keptRowWeight rows; a row in a server's checksum counts as one.
	unpacedGlanceRows = 200_000
	keptRowWeight     = 10
	// keptBytesMax is the estimated size of the largest table whose rows a glance keeps in memory.
	keptBytesMax = 4 << 20
)

// glanced is the result of a glance at a pair.
type glanced struct {
	// attempt is nil unless the glance has found no difference.
	attempt *attempt
	// unpaidRows estimates the rows that the glance has read. takeAttempt counts them against the rate.
	unpaidRows int64
}

func (g *glanced) hasResult() bool { return g != nil && g.attempt != nil }

// glanceState belongs to the session's copy that runs the comparisons of a glance.
type glanceState struct {
	// glimpse and chunkRows are those of the present comparison.
	glimpse   *verify.Glimpse
	chunkRows int
	copies    map[tableID]copyState
}

// copyState calls read only in the first round of a glance, because it may ask the leader. g may be nil.
func (g *glanceState) copyState(id tableID, read func() copyState) copyState {
	if g == nil {
		return read()
	}
	if _, isKnown := g.copies[id]; !isKnown {
		g.copies[id] = read()
	}
	return g.copies[id]
}

// glanceAhead compares the next small tables together, unless that has been tried for the first one.
// The comparison of each pair then takes its result.
func (s *session) glanceAhead(ctx context.Context, upcoming []*pair) {
	if !s.suitsGlance(ctx, upcoming[0]) {
		return
	}
	chosen := s.chooseForGlance(ctx, upcoming)
	if len(chosen) < glanceTablesMin || !s.awaitSweep(ctx, chosen[0]) {
		return
	}
	s.announce("comparing small tables")
	s.glanceAt(ctx, chosen)
	if !s.keysOnly {
		probeAhead(ctx, where(chosen, func(p *pair) bool { return p.glanced.hasResult() }))
	}
}

// chooseForGlance returns the first suitable pairs whose estimated rows fit into one chunk.
func (s *session) chooseForGlance(ctx context.Context, upcoming []*pair) (chosen []*pair) {
	tablesLeft, rowsLeft := glanceTablesMax, int64(unpacedGlanceRows)
	if s.rowsPerSecond > 0 {
		rowsLeft = int64(s.chunkRows())
	}
	for _, p := range upcoming[:min(len(upcoming), glanceTablesMax)] {
		if !s.suitsGlance(ctx, p) {
			continue
		}
		rows := s.glancedRows(ctx, p)
		if s.rowsPerSecond == 0 && p.needsRows(ctx) {
			rows *= keptRowWeight
		}
		rowsLeft -= rows
		if p.isSQL() {
			tablesLeft--
		} else {
			tablesLeft -= requestWeight
		}
		if rowsLeft < 0 || tablesLeft < 0 {
			break
		}
		chosen = append(chosen, p)
	}
	return chosen
}

// glanceAt sets glanced for all pairs.
func (s *session) glanceAt(ctx context.Context, pairs []*pair) {
	own, asOf := *s, s.cluster.now().UnixMilli()
	own.glance = &glanceState{copies: map[tableID]copyState{}}
	own.checkpoints, own.step = nil, func(func() string) {}
	for _, p := range pairs {
		p.glanced = &glanced{unpaidRows: s.glancedRows(ctx, p)}
		engine := s.engineOf(p.sink)
		engine.RowsPerSecond, engine.Share, engine.OpenRows = 0, nil, own.glance.openRows
	}
	defer func() {
		for _, p := range pairs {
			s.engineOf(p.sink).OpenRows = nil
		}
	}()
	attempts := make([]attempt, len(pairs))
	compare := func(ctx context.Context, at int, glimpse *verify.Glimpse) {
		p, a := pairs[at], &attempts[at]
		own.glance.glimpse, own.glance.chunkRows = glimpse, int(2*p.glanced.unpaidRows+spareRows)
		*a = own.newAttempt(p)
		a.AsOfUnixMS = asOf
		own.compareCopy(ctx, a, p.Pair)
		a.work = nil // it has only the glance's answers
	}
	isAnswered := verify.Glance(ctx, len(pairs), compare, func() bool { return s.awaitSweep(ctx, pairs[0]) })
	for at, p := range pairs {
		if a := &attempts[at]; isAnswered[at] && (a.Result == api.ProofEqual || a.Result == api.ProofPartial) {
			p.glanced.attempt = a
		}
	}
}

// openRows implements derive.Engine.OpenRows.
func (g *glanceState) openRows(_ context.Context, source *pairing.End) (contract.RowReader, error) {
	return g.glimpse.RowsOf(source, g.chunkRows), nil
}

// suitsGlance reports whether a pair has had no glance, and all its reads are small.
func (s *session) suitsGlance(ctx context.Context, p *pair) bool {
	if p.err != nil || p.glanced != nil || s.repaired != nil {
		return false
	}
	if _, isSmall := s.smallRowsOf(p); !isSmall || s.resumeFrom(p) != nil {
		return false
	}
	if _, obstacle := s.obstacle(p); obstacle != nil {
		return false
	}
	if !p.Source.CanGlance() || !p.Copy.CanGlance() || len(p.sources) > 1 || p.route.Combines(p.id.table) {
		return false
	}
	isWide := s.changes[p.id].only() == nil && p.Table.Bytes > keptBytesMax
	return !isWide || !p.needsRows(ctx)
}

func (p *pair) isSQL() bool { return p.Source.DB != nil && p.Copy.DB != nil }

// needsRows reports whether the comparison reads the rows themselves, because no checksum can replace them.
func (p *pair) needsRows(ctx context.Context) bool {
	return !p.isSQL() || p.route.Examine(ctx, p.id.table).Runs()
}

// glancedRows estimates the rows that a glance reads at the source of a pair.
func (s *session) glancedRows(ctx context.Context, p *pair) int64 {
	rows, _ := s.smallRowsOf(p)
	return rows + p.route.SampleRows(ctx, p.id.table)
}

// smallRowsOf estimates the rows of a pair's comparison.
func (s *session) smallRowsOf(p *pair) (rows int64, isSmall bool) {
	if c := s.changes[p.id]; c.only() != nil {
		return int64(len(c.keys)), len(c.keys) <= verify.GlanceKeys
	}
	return p.rows(), !s.keysOnly && p.rows() >= 0 && p.rows() <= smallRows
}

// awaitSweep tells the leader that a sweep is not stuck, and waits while the leader holds it up. The
// comparisons ask for their rows later.
func (s *session) awaitSweep(ctx context.Context, p *pair) (mayRead bool) {
	if s.sweep == nil {
		return true
	}
	s.sweep.workOn([]*pair{p})
	return (&meter{sweep: s.sweep, pair: p, withdraw: func() {}}).await(ctx) == nil
}

// takeAttempt returns the result of a glance at a pair, or nil. It counts the rows against the rate.
func (s *session) takeAttempt(ctx context.Context, p *pair) *attempt {
	if p.glanced == nil {
		return nil
	}
	a, rows := p.glanced.attempt, p.glanced.unpaidRows
	*p.glanced = glanced{}
	if a != nil {
		rows = max(rows, a.Rows)
	}
	_ = payForRows(ctx, s.pace, s.rowsPerSecond, rows) // it fails only when ctx ends, which the callers check

	hasNewInput := a != nil && len(p.inputs()) > len(p.sources) // a function has sent rows of another table here
	if a == nil || hasNewInput || a.OnlyChanges != (s.changes[p.id].only() != nil) {
		return nil
	}
	return a
}

// payForRows waits as long as the read of some rows would have. pace may be nil.
func payForRows(ctx context.Context, pace func(context.Context, int) error, rowsPerSecond int, rows int64) error {
	switch {
	case pace != nil:
		return pace(ctx, int(rows))
	case rowsPerSecond > 0:
		return backoff.Sleep(ctx, time.Duration(rows)*time.Second/time.Duration(rowsPerSecond))
	}
	return nil
}

// forgetGlances discards results that no comparison has taken, before they get old.
func forgetGlances(pairs []*pair) {
	for _, p := range pairs {
		p.glanced, p.probed = nil, nil
	}
}

// probeAhead probes the SQL copies of many pairs with a few statements, for probeCompared.
func probeAhead(ctx context.Context, pairs []*pair) {
	pairs = where(pairs, func(p *pair) bool { return p.err == nil && p.Copy.DB != nil })
	for _, group := range groupBy(pairs, func(p *pair) *end { return p.sink }) {
		if len(group) < glanceTablesMin {
			continue
		}
		db, names := group[0].To.DB, make([]*probe, len(group))
		for i, p := range group {
			names[i] = &probe{Schema: p.Copy.Schema, Table: p.Copy.Table}
		}
		_ = withConn(ctx, db, func(conn *sql.Conn) error { // probeCompared asks for the others one by one
			// The screening changes the session's settings, so no comparison may get this connection.
			defer func() { _ = conn.Raw(func(any) error { return driver.ErrBadConn }) }()
			found, err := screening{conn, db.Postgres}.screen(ctx, names)
			for i, now := range found {
				if now != nil && now.Storage != "" {
					group[i].probed = now
				}
			}
			return err
		})
	}
}
