package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// slowFunction sleeps for each updated row. An index calls it once for each write, as a cold page
// would be read; an upsert would evaluate a CHECK constraint twice.
const slowFunction = "create function slow(int) returns bool immutable language plpgsql as " +
	"'begin return $1 = 0 or pg_sleep(0.001) is not null; end'"

// waitingTarget compares a pipeline with PostgreSQL's subscription, where each write waits.
func (t *trial) waitingTarget(ctx context.Context, variant string) error {
	if !slices.Contains([]string{"plain", "hot", "unique"}, variant) {
		return errors.New("the variants are plain, hot and unique")
	}
	w, err := t.newWorkload(ctx, durablePostgres, durablePostgres, 10, t.rows(200_000))
	if err != nil {
		return err
	}
	w.hot = variant == "hot"
	native, err := t.newSide(ctx, durablePostgres)
	if err != nil {
		return err
	}
	twin := workload{from: native, tables: w.tables, rows: w.rows}
	if err := twin.fill(ctx); err != nil {
		return err
	}
	var unique []string
	if variant == "unique" {
		unique = w.each("create unique index if not exists @_note on @ (note)")
	}
	if err := execute(ctx, w.from.db, append(unique, "create publication native for all tables")...); err != nil {
		return err
	}
	spec := pipelineOf(w)
	spec.Targets[0].For = "application"
	p, err := t.startPipeline(ctx, spec, asPipeline)
	if err != nil {
		return err
	}
	slow := slices.Concat([]string{slowFunction}, w.each("create index on @ (slow(n))"), unique)
	if err := steps(ctx, w.to.statements(slow...), native.statements(slow...)); err != nil {
		return err
	}
	changes := t.options.changes
	for range t.options.rounds {
		if err := p.stopSource(ctx); err != nil {
			return err
		}
		theirs, err := subscriptionRate(ctx, w, &native, changes/10)
		if err = errors.Join(err, w.burst(changes-changes/10)(ctx)); err != nil {
			return err
		}
		ours, err := rateOf(ctx, changes, p.resume, w.burstArrived)
		if err != nil {
			return err
		}
		t.results.add(t.name, changeRate, ours, theirs)
	}
	return w.compare(ctx)
}

// subscriptionRate gives a backlog to a new subscription. Its rate is steady, so a short one is enough.
func subscriptionRate(ctx context.Context, w *workload, native *side, changes int) (float64, error) {
	name := uniqueName()
	err := steps(ctx, w.from.statements("select pg_create_logical_replication_slot('"+name+"', 'pgoutput')"),
		native.statements("create subscription "+name+" connection '"+w.from.url()+"' publication native "+
			"with (create_slot=false, copy_data=false, enabled=false)"),
		w.burst(changes))
	if err != nil {
		return 0, err
	}
	rate, err := rateOf(ctx, changes, native.statements("alter subscription "+name+" enable"), w.burstArrivedIn(native))
	return rate, errors.Join(err, execute(ctx, native.db, "drop subscription "+name))
}

// besideReplica compares a pipeline with MySQL's parallel replica. A replica runs no triggers, and an
// index cannot sleep, so the target waits for its real disk.
func (t *trial) besideReplica(ctx context.Context, _ string) error {
	source, err := t.newSide(ctx, mySQL)
	if err != nil {
		return err
	}
	var file, position, unused string
	err = source.db.QueryRowContext(ctx, "show binary log status").Scan(&file, &position, &unused, &unused, &unused)
	if err != nil {
		return err
	}
	w, err := t.newWorkload(ctx, mySQL, coldMySQL, 10, t.rows(200_000))
	if err != nil {
		return err
	}
	replica := side{server: w.to.server, database: w.from.database}
	replica.db, err = replica.open(replica.database) // it connects at its first use
	if err != nil {
		return err
	}
	t.atEnd(func(ctx context.Context) error {
		return errors.Join(execute(ctx, w.to.db, "stop replica", "reset replica all"), replica.db.Close())
	})
	host, port, _ := strings.Cut(source.addr, ":")
	follow := fmt.Sprintf("change replication source to source_host='%s', source_port=%s, source_user='cdc', "+
		"source_password='cdc', get_source_public_key=1, source_log_file='%s', source_log_pos=%s",
		host, port, file, position)
	start, stop := w.to.statements("start replica"), w.to.statements("stop replica")
	if err := steps(ctx, w.to.statements(follow), start, w.markBurst, w.burstArrivedIn(&replica)); err != nil {
		return err
	}
	p, err := t.startPipeline(ctx, pipelineOf(w), asPipeline)
	if err != nil {
		return err
	}
	err = t.compareBacklogs(ctx, w, reader{p.stopSource, p.resume, &w.to}, reader{stop, start, &replica})
	return errors.Join(err, w.compare(ctx))
}

// throughFunction compares the way from MySQL through a Go function into ClickHouse with the same
// way without the function.
func (t *trial) throughFunction(ctx context.Context, _ string) error {
	masked, err := t.newWorkload(ctx, mySQL, clickHouse, 10, t.rows(200_000))
	if err != nil {
		return err
	}
	plain := *masked
	plain.to, err = t.newSide(ctx, clickHouse)
	if err != nil {
		return err
	}
	masked.system = asGo
	var readers []reader
	for _, w := range []*workload{masked, &plain} {
		p, err := t.startPipeline(ctx, pipelineOf(w), w.system)
		if err != nil {
			return err
		}
		readers = append(readers, reader{p.stopSource, p.resume, &w.to})
	}
	if err := t.compareBacklogs(ctx, masked, readers[0], readers[1]); err != nil {
		return err
	}
	return steps(ctx, masked.compare, plain.compare)
}

// reader is a system that follows a source's log into a target.
type reader struct {
	stop, resume func(context.Context) error
	target       *side
}

// compareBacklogs gives the same backlog to two readers in each round, one after the other.
func (t *trial) compareBacklogs(ctx context.Context, w *workload, ours, baseline reader) error {
	catchUp := func(r reader) func() (float64, error) {
		return func() (float64, error) { return rateOf(ctx, t.options.changes, r.resume, w.burstArrivedIn(r.target)) }
	}
	for round := range t.options.rounds {
		if err := steps(ctx, ours.stop, baseline.stop, w.burst(t.options.changes)); err != nil {
			return err
		}
		rates, err := inTurn(round, catchUp(ours), catchUp(baseline))
		if err != nil {
			return err
		}
		t.results.add(t.name, changeRate, rates[0], rates[1])
	}
	return nil
}
