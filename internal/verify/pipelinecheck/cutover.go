package pipelinecheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/cutover"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// The sources must be without writes for quietTime before the comparison starts. After a
// preparation, the pause must be short, so preparedQuietTime includes the comparison.
const quietTime, preparedQuietTime = 3 * time.Second, time.Second

// pgWrittenTables finds the tables that open transactions have written to. Every user can see these locks.
const pgWrittenTables = `SELECT coalesce(string_agg(DISTINCT nspname||'.'||relname, chr(10)), '')
FROM pg_locks JOIN pg_class c ON c.oid=relation JOIN pg_namespace n ON n.oid=relnamespace
WHERE mode='RowExclusiveLock' AND database=(SELECT oid FROM pg_database WHERE datname=current_database())`

// lacksSQL reports whether a source has no database from which a cut-over could read the schema.
func lacksSQL(m stored.Member) bool {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	return ok && p.Tables == nil
}

// takesCutover reports whether a target is a mirror whose sink can complete its schema.
func takesCutover(m stored.Member) bool {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok {
		return false
	}
	task := pairing.TaskOf(p)
	_, moves := task.(contract.SchemaMover)
	return moves && len(contract.LayoutOf(task, m.Config).Current) == 0
}

// copiesOf describes pairs that share their source and their target.
func copiesOf(pairs []*pair) contract.Copies {
	c := contract.Copies{Source: pairs[0].From.DB, Target: pairs[0].To.DB}
	c.Config = pairs[0].sink.WithOwner(pairs[0].sink.Config)
	c.HasSteps = cmp.Or(pairs[0].source.Config["transforms"], c.Config["transforms"]) != ""
	for _, p := range pairs {
		t := contract.CopiedTable{SurveyedTable: p.Table, Schema: p.Copy.Schema, Name: p.Copy.Table}
		if p.To.Copies.Shard != "" {
			t.Reshaped = "the copy merges shards, whose values and counters may collide"
		}
		c.Tables = append(c.Tables, t)
	}
	return c
}

func (r *checkRun) mirrors(ctx context.Context) []*pair {
	return where(r.survey(ctx), func(p *pair) bool { return takesCutover(p.sink.Member) })
}

// cutOver checks everything again in each run.
func (r *checkRun) cutOver(ctx context.Context) error {
	name := r.pipeline.Spec.Name
	r.announce("waiting for other work on the target's schema")
	var release func()
	if err := poll(ctx, func(context.Context) (bool, error) {
		if r.service.leads.Load() { // an earlier leader may have stored a preparation
			release = r.service.claimTargets(name)
		}
		return release != nil, nil
	}); err != nil {
		return err
	}
	defer release()
	err := r.withWorker(ctx, r.runCutover)
	return cmp.Or(err, r.endSwitch(ctx, err))
}

func (r *checkRun) runCutover(ctx context.Context) error {
	pairs := r.mirrors(ctx)
	repeated := r.service.cutOver(r.pipeline.Spec.Name)
	for _, p := range pairs {
		if p.err != nil {
			return p.err
		}
		if err := r.halted(r.recent, p.id); err != nil && !repeated {
			return fmt.Errorf("a cut-over needs a running pipeline to notice writes, but %w", err)
		}
	}
	if r.in.Prepare {
		return r.prepare(ctx, pairs)
	}
	return r.switchOver(ctx, pairs)
}

// stopwatch has the durations of consecutive steps, as arguments for a logger.
type stopwatch struct {
	last time.Time
	laps []any
}

func (w *stopwatch) lap(step string) {
	w.last, w.laps = time.Now(), append(w.laps, step, time.Since(w.last).Round(time.Millisecond))
}

// switchOver hands the copies over to the application.
func (r *checkRun) switchOver(ctx context.Context, pairs []*pair) error {
	before, since := r.cluster.tables(r.pipeline), time.Now()
	r.watch.last = since
	defer func() {
		r.cluster.Log.With("pipeline", r.pipeline.Spec.Name).Info("a cut-over has ended", r.watch.laps...)
	}()
	if err := r.catchUp(ctx, pairs); err != nil {
		return err
	}
	r.watch.lap("catch_up")
	if now := r.cluster.tables(r.pipeline); !maps.EqualFunc(before, now, sameCounts) { // else the wait was quiet too
		before, since = now, time.Now()
	}
	prove, prepared := r.proveWhole, r.isPrepared(pairs)
	if r.quiet = true; prepared {
		prove = r.proveChanges
	}
	quiet := func(after time.Duration) error {
		defer r.watch.lap("quiet")
		if err := backoff.Sleep(ctx, time.Until(since.Add(after))); err != nil {
			return err
		}
		return r.checkQuiet(ctx, pairs, before)
	}
	var back *cutover.Reversal
	return switchSteps{
		prove: func() (hasReverse bool, err error) {
			back, err = prove(ctx, pairs, quiet)
			return back != nil, err
		},
		begin: func() error { return r.beginSwitch(ctx) },
		completeSchemas: func() error {
			defer r.watch.lap("schema")
			err := r.completeSchemas(ctx, r.withoutHelpers(pairs))
			if prepared { // a repeated cut-over must not take the statements of this one for writes of others
				err = cmp.Or(err, r.renewPreparation(ctx, pairs))
			}
			return err
		},
		checkQuiet: func() error {
			err := r.checkQuiet(ctx, pairs, before)
			if err == nil {
				r.watch.lap("still_quiet")
			}
			return err
		},
		handOver:         func() error { return r.recordCutover(ctx, guard.HandedOver) },
		checkDifferences: func() error { return r.checkDifferences("The rows are equal, and the pipeline is paused") },
		pause:            func() error { return r.cluster.Pause(ctx, r.pipeline.Spec.Name) },
		startReverse: func() error {
			defer r.watch.lap("reverse")
			return r.startReverse(ctx, back)
		},
	}.run()
}

// switchSteps has the work of a switch after the targets have caught up.
type switchSteps struct {
	// prove changes nothing. hasReverse means that it has planned a pipeline back.
	prove                                        func() (hasReverse bool, err error)
	begin, completeSchemas, checkQuiet, handOver func() error
	checkDifferences, pause, startReverse        func() error
}

// run pauses the pipeline last, so that it notices writes up to its end.
func (s switchSteps) run() error {
	hasReverse, err := s.prove()
	if err != nil {
		return fmt.Errorf("the cut-over has changed nothing: %w", err)
	}
	for _, step := range []func() error{s.begin, s.completeSchemas, s.checkQuiet, s.handOver} {
		if err := step(); err != nil {
			return err
		}
	}
	if open := s.checkDifferences(); !hasReverse || open != nil {
		return cmp.Or(s.pause(), open)
	}
	return s.startReverse()
}

// quietCheck returns an error unless the sources have been without writes, for at least some time.
type quietCheck func(time.Duration) error

// proveWhole compares all rows of sources without writes, and returns the result of planReverse.
func (r *checkRun) proveWhole(ctx context.Context, pairs []*pair, quiet quietCheck) (*cutover.Reversal, error) {
	back, err := r.planReverse(ctx, pairs)
	if err != nil {
		return nil, err
	}
	if err := quiet(quietTime); err != nil {
		return nil, err
	}
	err = r.compareOnWorker(ctx, pairs)
	if r.watch.lap("compare"); err != nil {
		return nil, err
	}
	return back, quiet(0)
}

// proveChanges is proveWhole for the rows that have changed since the preparation.
func (r *checkRun) proveChanges(ctx context.Context, pairs []*pair, quiet quietCheck) (*cutover.Reversal, error) {
	var back *cutover.Reversal
	var unequal error
	plan := func(ctx context.Context) (err error) { back, err = r.planReverse(ctx, pairs); return err }
	err := r.together(ctx, plan, func(ctx context.Context) (err error) {
		if err = r.findChangesOnWorker(ctx, pairs); err == nil {
			unequal = r.compareOnWorker(ctx, pairs)
		}
		return err
	})
	if r.watch.lap("compare"); err != nil {
		r.out.Tables = r.out.Tables[:0] // the error may have stopped the comparison
		return nil, err
	}
	return back, cmp.Or(quiet(preparedQuietTime), unequal) // writes can cause the second error
}

// together runs steps at the same time, and returns when all have ended. The first error stops the
// others. Only one of the steps may survey or compare.
func (r *checkRun) together(ctx context.Context, steps ...func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, step := range steps {
		g.Go(func() error { return r.service.guard(func() error { return step(ctx) }) })
	}
	return g.Wait()
}

func sameCounts(a, b api.TableProgress) bool {
	return a.Changes == b.Changes && a.RowsLoaded == b.RowsLoaded
}

func (r *checkRun) catchUp(ctx context.Context, pairs []*pair) error {
	r.announce("waiting for the targets")
	if err := r.wait(ctx, pairs); err != nil {
		return fmt.Errorf("the changes do not reach the target: %w", err)
	}
	return r.awaitUnblocked(ctx)
}

// checkDifferences returns an error if the catalogs differ in a way that the user has not accepted.
// state is a sentence about the rest of the work.
func (r *checkRun) checkDifferences(state string) error {
	open := 0
	for _, o := range r.out.Objects {
		if o.Outcome == "left" && o.Waiver == "" {
			open++
		}
	}
	if open == 0 {
		return nil
	}
	return fmt.Errorf("the target is not ready: %d objects differ from the source. %s. Change the target or add "+
		"--accept NAME for each object (--accept '*' for all), and run the command again", open, state)
}

// waiver returns the api.SchemaObject.Waiver of an object that was not moved.
func (r *checkRun) waiver(o contract.SchemaObject) string {
	matches := func(pattern string) bool {
		quoted := strings.ReplaceAll(regexp.QuoteMeta(strings.ToValidUTF8(pattern, "")), `\*`, ".*")
		whole := regexp.MustCompile("(?s)^" + quoted + "$")
		return whole.MatchString(o.Name) || whole.MatchString(o.Kind+":"+o.Name)
	}
	switch {
	case o.Kind == contract.HiddenObjects:
		return api.WaiverUnseen
	case o.Note:
		return api.WaiverHarmless
	case slices.ContainsFunc(r.in.Accept, matches):
		return api.WaiverAccepted
	}
	return ""
}

// checkQuiet returns an error if a source has changed since the sinks had some progress.
func (r *checkRun) checkQuiet(ctx context.Context, pairs []*pair, before map[tableID]api.TableProgress) error {
	r.announce("checking that writes have stopped")
	written, err := uncommitted(ctx, pairs)
	if err != nil {
		return err
	}
	var surveyed []*pair
	survey := func(ctx context.Context) error { surveyed = r.mirrors(ctx); return nil }
	if err := r.together(ctx, survey, func(ctx context.Context) error { return r.wait(ctx, pairs) }); err != nil {
		return err
	}
	now, earlier := r.cluster.tables(r.pipeline), map[tableID]*pair{}
	for _, p := range pairs {
		earlier[p.id] = p
	}
	for _, p := range r.withoutHelpers(surveyed) { // the source may have named one during the wait
		if p.err != nil {
			return p.err
		}
		hasQueue := r.isQueued(p) && r.isOvertaking(p.id)
		if hasQueue || !sameCounts(before[p.id], now[p.id]) || !sameDefinition(earlier[p.id], p) {
			written = append(written, p.id.table)
		}
	}
	if len(written) == 0 {
		return nil
	}
	slices.Sort(written)
	written = slices.Compact(written)
	return fmt.Errorf("the source still gets writes, in %s; stop the application, and run the command again",
		strings.Join(written[:min(len(written), keysShown)], ", "))
}

// uncommitted returns the PostgreSQL tables with changes that may still be committed.
func uncommitted(ctx context.Context, pairs []*pair) (tables []string, err error) {
	locked := map[*end][]string{}
	for _, p := range pairs {
		if p.From.DB.Postgres && locked[p.source] == nil {
			var lines string
			if err := p.From.DB.SQL.QueryRowContext(ctx, pgWrittenTables).Scan(&lines); err != nil {
				return nil, err
			}
			locked[p.source] = strings.Split(lines, "\n")
		}
		if slices.Contains(locked[p.source], p.id.table) {
			tables = append(tables, p.id.table+" (an open transaction)")
		}
	}
	return tables, nil
}

// addObjects adds a sink's objects to the check's result, and counts those that have failed.
func (r *checkRun) addObjects(sink string, objects []contract.SchemaObject) (failed int) {
	for _, o := range objects {
		shown := api.SchemaObject{Sink: sink, Kind: o.Kind, Name: o.Name, Outcome: "moved", Reason: o.Reason}
		if o.Failed {
			shown.Outcome = "failed"
			failed++
		} else if o.Reason != "" {
			shown.Outcome, shown.Waiver = "left", r.waiver(o)
		}
		r.out.Objects = append(r.out.Objects, shown)
	}
	return failed
}

func (r *checkRun) completeSchemas(ctx context.Context, pairs []*pair) error {
	failed := 0
	pairs = where(pairs, func(p *pair) bool { return p.Table.Definition != nil }) // a sum's table has none
	for len(pairs) > 0 {
		first := pairs[0]
		group := where(pairs, func(p *pair) bool { return p.source == first.source && p.sink == first.sink })
		pairs = pairs[len(group):] // they are sorted by sink and source
		r.announce("creating indexes, constraints and sequences in " + first.sink.Part)
		copies := copiesOf(group)
		copies.Live, copies.Original = r.in.Prepare, r.pipeline.Returns
		objects, err := first.To.Task.(contract.SchemaMover).CompleteSchema(ctx, copies)
		failed += r.addObjects(first.id.sink, objects)
		if err != nil {
			return fmt.Errorf("the cut-over is incomplete; run it again: %w", err)
		}
	}
	if failed > 0 {
		return fmt.Errorf("the cut-over could not create %d objects; fix the causes, and run it again", failed)
	}
	return nil
}
