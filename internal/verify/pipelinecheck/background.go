package pipelinecheck

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline"
	"github.com/millrace/millrace/internal/verify/contract"
)

const (
	defaultEvery         = 10 * time.Minute
	defaultRowsPerSecond = 5000
	// roundPause separates two rounds, each of which reads the sources' catalogs. roundTime bounds the age of that
	// survey when a table's comparison starts.
	roundPause = 10 * time.Second
	roundTime  = 2 * time.Minute
	// recheckEvery is the longest pause for a table that differs, so that its alert ends soon after a fix.
	recheckEvery = time.Minute
	// lookPerTable spaces the searches for due tables in a large pipeline.
	lookPerTable = 2 * time.Millisecond
	// tablePause spreads the catalog queries for many small tables.
	tablePause = 20 * time.Millisecond
)

func settingsOf(p *pipeline.Pipeline) api.VerifySettings {
	return *cmp.Or(p.Spec.Verify, &api.VerifySettings{})
}

// Lead compares all pipelines in the background until ctx ends. stored has the results of earlier leaders.
func (s *Service) Lead(ctx context.Context, stored map[string][]byte) {
	s.restore(stored)
	var running sync.WaitGroup
	defer running.Wait()
	watchers := map[string]*watcher{}
	for ctx.Err() == nil {
		next, members := map[string]*watcher{}, map[string]bool{}
		for _, p := range s.cluster.Pipelines() {
			w := watchers[p.Spec.Name]
			if w == nil || !reflect.DeepEqual(w.pipeline, p) {
				w = s.watch(ctx, &running, p)
			}
			next[p.Spec.Name] = w
			for _, m := range p.Members {
				members[m.Name] = true
			}
		}
		for name, w := range watchers {
			if next[name] != w {
				w.stop()
			}
		}
		watchers = next
		s.cluster.stalls.keep(members)
		s.forget(func(e entry) bool { return !members[e.Proof.Sink] || !members[e.Proof.Source] })
		_ = backoff.Sleep(ctx, time.Second) // the loop checks ctx
	}
}

// watcher creates the indexes of one pipeline's copies, and compares them.
type watcher struct {
	*Service
	pipeline *pipeline.Pipeline
	settings api.VerifySettings
	every    time.Duration
	stop     context.CancelFunc
	surveyed time.Time
	// loading is the number of tables in their first load at the last search.
	loading int
	// unsurveyed has the time at which a sink listed a table that its source no longer had.
	unsurveyed map[tableID]time.Time
}

func (s *Service) watch(ctx context.Context, running *sync.WaitGroup, p *pipeline.Pipeline) *watcher {
	w := &watcher{Service: s, pipeline: p, settings: settingsOf(p), every: defaultEvery}
	if every, err := time.ParseDuration(w.settings.Every); err == nil {
		w.every = max(every, time.Second)
	}
	ctx, w.stop = context.WithCancel(ctx)
	running.Go(func() {
		for pause := time.Second; backoff.Sleep(ctx, pause) == nil; {
			tables := w.cluster.tables(p)
			pause = max(time.Second, time.Duration(len(tables))*lookPerTable)
			if !w.loadAdvances(tables) && (len(w.due(0)) > 0 || w.indexMayBlock() || w.alertMayBeStale()) {
				_ = s.guard(func() error { w.round(ctx); return nil }) // guard logs a panic
				pause = min(w.every, roundPause)
			}
		}
	})
	return w
}

// loadAdvances reports whether a first load has finished tables since the last call, and has more. A round would slow
// it down. A single large table does not delay the comparison of the others.
func (w *watcher) loadAdvances(tables map[tableID]api.TableProgress) bool {
	before := w.loading
	w.loading = 0
	for _, t := range tables {
		if t.State == api.TableLoading {
			w.loading++
		}
	}
	return w.loading > 0 && w.loading != before
}

// due returns the streaming tables whose turn comes within some time, with the time of their last one.
func (w *watcher) due(within time.Duration) map[tableID]time.Time {
	due, running := map[tableID]time.Time{}, map[string]bool{}
	for _, m := range w.pipeline.Members {
		_, trouble := w.cluster.trouble(m.Name)
		running[m.Name] = wanted(m) && trouble == nil
	}
	for id, t := range w.cluster.tables(w.pipeline) {
		e, pause := w.entry(id), w.every
		if e.Proof.Result == api.ProofDifferent || e.Cause == causeBusy {
			pause = min(pause, recheckEvery)
		}
		visited := cmp.Or(e.Visited, w.unsurveyed[id])
		if t.State == api.TableStreaming && running[id.source] && running[id.sink] && time.Since(visited) >= pause-within {
			due[id] = visited
		}
	}
	return due
}

// indexMayBlock reports whether it is time to look at the indexes of suspended tables.
func (w *watcher) indexMayBlock() bool {
	if time.Since(w.surveyed) < min(w.every, recheckEvery) {
		return false
	}
	for id, t := range w.cluster.tables(w.pipeline) {
		if t.State == api.TableSuspended && w.entry(id).Indexed {
			return true
		}
	}
	return false
}

// alertMayBeStale reports whether it is time to look for a differing table that its sink no longer lists.
func (w *watcher) alertMayBeStale() bool {
	if time.Since(w.surveyed) < min(w.every, recheckEvery) {
		return false
	}
	listed := w.cluster.tables(w.pipeline)
	return slices.ContainsFunc(w.Proofs(w.pipeline.Spec.Name), func(p api.TableProof) bool {
		return p.Result == api.ProofDifferent && listed[entry{Proof: p}.id()].State == ""
	})
}

// round works on the tables that are due, the longest waiting first.
func (w *watcher) round(ctx context.Context) {
	name, due := w.pipeline.Spec.Name, w.due(w.every/4) // tables that are nearly due share the survey
	s := w.cluster.open(ctx, w.pipeline)
	defer s.close()
	s.background, s.rowsPerSecond = true, cmp.Or(w.settings.RowsPerSecond, defaultRowsPerSecond)
	all := s.survey(ctx)
	w.forgetDropped(name, all)
	w.surveyed, w.unsurveyed = time.Now(), map[tableID]time.Time{}
	for id := range w.cluster.tables(w.pipeline) {
		w.unsurveyed[id] = time.Now()
	}
	for _, p := range all {
		delete(w.unsurveyed, p.id)
	}
	pairs := where(all, func(p *pair) bool { _, ok := due[p.id]; return ok })
	slices.SortStableFunc(pairs, func(a, b *pair) int {
		return cmp.Or(due[a.id].Compare(due[b.id]), cmp.Compare(a.rows(), b.rows()))
	})
	progress := w.cluster.tables(w.pipeline)
	suspended := where(all, func(p *pair) bool {
		return progress[p.id].State == api.TableSuspended && w.entry(p.id).Indexed
	})
	w.createIndexes(ctx, s, append(suspended, pairs...))
	if w.settings.Every != "off" {
		w.compare(ctx, s, pairs)
		return
	}
	for _, p := range pairs {
		w.update(name, p.id, func(e *entry) { e.Visited = time.Now() })
	}
}

func (w *watcher) compare(ctx context.Context, s *session, pairs []*pair) {
	name, broken := w.pipeline.Spec.Name, map[tableID]bool{}
	s.prove(ctx, pairs, time.Now().Add(roundTime), func(p result) {
		id := p.id()
		// A difference gets one repair, so that a lasting cause does not reload the table again and again.
		if before := w.entry(id); p.Result == api.ProofDifferent && before.Proof.Result != api.ProofDifferent {
			w.cluster.Log.Warn("a table differs from its copy", "connector", p.Sink, "table", p.Table, "reason", p.Reason)
			broken[id] = w.settings.Repair
		}
		w.record(name, p)
		_ = backoff.Sleep(ctx, tablePause) // prove checks ctx
	})
	pairs = where(pairs, func(p *pair) bool { return broken[p.id] && !w.cutOver(name) })
	if err := s.repair(ctx, pairs, func(p result) { w.record(name, p) }); err != nil && ctx.Err() == nil {
		w.cluster.Log.Warn("cannot repair tables", "pipeline", name, "err", s.explain(err))
	}
}

// cutOver reports whether a pipeline has begun a cut-over. A reload would then destroy the application's new rows.
func (s *Service) cutOver(name string) bool {
	return slices.ContainsFunc(s.cluster.Pipelines(), func(p *pipeline.Pipeline) bool {
		return p.Spec.Name == name && p.CutOver
	})
}

// forgetDropped removes the results of tables that a pipeline's survey no longer has.
func (s *Service) forgetDropped(pipeline string, pairs []*pair) {
	present := map[tableID]bool{}
	for _, p := range pairs {
		present[p.id] = true
	}
	s.forget(func(e entry) bool {
		return e.Pipeline == pipeline && !present[e.id()] && !present[tableID{e.Proof.Source, e.Proof.Sink, "*"}]
	})
}

// createIndexes gives copies the plain indexes of their tables, once for each change of these.
func (w *watcher) createIndexes(ctx context.Context, s *session, pairs []*pair) {
	release := w.claimTargets(w.pipeline.Spec.Name)
	if release == nil {
		return
	}
	defer release()
	if w.cutOver(w.pipeline.Spec.Name) {
		return
	}
	for _, p := range pairs {
		e := w.entry(p.id)
		if p.err != nil || p.From.DB == nil || p.Table.Definition == nil {
			continue
		}
		mover, ok := p.To.Task.(contract.SchemaMover)
		if !ok {
			continue
		}
		indexes := p.Table.Definition.Indexes
		checksum := crc32.ChecksumIEEE(fmt.Append(nil, p.Table.Definition.ID, indexes))
		plain := slices.ContainsFunc(indexes, func(x connectors.Index) bool { return !x.Primary && !x.Unique })
		if !plain && !e.Indexed || e.Indexes == checksum || backoff.Sleep(ctx, tablePause) != nil {
			continue
		}
		objects, err := mover.CreateIndexes(ctx, copiesOf([]*pair{p}))
		if at := slices.IndexFunc(objects, func(o contract.SchemaObject) bool { return o.Failed }); at >= 0 {
			err = fmt.Errorf("index %s: %s", objects[at].Name, objects[at].Reason)
		}
		if err != nil || slices.ContainsFunc(objects, func(o contract.SchemaObject) bool { return o.Reason != "" }) {
			checksum = 0 // a new column may still be on its way
		}
		w.update(w.pipeline.Spec.Name, p.id, func(e *entry) { e.Indexed, e.Indexes = true, checksum })
		if err != nil && ctx.Err() == nil {
			w.cluster.Log.Warn("cannot create a table's indexes in the target; trying again later",
				"connector", p.id.sink, "table", p.id.table, "err", s.explain(err))
		}
	}
}
