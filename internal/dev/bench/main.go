package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

type options struct {
	against                            string
	rounds, rows, rate, seconds, kills int
	tables, parts, functions, targets  []string
	alone                              bool
	out, doc                           string
	format, profile, functionProfile   string
	routes, systems, sizes, timed      string
	pipelines                          int
	cases                              string
	busyProcesses                      int
	busyFor, frozenFor                 time.Duration
	slowSeconds, transactions          int
	bin, conditions                    string
	changes                            int
	quiet, roundTrip                   time.Duration
}

func main() {
	var o options
	var tables, parts, langs, targets string
	flag.IntVar(&o.rounds, "rounds", 3, "rounds")
	flag.IntVar(&o.rows, "rows", 0,
		"rows of a table, instead of each table's own number; copy, conditions: of all tables")
	flag.IntVar(&o.rate, "rate", 200, "rows/s of the latency's load")
	flag.IntVar(&o.seconds, "seconds", 20, "how long the latency is measured")
	flag.StringVar(&tables, "tables", "orders,tiny,wide,postgres", "tables to measure")
	flag.StringVar(&targets, "targets", "postgres,mariadb,mysql", "sink: databases to load")
	flag.StringVar(&parts, "parts", "copy,conditions,delay,fleet,slow,rates,latency,sink,decoder",
		"what to measure: copy, conditions, delay, fleet, slow, rates, latency, sink, decoder, iceberg, failover, "+
			"function, call, service, counting, join, keys, busy, frozen, idle; "+
			"plugin: Debezium in Kafka Connect and in Millrace")
	flag.StringVar(&langs, "functions", "none,go,python", "function, call: ways to pass records on; none is a transform without a process")
	flag.IntVar(&o.kills, "kills", 4, "failover: how often a leading worker is killed; others are killed 4 times as often, or half as often where it takes minutes")
	flag.StringVar(&o.routes, "routes", "postgres-postgres,mariadb-mariadb",
		"copy: pairs of source and target; also mysql-clickhouse, and mariadb-postgres, which needs pgloader")
	flag.StringVar(&o.systems, "systems", "pipeline,mapping,go,python,subscription,replica,pgloader,pgcopydb,debezium",
		"copy: systems to measure; mapping, go and python are pipelines that mask a column; "+
			"stream and topics are plain connectors with one topic, and with one for each table")
	flag.StringVar(&o.sizes, "sizes", "10,100,1000", "copy: numbers of tables")
	flag.StringVar(&o.timed, "timed", "", "copy: the only systems whose latency is measured; empty means all")
	flag.IntVar(&o.transactions, "transactions", 100_000, "copy: transactions of the backlog")
	flag.StringVar(&o.cases, "cases", slowCases, "slow: cases as HANDLER:PLACE:LOAD, of go, python, typescript or http; "+
		"step or target; even, tail, update, uncapped, hang, compute (only go) or memory")
	flag.IntVar(&o.slowSeconds, "slow-seconds", 4, "slow: how long each rate is measured, after its warm-up")
	flag.StringVar(&o.conditions, "conditions", allConditions,
		"conditions: cases; the last part of distance and shards is a number of tables or shards")
	flag.IntVar(&o.changes, "changes", 45_000, "conditions: changes of a backlog")
	flag.DurationVar(&o.quiet, "quiet", 12*time.Second, "conditions: time without changes before a burst of distance")
	flag.DurationVar(&o.roundTrip, "round-trip", 20*time.Millisecond, "conditions: round-trip time of distance")
	flag.StringVar(&o.bin, "bin", "", "the millrace binary to measure, instead of bin/millrace")
	flag.IntVar(&o.pipelines, "pipelines", 200, "idle: number of pipelines, at most 500")
	flag.IntVar(&o.busyProcesses, "busy-processes", 40, "busy: number of processes that only compute")
	flag.DurationVar(&o.busyFor, "busy-for", 5*time.Minute, "busy: how long they run beside one node, and beside three")
	flag.DurationVar(&o.frozenFor, "frozen-for", 10*time.Second, "frozen: least time for which a node is suspended")
	flag.BoolVar(&o.alone, "alone", false, "measure Millrace only")
	flag.StringVar(&o.against, "against", "", "copy, rates, latency, sink: another millrace binary to compare with")
	flag.StringVar(&o.format, "format", "canal-json", "what Millrace writes: canal-json, its default, or debezium-json as Debezium does")
	flag.StringVar(&o.profile, "profile", "", "address for Millrace's profiles while it is measured")
	flag.StringVar(&o.functionProfile, "function-profile", "", "function: address for the Go function's profiles")
	flag.StringVar(&o.out, "json", "", "write the results to this file")
	flag.StringVar(&o.doc, "doc", "", "write the table into this page, between its bench comments")
	flag.Parse()
	o.tables, o.parts, o.functions = strings.Split(tables, ","), strings.Split(parts, ","), strings.Split(langs, ",")
	o.targets = strings.Split(targets, ",")
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	dir, err := os.MkdirTemp("", "millrace-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	root, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("find the source tree: %w", err)
	}
	top := strings.TrimSpace(string(root))
	e := &env{
		scripts: filepath.Join(top, "internal/dev/testkit/servers/servers"),
		bin:     cmp.Or(o.bin, filepath.Join(top, "bin/millrace")), top: top, dir: dir, profile: o.profile,
	}
	if err := e.up(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, e.down(context.WithoutCancel(ctx))) }()
	for _, part := range []struct {
		name string
		run  func(context.Context, *env, options) error
	}{
		{"copy", copies},
		{"conditions", conditions},
		{"delay", delayBudget},
		{"fleet", fleetLoads},
		{"slow", slowFunctions},
		{"failover", failover},
		{"idle", idlePipelines},
		{"busy", busyMachine},
		{"frozen", frozenWorkers},
	} {
		if !slices.Contains(o.parts, part.name) {
			continue
		}
		if err := part.run(ctx, e, o); err != nil {
			return err
		}
	}
	if slices.Contains(o.parts, "sink") {
		results, err := sinks(ctx, e, o)
		if err == nil {
			err = show(o, "sinks", heading(ctx)+sinkTable(o, results))
		}
		if err != nil {
			return err
		}
	}
	if slices.Contains(o.parts, "decoder") {
		if err := decoder(ctx, e, o); err != nil {
			return err
		}
	}
	if slices.Contains(o.parts, "iceberg") {
		if err := lake(ctx, e, o, top); err != nil {
			return err
		}
	}
	if slices.Contains(o.parts, "function") {
		if err := functions(ctx, e, o, top); err != nil {
			return err
		}
	}
	if slices.Contains(o.parts, "call") {
		if err := calls(ctx, e, o, top); err != nil {
			return err
		}
	}
	if err := stateParts(ctx, e, o, top); err != nil {
		return err
	}
	if slices.Contains(o.parts, "plugin") {
		if err := plugins(ctx, e, o); err != nil {
			return err
		}
	}
	if !slices.Contains(o.parts, "rates") && !slices.Contains(o.parts, "latency") {
		return nil
	}
	if err := warmUp(ctx, e); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	var results []result
	for _, sh := range o.shapes() {
		for round := 1; round <= o.rounds; round++ {
			list, err := one(ctx, e, o, sh, round)
			results = append(results, list...)
			if err != nil {
				return err
			}
		}
	}
	return write(ctx, o, results)
}

// shapes are the tables to measure.
func (o options) shapes() []shape {
	var out []shape
	for _, sh := range shapes {
		if slices.Contains(o.tables, sh.name) {
			if o.rows > 0 {
				sh.rows = o.rows
			}
			out = append(out, sh)
		}
	}
	return out
}

// warmUp has the broker and the database do once what they will be measured with: a broker's first seconds are slow.
func warmUp(ctx context.Context, e *env) error {
	sh := shapes[0]
	db, err := sh.create(ctx, e)
	if err != nil {
		return err
	}
	defer db.Close()
	_, err = rates(ctx, e, e.millrace, sh, db, nil)
	return err
}

// variant is a system as it is measured.
type variant struct {
	name  string
	start func(context.Context) (*system, error)
	extra map[string]string
	once  bool // latency only
}

// one is a round: every system in turn, in another order each time.
func one(ctx context.Context, e *env, o options, sh shape, round int) ([]result, error) {
	ours := map[string]string{}
	if o.format == "canal-json" {
		ours = canalJSON
	}
	atLeastOnce := maps.Clone(ours)
	atLeastOnce["exactly.once.support"] = "disabled"
	all := []variant{
		{name: "Millrace", start: e.millrace, extra: ours},
		{name: "Debezium", start: e.debezium},
		{name: "Millrace again", start: e.millrace, extra: ours},
		{name: "Millrace at least once", start: e.millrace, extra: atLeastOnce, once: true},
	}
	if o.against != "" {
		other := *e
		other.bin = o.against
		all[2] = variant{name: "other build", start: other.millrace, extra: ours}
	}
	all = slices.DeleteFunc(all, func(v variant) bool {
		return o.alone && v.name == "Debezium" || v.once && !slices.Contains(o.parts, "latency")
	})
	if round%2 == 0 {
		slices.Reverse(all)
	}
	var out []result
	for _, v := range all {
		r := result{}
		db, err := sh.create(ctx, e)
		if err != nil {
			return out, err
		}
		if slices.Contains(o.parts, "rates") && !v.once {
			if r, err = rates(ctx, e, v.start, sh, db, v.extra); err != nil {
				return out, fmt.Errorf("%s, %s: %w", v.name, sh.name, err)
			}
		}
		if slices.Contains(o.parts, "latency") && sh.name == "orders" {
			l, err := latency(ctx, e, v.start, sh, db, v.extra, o.rate, o.seconds)
			if err != nil {
				return out, fmt.Errorf("%s, latency: %w", v.name, err)
			}
			r.P50, r.P99 = l.P50, l.P99
		}
		_ = db.Close()
		if r == (result{}) {
			continue
		}
		r.System, r.Table, r.Round = v.name, sh.name, round
		out = append(out, r)
		b, _ := json.Marshal(r)
		fmt.Println(string(b))
	}
	return out, nil
}
