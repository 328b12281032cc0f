package pipelinecheck

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify"
)

const (
	// glanceTablesMin is the smallest number of tables for which a glance pays off: it reads
	// differing tables twice. glanceTablesMax limits the tables of one glance.
	glanceTablesMin = 4
	glanceTablesMax = 1000
	// spareRows lets a table be larger than twice its estimate. A glance reads no more of it.
	spareRows = 100
	// unpacedGlanceRows replaces chunkRows where no rate applies.
	unpacedGlanceRows = 200_000
)

// glanced is the result of a glance at a pair.
type glanced struct {
	// report is nil unless the pair was equal at asOfUnixMS.
	report     *verify.Report
	asOfUnixMS int64
	// attempt replaces both after a concurrent glance. It is nil unless that has found no difference.
	attempt *attempt
}

func (g *glanced) hasResult() bool { return g != nil && (g.report != nil || g.attempt != nil) }

// glanceKind is the way in which a glance reads a pair.
type glanceKind int

const (
	noGlance glanceKind = iota
	// joinedGlance sends the statements of all tables together.
	joinedGlance
	// concurrentReads runs several comparisons at once (concurrent.go).
	concurrentReads
)

// glanceAhead compares the next small tables together, unless that has been tried for the first one.
// Their estimated rows fit into one chunk. The comparison of each pair then takes its result.
func (s *session) glanceAhead(ctx context.Context, upcoming []*pair) {
	_, kind := s.planGlance(ctx, upcoming[0])
	if kind == noGlance {
		return
	}
	budget := int64(unpacedGlanceRows)
	if s.rowsPerSecond > 0 {
		budget = int64(s.chunkRows())
	}
	var chosen []*pair
	for _, p := range upcoming[:min(len(upcoming), glanceTablesMax)] {
		rows, own := s.planGlance(ctx, p)
		if own != kind {
			continue
		}
		if budget -= rows; budget < 0 {
			break
		}
		chosen = append(chosen, p)
	}
	least, glance := glanceTablesMin, s.glanceJoined
	if kind == concurrentReads {
		least, glance = 2*tablesPerReader, s.glanceConcurrently
	}
	if len(chosen) < least || !s.awaitSweep(ctx, chosen[0]) {
		return
	}
	s.announce("comparing small tables")
	glance(ctx, chosen)
	if !s.keysOnly {
		probeAhead(ctx, where(chosen, func(p *pair) bool { return p.glanced.hasResult() }))
	}
}

func (s *session) glanceJoined(ctx context.Context, pairs []*pair) {
	asOf, options := s.cluster.now().UnixMilli(), make([]verify.Options, len(pairs))
	for i, p := range pairs {
		options[i] = s.optionsFor(p, p.Pair, s.planColumns(ctx, p, p.id.table))
		options[i].ChunkRows = int(2*max(0, p.rows()) + spareRows)
	}
	for i, report := range verify.Glance(ctx, options) {
		pairs[i].glanced = &glanced{report: report, asOfUnixMS: asOf}
	}
}

// planGlance says how a glance can read a pair that has had none, and estimates its rows.
func (s *session) planGlance(ctx context.Context, p *pair) (rows int64, kind glanceKind) {
	if p.err != nil || p.glanced != nil || s.repaired != nil {
		return 0, noGlance
	}
	rows, isSmall := s.smallRowsOf(p)
	if !isSmall || s.resumeFrom(p) != nil {
		return 0, noGlance
	}
	switch _, obstacle := s.obstacle(p); {
	case obstacle != nil:
		return 0, noGlance
	case p.Source.CanGlance() && p.Copy.CanGlance() && p.route.Examine(ctx, p.id.table).IsPlain():
		return rows, joinedGlance
	case p.canReadConcurrently():
		p.route.Examine(ctx, p.id.table) // the session starts the functions, so that they outlast the readers
		return rows, concurrentReads
	}
	return 0, noGlance
}

// smallRowsOf estimates the rows of a pair's comparison, with those of the tables that its steps read.
func (s *session) smallRowsOf(p *pair) (rows int64, isSmall bool) {
	rows, isSmall = p.rows(), p.rows() >= 0 && p.rows() <= smallRows
	if c := s.changes[p.id]; c.only() != nil {
		rows, isSmall = int64(len(c.keys)), len(c.keys) <= verify.GlanceKeys
	} else if s.keysOnly {
		return 0, false
	}
	for _, t := range p.sources {
		if nameOf(t) != p.id.table {
			rows += max(0, t.Rows)
		}
	}
	return rows, isSmall
}

// awaitSweep waits while the leader holds a sweep up. The comparisons ask for their rows later.
func (s *session) awaitSweep(ctx context.Context, p *pair) (mayRead bool) {
	if s.sweep == nil {
		return true
	}
	s.sweep.workOn([]*pair{p})
	return (&meter{sweep: s.sweep, pair: p, withdraw: func() {}}).await(ctx) == nil
}

// takeGlance returns the report of a glance in place of a comparison with these options, or nil.
// It counts the rows against the rate.
func (a *attempt) takeGlance(ctx context.Context, o verify.Options) (*verify.Report, error) {
	g := a.pair.glanced
	if g == nil || g.report == nil || o.Source.Derived != nil || g.report.Limited != (o.Only != nil) {
		return nil, nil
	}
	report := g.report
	g.report, a.AsOfUnixMS = nil, min(a.AsOfUnixMS, g.asOfUnixMS)
	return report, payForRows(ctx, o.Pace, o.RowsPerSecond, report.Rows)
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
