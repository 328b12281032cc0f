package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

// copied are the figures of one system that has copied one database. A figure that was not measured is 0.
type copied struct {
	Route   string `json:"route"`
	System  string `json:"system"`
	Tables  int    `json:"tables"`
	Round   int    `json:"round"`
	Load    cost   `json:"load"`
	Backlog cost   `json:"backlog"`
	// P50 and P99 are the time from a commit until the target shows it.
	P50    float64 `json:"latency_p50_ms"`
	P99    float64 `json:"latency_p99_ms"`
	PeakMB float64 `json:"peak_mb"`
	Idle   float64 `json:"idle_percent_of_core"`
}

// cost is the duration of a phase, and the processor time of the worker and the broker, all in seconds.
type cost struct {
	Seconds float64 `json:"seconds"`
	Worker  float64 `json:"worker_cpu"`
	Broker  float64 `json:"broker_cpu"`
	// Idle is the unused time of all cores.
	Idle float64 `json:"idle_cpu"`
}

// copier is a system that is ready to copy a workload.
type copier struct {
	// worker is nil for systems without Kafka.
	worker *system
	create func(context.Context) error
	// pause and resume are nil for a system that only loads.
	pause, resume func(context.Context) error
	close         func(context.Context) error
	// written waits for the first load of a system without a target. It is nil for the others.
	written func(context.Context) error
	// replays is true if the system has no first load of its own.
	replays bool
}

const (
	// settleTime lets a system finish a pause, or its work after a phase.
	settleTime = time.Second
	// idleTime is how long an idle system is measured.
	idleTime = 6 * time.Second
	// copyLimit bounds one run.
	copyLimit = 30 * time.Minute
)

// copies measures the whole way from the command that creates a copy until the target equals the source.
func copies(ctx context.Context, e *env, o options) error {
	if err := warmBroker(ctx, e, o); err != nil {
		return err
	}
	var results []copied
	var builds pairs
	for route := range strings.SplitSeq(o.routes, ",") {
		systems := slices.DeleteFunc(slices.Clone(routes[route]), func(name string) bool {
			return !slices.Contains(strings.Split(o.systems, ","), name)
		})
		if len(systems) == 0 {
			return fmt.Errorf("no system of -systems serves the route %q; the routes are %v", route, routes)
		}
		for size := range strings.SplitSeq(o.sizes, ",") {
			tables, err := strconv.Atoi(size)
			if err != nil || tables < 1 {
				return fmt.Errorf("-sizes: %q is not a number of tables", size)
			}
			for round := 1; round <= o.rounds; round++ {
				for _, name := range systems {
					r := copied{Route: route, System: name, Tables: tables, Round: round}
					if err := r.runBuilds(ctx, e, o, &builds); err != nil {
						return fmt.Errorf("%s, %s, %d tables: %w", name, route, tables, err)
					}
					results = append(results, r)
					if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
						return err
					}
				}
				slices.Reverse(systems)
			}
		}
	}
	sizes := fmt.Sprintf("%d rows, and a backlog of %d transactions. ", o.copyRows(), o.transactions)
	tables := copyTable(results) + phaseTable(results) + stepTable(results) + copyChart(results) + builds.table()
	return show(o, "copies", sizes+heading(ctx)+tables)
}

// runBuilds is run. With -against, it also runs a pipeline on the other build, which goes first in
// every second round.
func (r *copied) runBuilds(ctx context.Context, e *env, o options, builds *pairs) error {
	if o.against == "" || !masks(r.System) && r.System != asPipeline {
		return r.run(ctx, e, o)
	}
	theirs, other := *r, *e
	other.bin = o.against
	runs := []func(context.Context) error{
		func(ctx context.Context) error { return r.run(ctx, e, o) },
		func(ctx context.Context) error { return theirs.run(ctx, &other, o) },
	}
	if r.Round%2 == 0 {
		slices.Reverse(runs)
	}
	err := steps(ctx, runs...)
	name := fmt.Sprintf("%s, %s, %d tables, processor time of the ", r.Route, r.System, r.Tables)
	for build, x := range map[string]*copied{"Millrace": r, otherBuild: &theirs} {
		builds.add(build, name+"load", x.Load.Worker)
		builds.add(build, name+"backlog", x.Backlog.Worker)
	}
	return err
}

// warmBroker makes a small copy, because a new broker is slow and lacks its internal topics.
func warmBroker(ctx context.Context, e *env, o options) error {
	first := copied{Route: "postgres-postgres", System: asPipeline, Tables: 1}
	small := options{
		rows: min(o.copyRows()/5, 200_000), transactions: min(o.transactions/5, 20_000), seconds: min(o.seconds, 5),
	}
	if err := first.run(ctx, e, small); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	return nil
}

func (o options) copyRows() int { return cmp.Or(o.rows, 1_000_000) }

func (r *copied) run(ctx context.Context, e *env, o options) (err error) {
	ctx, cancel := context.WithTimeout(ctx, copyLimit)
	defer cancel()
	w, err := newWorkload(ctx, e, r.Route, r.Tables, max(1, o.copyRows()/r.Tables))
	if err != nil {
		return err
	}
	defer w.close()
	w.system = r.System
	c, err := copiers[r.System](ctx, e, w)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close(context.WithoutCancel(ctx))) }()
	if c.written != nil {
		r.Load, err = c.measure(ctx, e, c.create, c.written)
		return err
	}
	if c.worker != nil {
		defer func() {
			peak, _, errUsage := c.worker.usage()
			r.PeakMB, err = float64(peak)/1e6, errors.Join(err, errUsage)
		}()
	}
	if r.Load, err = c.phase(ctx, e, w, c.create, w.loaded); err != nil || c.pause == nil || o.transactions == 0 {
		return err
	}
	if c.replays {
		r.Load = cost{}
	}
	settle := func(ctx context.Context) error { return backoff.Sleep(ctx, settleTime) }
	change := func(ctx context.Context) error { return w.change(ctx, o.transactions) }
	if err := steps(ctx, settle, c.pause, settle, change); err != nil {
		return err
	}
	if r.Backlog, err = c.phase(ctx, e, w, c.resume, w.changed); err != nil {
		return err
	}
	if o.seconds > 0 && (o.timed == "" || slices.Contains(strings.Split(o.timed, ","), r.System)) {
		idle, err := c.phase(ctx, e, w, func(ctx context.Context) error { return backoff.Sleep(ctx, idleTime) })
		if err != nil {
			return err
		}
		r.Idle = 100 * idle.Worker / idle.Seconds
		if r.P50, r.P99, err = w.latency(ctx, o.seconds); err != nil {
			return err
		}
	}
	return nil
}

func steps(ctx context.Context, list ...func(context.Context) error) error {
	for _, step := range list {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// phase measures some steps, after which the target must equal the source.
func (c *copier) phase(ctx context.Context, e *env, w *workload, list ...func(context.Context) error) (cost, error) {
	if err := w.checkpoint(ctx); err != nil {
		return cost{}, err
	}
	spent, err := c.measure(ctx, e, list...)
	if err != nil {
		return cost{}, err
	}
	return spent, w.compare(ctx)
}

func (c *copier) measure(ctx context.Context, e *env, list ...func(context.Context) error) (cost, error) {
	before, err := c.spent(e)
	if err != nil {
		return cost{}, err
	}
	began := time.Now()
	if err := steps(ctx, list...); err != nil {
		return cost{}, err
	}
	took := time.Since(began).Seconds()
	after, err := c.spent(e)
	return cost{took, after.Worker - before.Worker, after.Broker - before.Broker, after.Idle - before.Idle}, err
}

// spent returns the processor time of the worker and the broker so far.
func (c *copier) spent(e *env) (cost, error) {
	idle, err := machineIdle()
	if c.worker == nil || err != nil {
		return cost{Idle: idle}, err
	}
	_, worker, workerErr := c.worker.usage()
	_, broker, brokerErr := usageOf(e.brokerPID)
	return cost{Worker: worker.Seconds(), Broker: broker.Seconds(), Idle: idle}, errors.Join(workerErr, brokerErr)
}

// figures returns a sorted figure of all rounds of the same system and size as r.
func (r *copied) figures(results []copied, of func(copied) float64) (v []float64) {
	for _, x := range results {
		if x.Route == r.Route && x.System == r.System && x.Tables == r.Tables && of(x) > 0 {
			v = append(v, of(x))
		}
	}
	slices.Sort(v)
	return v
}

// ratio returns the median of the rounds' ratios of the pipeline's figure to that of r's system, or 0.
func (r *copied) ratio(results []copied, of func(copied) float64) float64 {
	v := r.figures(results, func(x copied) float64 {
		at := slices.IndexFunc(results, func(p copied) bool {
			return p.System == asPipeline && p.Route == x.Route && p.Tables == x.Tables && p.Round == x.Round
		})
		if at < 0 || x.System == asPipeline || of(x) == 0 {
			return 0
		}
		return of(results[at]) / of(x)
	})
	if len(v) == 0 {
		return 0
	}
	return median(v)
}

func loadTime(r copied) float64    { return r.Load.Seconds }
func backlogTime(r copied) float64 { return r.Backlog.Seconds }

func copyTable(results []copied) string {
	header := []string{
		"route", "tables", "system", "first load, s", "pipeline's time", "backlog, s", "pipeline's time",
		"latency p50, ms", "p99, ms", "worker, CPU s", "broker, CPU s", "worker, MB", "idle, % of a core",
	}
	var rows [][]string
	for _, r := range results {
		if r.Round > 1 {
			continue
		}
		cell := func(of func(copied) float64) string { return spread(r.figures(results, of)) }
		ratio := func(of func(copied) float64) string {
			return strings.TrimPrefix(fmt.Sprintf("%.2f ×", r.ratio(results, of)), "0.00 ×")
		}
		rows = append(rows, []string{
			r.Route, strconv.Itoa(r.Tables), r.System, cell(loadTime), ratio(loadTime), cell(backlogTime), ratio(backlogTime),
			cell(func(x copied) float64 { return x.P50 }), cell(func(x copied) float64 { return x.P99 }),
			cell(func(x copied) float64 { return x.Load.Worker + x.Backlog.Worker }),
			cell(func(x copied) float64 { return x.Load.Broker + x.Backlog.Broker }),
			cell(func(x copied) float64 { return x.PeakMB }), cell(func(x copied) float64 { return x.Idle }),
		})
	}
	return markdownTable(header, rows)
}

// copyChart draws the pipeline's times relative to those of PostgreSQL's replication.
func copyChart(results []copied) string {
	var labels, bars []string
	for i, of := range []func(copied) float64{loadTime, backlogTime} {
		for _, r := range results {
			if ratio := r.ratio(results, of); r.Round == 1 && r.System == asSubscription && ratio > 0 {
				labels = append(labels, fmt.Sprintf(`"%s, %d"`, []string{"load", "backlog"}[i], r.Tables))
				bars = append(bars, fmt.Sprintf("%.2f", ratio))
			}
		}
	}
	if len(bars) == 0 {
		return ""
	}
	return "\n```mermaid\nxychart-beta\n  title \"Time of a pipeline, where PostgreSQL's replication takes 1\"\n" +
		"  x-axis \"phase, tables\" [" + strings.Join(labels, ", ") + "]\n  bar [" + strings.Join(bars, ", ") + "]\n```\n"
}
