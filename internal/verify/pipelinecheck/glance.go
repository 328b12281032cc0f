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
}

// glanceAhead compares the next small tables together, unless that has been tried for the first one.
// Their estimated rows fit into one chunk. The comparison of each pair then takes its result.
func (s *session) glanceAhead(ctx context.Context, upcoming []*pair) {
	if _, suits := s.glanceRows(ctx, upcoming[0]); !suits || upcoming[0].glanced != nil {
		return
	}
	budget := int64(unpacedGlanceRows)
	if s.rowsPerSecond > 0 {
		budget = int64(s.chunkRows())
	}
	var chosen []*pair
	for _, p := range upcoming[:min(len(upcoming), glanceTablesMax)] {
		rows, suits := s.glanceRows(ctx, p)
		if !suits || p.glanced != nil {
			continue
		}
		if budget -= rows; budget < 0 {
			break
		}
		chosen = append(chosen, p)
	}
	if len(chosen) < glanceTablesMin || !s.awaitSweep(ctx, chosen[0]) {
		return
	}
	s.announce("comparing small tables")
	asOf, options := s.cluster.now().UnixMilli(), make([]verify.Options, len(chosen))
	for i, p := range chosen {
		options[i] = s.optionsFor(p, p.Pair, s.planColumns(ctx, p, p.id.table))
		options[i].ChunkRows = int(2*max(0, p.rows()) + spareRows)
	}
	var equal []*pair
	for i, report := range verify.Glance(ctx, options) {
		chosen[i].glanced = &glanced{report, asOf}
		if report != nil {
			equal = append(equal, chosen[i])
		}
	}
	if !s.keysOnly {
		probeAhead(ctx, equal)
	}
}

// glanceRows estimates the rows of a pair's comparison, and reports whether a glance can do it.
func (s *session) glanceRows(ctx context.Context, p *pair) (rows int64, suits bool) {
	if p.err != nil || !p.Source.CanGlance() || !p.Copy.CanGlance() || s.repaired != nil {
		return 0, false
	}
	rows, suits = p.rows(), p.rows() >= 0 && p.rows() <= smallRows
	if c := s.changes[p.id]; c.only() != nil {
		rows, suits = int64(len(c.keys)), len(c.keys) <= verify.GlanceKeys
	} else if s.keysOnly {
		return 0, false
	}
	if !suits || s.resumeFrom(p) != nil {
		return 0, false
	}
	_, obstacle := s.obstacle(p)
	return rows, obstacle == nil && p.route.Examine(ctx, p.id.table).IsPlain()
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
	switch {
	case o.Pace != nil:
		return report, o.Pace(ctx, int(report.Rows))
	case o.RowsPerSecond > 0:
		return report, backoff.Sleep(ctx, time.Duration(report.Rows)*time.Second/time.Duration(o.RowsPerSecond))
	}
	return report, nil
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
