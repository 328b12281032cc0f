package pipelinecheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// quietTime is how long the sources must be without writes before the comparison starts.
const quietTime = 3 * time.Second

// pgWrittenTables finds the tables that open transactions have written to. Every user can see these locks.
const pgWrittenTables = `SELECT coalesce(string_agg(DISTINCT nspname||'.'||relname, chr(10)), '')
FROM pg_locks JOIN pg_class c ON c.oid=relation JOIN pg_namespace n ON n.oid=relnamespace
WHERE mode='RowExclusiveLock' AND database=(SELECT oid FROM pg_database WHERE datname=current_database())`

// lacksSQL reports whether a source has no database from which a cut-over could read the schema.
func lacksSQL(m pipeline.Member) bool {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	return ok && p.Tables == nil
}

// takesCutover reports whether a target is a mirror whose sink can complete its schema.
func takesCutover(m pipeline.Member) bool {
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

// cutOver checks everything again in each run. It pauses the pipeline last, so that it
// notices writes up to its end.
func (r *checkRun) cutOver(ctx context.Context) error {
	name := r.pipeline.Spec.Name
	r.announce("waiting for other work on the target's schema")
	var release func()
	if err := poll(ctx, func(context.Context) (bool, error) {
		release = r.service.claimTargets(name)
		return release != nil, nil
	}); err != nil {
		return err
	}
	defer release()
	pairs := r.mirrors(ctx)
	repeated := r.service.cutOver(name)
	for _, p := range pairs {
		if p.err != nil {
			return p.err
		}
		if err := r.halted(r.recent, p.id); err != nil && !repeated {
			return fmt.Errorf("a cut-over needs a running pipeline to notice writes, but %w", err)
		}
	}
	r.announce("waiting for the targets")
	if err := r.wait(ctx, pairs); err != nil {
		return fmt.Errorf("the changes do not reach the target: %w", err)
	}
	before := r.cluster.tables(r.pipeline)
	quiet := func() error { return r.checkQuiet(ctx, pairs, before) }
	for _, step := range []func() error{
		func() error { return backoff.Sleep(ctx, quietTime) }, quiet,
		func() error { return r.compareAll(ctx, pairs) }, quiet,
	} {
		if err := step(); err != nil {
			return fmt.Errorf("the cut-over has changed nothing: %w", err)
		}
	}
	if err := r.cluster.MarkCutover(ctx, r.pipeline); err != nil {
		return err
	}
	if err := r.completeSchemas(ctx, r.withoutHelpers(pairs)); err != nil {
		return err
	}
	if err := quiet(); err != nil {
		return err
	}
	return r.cluster.Pause(ctx, name)
}

// checkQuiet returns an error if a source has changed since the sinks had some progress.
func (r *checkRun) checkQuiet(ctx context.Context, pairs []*pair, before map[tableID]api.TableProgress) error {
	r.announce("checking that writes have stopped")
	written, err := uncommitted(ctx, pairs)
	if err = cmp.Or(err, r.wait(ctx, pairs)); err != nil {
		return err
	}
	now, earlier := r.cluster.tables(r.pipeline), map[tableID]*pair{}
	for _, p := range pairs {
		earlier[p.id] = p
	}
	for _, p := range r.mirrors(ctx) {
		if p.err != nil {
			return p.err
		}
		a, b := before[p.id], now[p.id]
		if a.Changes != b.Changes || a.RowsLoaded != b.RowsLoaded || !sameDefinition(earlier[p.id], p) {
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

func (r *checkRun) completeSchemas(ctx context.Context, pairs []*pair) error {
	failed := 0
	for len(pairs) > 0 {
		first := pairs[0]
		group := where(pairs, func(p *pair) bool { return p.source == first.source && p.sink == first.sink })
		pairs = pairs[len(group):] // they are sorted by sink and source
		r.announce("creating indexes, constraints and sequences in " + first.sink.Part)
		objects, err := first.To.Task.(contract.SchemaMover).CompleteSchema(ctx, copiesOf(group))
		for _, o := range objects {
			shown := api.SchemaObject{Sink: first.id.sink, Kind: o.Kind, Name: o.Name, Outcome: "moved", Reason: o.Reason}
			if o.Failed {
				shown.Outcome = "failed"
				failed++
			} else if o.Reason != "" {
				shown.Outcome = "left"
			}
			r.out.Objects = append(r.out.Objects, shown)
		}
		if err != nil {
			return fmt.Errorf("the cut-over is incomplete; run it again: %w", err)
		}
	}
	if failed > 0 {
		return fmt.Errorf("the cut-over could not create %d objects; fix the causes, and run it again", failed)
	}
	return nil
}
