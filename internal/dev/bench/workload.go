package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/network/backoff"
)

// side is the source or the target of a copy.
type side struct {
	server
	database string
	db       *sql.DB
}

func (s *side) url() string {
	return strings.Replace(s.kind, mariadb, "mysql", 1) + "://cdc:cdc@" + s.addr + "/" + s.database
}

// workload is a source with equal tables t1, t2, …, and an empty target.
type workload struct {
	from, to     side
	tables, rows int // rows of each table
	// gtid is a MariaDB's position before it got the tables.
	gtid string
}

// newWorkload creates both databases of a route, which has the form source-target.
func newWorkload(ctx context.Context, e *env, route string, tables, rows int) (w *workload, err error) {
	from, to, _ := strings.Cut(route, "-")
	w = &workload{from: side{database: "bench_from"}, to: side{database: "bench_to"}, tables: tables, rows: rows}
	if to == mariadb { // a replica is another server with the same names
		to, w.to.database = secondMariaDB, w.from.database
	}
	for s, kind := range map[*side]string{&w.from: from, &w.to: to} {
		if s.server, err = e.database(ctx, kind); err != nil {
			return nil, err
		}
		if s.db, err = s.create(ctx, s.database); err != nil {
			return nil, err
		}
	}
	numbers := fmt.Sprintf("generate_series(1, %d) seq", rows)
	if from == mariadb {
		numbers = fmt.Sprintf("seq_1_to_%d", rows)
		if err := w.from.db.QueryRowContext(ctx, "select @@gtid_binlog_pos").Scan(&w.gtid); err != nil {
			return nil, err
		}
	}
	if err := w.createTables(ctx, &w.from); err != nil {
		return nil, err
	}
	const values = "seq, 0, seq % 9999 / 7.0, now(), repeat(md5(concat(seq)), 3)"
	return w, execute(ctx, w.from.db, w.each("insert into @ select "+values+" from "+numbers)...)
}

func (w *workload) close() { _ = errors.Join(w.from.db.Close(), w.to.db.Close()) }

// each returns the statement for each table, whose name replaces @.
func (w *workload) each(statement string) (list []string) {
	for i := range w.tables {
		list = append(list, strings.ReplaceAll(statement, "@", fmt.Sprint("t", i+1)))
	}
	return list
}

func (w *workload) createTables(ctx context.Context, s *side) error {
	const create = "create table @ (id int primary key, n int, price numeric(10,2), at timestamp(6) null, note text)"
	return execute(ctx, s.db, w.each(create)...)
}

func (w *workload) checkpoint(ctx context.Context) error {
	if w.to.kind != postgres {
		return nil
	}
	return execute(ctx, w.to.db, "checkpoint")
}

// change commits transactions like pgbench's: three updates and an insert. Then each table gets a row with the id 0.
func (w *workload) change(ctx context.Context, transactions int) error {
	rnd := rand.New(rand.NewPCG(1, 1))
	var b strings.Builder
	for i := 1; i <= transactions; i++ {
		b.WriteString("begin;")
		for range 3 {
			fmt.Fprintf(&b, "update t%d set n=n+1 where id=%d;", 1+rnd.IntN(w.tables), 1+rnd.IntN(w.rows))
		}
		fmt.Fprintf(&b, "insert into t%d values (%d, 1, 1, now(), 'new'); commit;", 1+rnd.IntN(w.tables), w.rows+i)
		if i%100 == 0 || i == transactions {
			if err := execute(ctx, w.from.db, b.String()); err != nil {
				return err
			}
			b.Reset()
		}
	}
	return execute(ctx, w.from.db, w.each("insert into @ (id, n) values (0, 0)")...)
}

// loaded waits for the first load. It looks for the last rows first, because counting would slow the target down.
func (w *workload) loaded(ctx context.Context) error {
	if err := w.await(ctx, fmt.Sprintf("select count(*) from @ where id=%d", w.rows), 1); err != nil {
		return err
	}
	return w.await(ctx, "select count(*) from @", w.rows)
}

func (w *workload) changed(ctx context.Context) error {
	return w.await(ctx, "select count(*) from @ where id=0", 1)
}

// await waits until a query gives a result in each table of the target. The tables need not exist yet.
func (w *workload) await(ctx context.Context, query string, want int) error {
	for _, q := range w.each(query) {
		for {
			var got int
			err := w.to.db.QueryRowContext(ctx, q).Scan(&got)
			if err == nil && got == want {
				break
			}
			if ended := backoff.Sleep(ctx, 25*time.Millisecond); ended != nil {
				return fmt.Errorf("%s gives %d, not %d: %w", q, got, want, errors.Join(err, ended))
			}
		}
	}
	return nil
}

// compare returns an error unless sums over all tables are equal on both sides.
func (w *workload) compare(ctx context.Context) error {
	const sums = "select concat_ws(' ', count(*), sum(n*id), sum(price), count(at), sum(length(note))) from @"
	for _, q := range w.each(sums) {
		var want, got string
		err := errors.Join(w.from.db.QueryRowContext(ctx, q).Scan(&want), w.to.db.QueryRowContext(ctx, q).Scan(&got))
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("the copy differs: %s gives %s, not %s", q, got, want)
		}
	}
	return nil
}

// latencyRate is the number of transactions a second while the latency is measured.
const latencyRate = 500

// latency returns the 99th percentile of the time from a transaction's start until the target shows it, in ms.
func (w *workload) latency(ctx context.Context, seconds int) (float64, error) {
	total := seconds * latencyRate
	update := "update t1 set n=%d where id=0"
	if w.from.kind == postgres { // an asynchronous commit reaches the log only after wal_writer_delay
		update = "set local synchronous_commit=local; " + update
	}
	sent, began := make(chan time.Time, total), time.Now()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for i := 1; i <= total; i++ {
			time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / latencyRate)))
			sent <- time.Now()
			if err := execute(ctx, w.from.db, fmt.Sprintf(update, i)); err != nil {
				return err
			}
		}
		return nil
	})
	var took []float64
	g.Go(func() error {
		for ; len(took) < total; time.Sleep(time.Millisecond) {
			var visible int
			if err := w.to.db.QueryRowContext(ctx, "select n from t1 where id=0").Scan(&visible); err != nil {
				return err
			}
			for len(took) < visible {
				took = append(took, 1000*time.Since(<-sent).Seconds())
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return 0, err
	}
	slices.Sort(took)
	return took[total*99/100], nil
}
