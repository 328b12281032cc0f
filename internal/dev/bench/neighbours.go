package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/network/backoff"
)

// loadedPages counts the pages that a first load reads at the source. The count needs only one round.
func (t *trial) loadedPages(ctx context.Context, variant string) error {
	key := map[string]string{"serial": "g", "uuid": "gen_random_uuid()"}[variant]
	if key == "" {
		return errors.New("the variants are serial and uuid")
	}
	w, err := t.newWorkload(ctx, durablePostgres, durablePostgres, 0, 0)
	if err != nil {
		return err
	}
	// A session reports its counts at the latest when it ends.
	w.from.db.SetMaxIdleConns(0)
	alone := func(ctx context.Context) error {
		const others = "select count(*) from pg_stat_activity where datname=current_database() and pid<>pg_backend_pid()"
		return w.from.await(ctx, others, 0)
	}
	create := fmt.Sprintf("create table t with (autovacuum_enabled=off) as select %s id, repeat(md5(g::text), 3) note "+
		"from generate_series(1, %d) g", key, t.rows(300_000))
	err = steps(ctx, w.from.statements(create, "alter table t add primary key (id)", "vacuum analyze t"),
		alone, w.from.statements("select pg_stat_reset()"))
	if err != nil {
		return err
	}
	load, spec := trial{env: t.env}, pipelineOf(w)
	spec.Verify = &api.VerifySettings{Every: "off"} // a comparison would read the table too
	_, err = load.startPipeline(ctx, spec, asPipeline)
	if err := errors.Join(err, load.close(ctx)); err != nil {
		return err
	}
	if err := alone(ctx); err != nil {
		return err
	}
	var read, pages float64
	err = w.from.db.QueryRowContext(ctx, "select heap_blks_hit+heap_blks_read, relpages from pg_statio_user_tables "+
		"join pg_class on oid=relid where oid='t'::regclass").Scan(&read, &pages)
	if err != nil {
		return err
	}
	t.results.add(t.name, "pages", read, pages)
	return w.compareNotes(ctx, "t")
}

// compareNotes compares a PostgreSQL table with the columns id and note.
func (w *workload) compareNotes(ctx context.Context, table string) error {
	query := "select concat_ws(' ', count(*), sum(hashtext(concat(id, note)))) from " + table
	want, errFrom := w.from.value(ctx, query)
	got, errTo := w.to.value(ctx, query)
	if err := errors.Join(errFrom, errTo); err != nil || got == want {
		return err
	}
	return fmt.Errorf("the copy differs: %s gives %s, not %s", query, got, want)
}

// besideLoad measures the longest delay of one table while a new table loads into a slow target.
func (t *trial) besideLoad(ctx context.Context, _ string) error {
	w, err := t.newWorkload(ctx, durablePostgres, durablePostgres, 1, 1)
	if err != nil {
		return err
	}
	p, err := t.startPipeline(ctx, pipelineOf(w), asPipeline)
	if err != nil {
		return err
	}
	const slow = "create function slow(int) returns bool language sql as " +
		"'select $1 % 50 <> 0 or pg_sleep(0.01) is not null'"
	if err := execute(ctx, w.to.db, slow); err != nil {
		return err
	}
	rows := t.rows(100_000)
	for round := range t.options.rounds {
		table := fmt.Sprint("big", round)
		err := steps(ctx, w.to.statements("create table "+table+" (id int primary key check (slow(id)), note text)"),
			w.from.statements(fmt.Sprintf("create table %s (id int primary key, note text); "+
				"insert into %[1]s select g, md5(g::text) from generate_series(1, %d) g", table, rows)))
		if err != nil {
			return err
		}
		longest, err := longestDelayUntil(ctx, w, "select count(*) from "+table, rows)
		if err = errors.Join(err, p.wait(ctx), w.compareNotes(ctx, table)); err != nil {
			return err
		}
		t.results.add(t.name, "longest delay, s", longest.Seconds(), 0)
	}
	return w.compare(ctx)
}

// longestDelayUntil sends single rows through a pipeline, until a query of the target gives a result.
func longestDelayUntil(ctx context.Context, w *workload, query string, want int) (longest time.Duration, _ error) {
	for {
		began := time.Now()
		if err := steps(ctx, w.markBurst, w.burstArrived); err != nil {
			return 0, err
		}
		longest = max(longest, time.Since(began))
		if got, err := w.to.value(ctx, query); err != nil || got == strconv.Itoa(want) {
			return longest, err
		}
		if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
			return 0, err
		}
	}
}
