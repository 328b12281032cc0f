package pipelinecheck

import (
	"cmp"
	"context"
	"database/sql"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/contract"
)

// A SQL sink does not notice that a user has emptied or dropped a copy. So a worker probes each copy
// between its comparisons, and the leader moves the comparison forward if the rows may be gone.

const (
	// probesEvery separates two passes over all copies, and probePause two probes of single copies.
	probesEvery = 30 * time.Second
	probePause  = 50 * time.Millisecond
	// probeTimeout bounds a login or a probe. The server ends a wait for a lock much earlier.
	probeTimeout = 30 * time.Second
)

// probe is the state of a SQL copy. Entries store it.
type probe struct {
	Schema string `json:"schema,omitempty"`
	Table  string `json:"table"`
	// Storage is as in writes. It is empty if the table does not exist.
	Storage string `json:"storage"`
	// Rows is an estimate. It is 0 exactly if the table is empty.
	Rows int64 `json:"rows,omitempty"`
}

// probeCopy returns nil if it cannot read the copy, as when that is locked.
func probeCopy(ctx context.Context, db *contract.Database, schema, table string) *probe {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	place, p := verify.Place{Postgres: db.Postgres, Schema: schema, Table: table}, &probe{Schema: schema, Table: table}
	limit, reset := "SET SESSION lock_wait_timeout=1", "SET SESSION lock_wait_timeout=DEFAULT"
	if db.Postgres {
		limit, reset = "SET lock_timeout='1s'", "RESET lock_timeout"
	}
	err := withConn(ctx, db, func(conn *sql.Conn) error {
		if _, err := conn.ExecContext(ctx, limit); err != nil {
			return err
		}
		defer func() { _, _ = conn.ExecContext(ctx, reset) }() // it fails only on a lost connection
		w, err := writesOf(ctx, conn, place)
		if p.Storage = w.Storage; err != nil || p.Storage == "" {
			return err
		}
		var hasRows bool
		if err = conn.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+place.Quoted()+")").Scan(&hasRows); hasRows {
			p.Rows = max(1, w.rows)
		}
		return err
	})
	if err != nil {
		return nil
	}
	return p
}

// showsLoss reports whether the rows of an earlier probe may be gone. MySQL's Storage does not change
// with TRUNCATE.
func (p *probe) showsLoss(before *probe) bool {
	return p.Storage != before.Storage || before.Rows > 0 && p.Rows <= before.Rows/2
}

// showsEmptying is showsLoss without the causes that are ordinary: many deletes, or a rewrite of the table.
func (p *probe) showsEmptying(before *probe) bool {
	return before.Rows > 0 && (p.Rows == 0 || p.Storage != before.Storage && p.Rows <= before.Rows/2)
}

// replaces reports whether p is worth storing. Small changes of the size are not.
func (p *probe) replaces(before *probe) bool {
	return p != nil && (before == nil || p.showsLoss(before) || p.Rows > before.Rows+before.Rows/4)
}

// probeCompared stores the probe of a copy that has just been compared. A routine sweep may have
// passed the rows before their loss, so with isRoutine it leaves a loss for probeEach to report.
func (s *Service) probeCompared(ctx context.Context, pipeline string, p *pair, isRoutine bool) {
	if p == nil || p.err != nil || p.Copy.DB == nil {
		return
	}
	before, now := s.entry(p.id).Probe, p.probed
	p.probed = nil
	if now == nil {
		now = probeCopy(ctx, p.To.DB, p.Copy.Schema, p.Copy.Table)
	}
	if !now.replaces(before) {
		return
	}
	isSameTable := before != nil && before.Schema == now.Schema && before.Table == now.Table
	if !isRoutine || !isSameTable || !now.showsLoss(before) {
		s.update(pipeline, p.id, func(e *entry) { e.Probe = now })
	}
}

// probeUnknown stores a first probe of the copies that have none. Their comparison may be hours away.
func (s *Service) probeUnknown(ctx context.Context, pipeline string, pairs []*pair) {
	pairs = where(pairs, func(p *pair) bool { return s.entry(p.id).Probe == nil })
	probeAhead(ctx, pairs)
	for _, p := range pairs {
		if ctx.Err() == nil {
			s.probeCompared(ctx, pipeline, p, true)
		}
	}
}

// probeCopies probes the streaming copies until the pipeline changes. A worker keeps a connection
// to each target that has such copies.
func (w upkeep) probeCopies(ctx context.Context) {
	var targets []*prober
	for _, target := range w.pipeline.With(api.RoleTarget) {
		targets = append(targets, &prober{target: target})
	}
	defer func() {
		for _, e := range targets {
			e.close()
		}
	}()
	for {
		p, err := w.cluster.Pipeline(w.pipeline.Spec.Name)
		if err != nil || p.Verify().Every == "off" || !slices.EqualFunc(targets, p.With(api.RoleTarget), (*prober).isFor) {
			return
		}
		w.pipeline = p
		for _, e := range targets {
			if wanted(e.target) && !w.probeTarget(ctx, e) {
				e.close()
			}
		}
		if backoff.Sleep(ctx, probesEvery) != nil {
			return
		}
	}
}

// Probe probes the copies of a pipeline once, so that a wait does not succeed on an emptied one.
func (s *Service) Probe(ctx context.Context, p *stored.Pipeline, sup *supervisor.Supervisor) {
	w := upkeep{Service: s, pipeline: p, supervisor: sup}
	for _, target := range p.With(api.RoleTarget) {
		if e := (&prober{target: target}); wanted(target) && p.Verify().Every != "off" {
			w.probeTarget(ctx, e)
			e.close()
		}
	}
}

// probeTarget screens a target's copies, and reports whether its connection is worth keeping.
func (w upkeep) probeTarget(ctx context.Context, e *prober) bool {
	var ids []tableID
	var known []*probe
	// A stable order gives stable statements, of which the server keeps statistics.
	tables, byKey := w.cluster.tables(w.pipeline), func(a, b tableID) int { return cmp.Compare(a.key(), b.key()) }
	for _, id := range slices.SortedFunc(maps.Keys(tables), byKey) {
		if p := w.entry(id).Probe; p != nil && id.sink == e.target.Name && tables[id].State == api.TableStreaming {
			ids, known = append(ids, id), append(known, p)
		}
	}
	if len(known) == 0 {
		return false
	}
	isKept := e.job != nil
	if !isKept && e.open(ctx, w.cluster.Workers) != nil {
		return false
	}
	screened, err := e.screen(ctx, known) // the sink reports a target that it cannot reach
	if err != nil && isKept {
		e.close()
		return w.probeTarget(ctx, e)
	}
	suspects := map[tableID]*probe{}
	for i, now := range screened {
		if now == nil || now.replaces(known[i]) {
			suspects[ids[i]] = known[i]
		}
	}
	w.probeEach(ctx, e, suspects)
	return err == nil && e.job.Fallback == "" // a worker may be able to take the next pass
}

// probeEach probes copies one by one, so that a locked table does not hide the others.
func (w upkeep) probeEach(ctx context.Context, e *prober, known map[tableID]*probe) {
	for id, before := range known {
		if backoff.Sleep(ctx, probePause) != nil {
			return
		}
		now := e.probeCopy(ctx, before)
		// A comparison may have replaced the entry's probe, or removed the entry.
		if stored := w.entry(id).Probe; !now.replaces(before) || stored == nil || *stored != *before {
			continue
		}
		w.update(w.pipeline.Spec.Name, id, func(e *entry) { e.Probe = now })
		if now.showsLoss(before) {
			w.supervisor.Tell(copyOf(w.pipeline, id), control.Input{Doubted: time.Now(), RowsGone: now.showsEmptying(before)})
		}
	}
}
