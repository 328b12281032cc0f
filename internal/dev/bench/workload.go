package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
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
	scheme := strings.NewReplacer(mariadb, "mysql", clickHouse, "clickhouse").Replace(s.kind)
	return scheme + "://cdc:cdc@" + s.addr + "/" + s.database
}

// value returns the only value of a query's answer. In ClickHouse, it reads the current rows.
func (s *side) value(ctx context.Context, query string) (text string, err error) {
	if s.kind == clickHouse {
		return s.askClickHouse(s.database, query+" settings final=1")
	}
	err = s.db.QueryRowContext(ctx, query).Scan(&text)
	return text, err
}

// workload is a source with equal tables t1, t2, …, and an empty target.
type workload struct {
	from, to     side
	tables, rows int // rows of each table
	// gtid is a MariaDB's position before it got the tables.
	gtid string
	// system names the system that copies it.
	system string
	// hot adds an update of the same row to each transaction of a burst. bursts counts them.
	hot    bool
	bursts int
}

// newWorkload creates both databases of a route, which has the form source-target.
func newWorkload(ctx context.Context, e *env, route string, tables, rows int) (w *workload, err error) {
	from, to, _ := strings.Cut(strings.Replace(route, "clickhouse", clickHouse, 1), "-")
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
	return w, w.fill(ctx)
}

// fill creates the source's tables with their rows.
func (w *workload) fill(ctx context.Context) error {
	from, rows := w.from.kind, w.rows
	numbers := fmt.Sprintf("generate_series(1, %d) seq", rows)
	if from == mySQL {
		zeros := fmt.Sprintf("concat('[', repeat('0,', %d), '0]')", rows-1)
		numbers = "json_table(" + zeros + ", '$[*]' columns (seq for ordinality)) s"
	}
	if from == mariadb {
		numbers = fmt.Sprintf("seq_1_to_%d", rows)
		if err := w.from.db.QueryRowContext(ctx, "select @@gtid_binlog_pos").Scan(&w.gtid); err != nil {
			return err
		}
	}
	if err := w.createTables(ctx, &w.from); err != nil {
		return err
	}
	values := "seq, 0, seq % 9999 / 7.0, now(), repeat(md5(concat(seq)), 3)"
	if from == mySQL { // its newer versions have no md5
		values = strings.Replace(values, "md5(concat(seq))", "left(sha2(seq, 256), 32)", 1)
	}
	return w.executeAll(ctx, slices.Values(w.each("insert into @ select "+values+" from "+numbers)))
}

// executeAll runs independent statements in the source, on two connections to shorten the set-up.
func (w *workload) executeAll(ctx context.Context, statements iter.Seq[string]) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2)
	for statement := range statements {
		g.Go(func() error { return execute(ctx, w.from.db, statement) })
	}
	return g.Wait()
}

func (w *workload) close() {
	if _ = w.from.db.Close(); w.to.db != nil {
		_ = w.to.db.Close()
	}
}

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
	rnd, all := rand.New(rand.NewPCG(1, 1)), w.tables*w.rows
	scripts := func(yield func(string) bool) {
		var b strings.Builder
		for i := 1; i <= transactions; i++ {
			b.WriteString("begin;")
			for _, row := range slices.Sorted(slices.Values([]int{rnd.IntN(all), rnd.IntN(all), rnd.IntN(all)})) {
				fmt.Fprintf(&b, "update t%d set n=n+1 where id=%d;", 1+row/w.rows, 1+row%w.rows) // in order, without deadlocks
			}
			fmt.Fprintf(&b, "insert into t%d values (%d, 1, 1, now(), 'new'); commit;", 1+rnd.IntN(w.tables), w.rows+i)
			if i%100 == 0 || i == transactions {
				if !yield(b.String()) {
					return
				}
				b.Reset()
			}
		}
	}
	if err := w.executeAll(ctx, scripts); err != nil {
		return err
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
		if err := w.to.await(ctx, q, want); err != nil {
			return err
		}
	}
	return nil
}

// await waits until a query gives a result.
func (s *side) await(ctx context.Context, query string, want int) error {
	for {
		got, err := s.value(ctx, query)
		if err == nil && got == strconv.Itoa(want) {
			return nil
		}
		if ended := backoff.Sleep(ctx, 25*time.Millisecond); ended != nil {
			return fmt.Errorf("%s gives %s, not %d: %w", query, got, want, errors.Join(err, ended))
		}
	}
}

// compare returns an error unless sums over all tables are equal on both sides.
func (w *workload) compare(ctx context.Context) error {
	const sums = "select concat_ws(' ', count(*), sum(n*id), sum(round(price*100)), count(at), sum(length(note))) from @"
	for _, q := range w.each(sums) {
		expected := q
		if masks(w.system) {
			expected = strings.Replace(q, "sum(length(note))", "3*count(note)", 1)
		}
		want, errFrom := w.from.value(ctx, expected)
		got, errTo := w.to.value(ctx, q)
		if err := errors.Join(errFrom, errTo); err != nil {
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

// latency returns percentiles of the time from a transaction's start until the target shows it, in ms.
func (w *workload) latency(ctx context.Context, seconds int) (p50, p99 float64, _ error) {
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
		return 0, 0, err
	}
	slices.Sort(took)
	return took[total/2], took[total*99/100], nil
}
