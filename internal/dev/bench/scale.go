package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// shardWorkerShare is the part of a core for each worker. With 15 %, the databases and Kafka fill two
// cores before three workers are at their limit.
const shardWorkerShare = 0.05

// shardedCopy is a pipeline that merges the table t1 of several databases.
type shardedCopy struct {
	shards []*workload
	target side
}

// shardedFleets compares a burst in all shards on three workers with that on one. Each fleet has its
// own shards, so that neither has to restart.
func (t *trial) shardedFleets(ctx context.Context, variant string) error {
	shards, err := strconv.Atoi(variant)
	if err != nil || shards < 1 {
		return errors.New("the form is shards:NUMBER")
	}
	var bursts []func() (float64, error)
	for _, workers := range []int{3, 1} {
		c, err := t.startShardedCopy(ctx, shards, workers)
		if err != nil {
			return err
		}
		t.env.profile = "" // only one worker can have the port
		bursts = append(bursts, func() (float64, error) { return c.measureBurst(ctx, t.options.changes) })
	}
	for round := range t.options.rounds {
		rates, err := inTurn(round, bursts[0], bursts[1])
		if err != nil {
			return err
		}
		t.results.add(t.name, changeRate, rates[0], rates[1])
	}
	return nil
}

func (t *trial) startShardedCopy(ctx context.Context, shards, workers int) (c *shardedCopy, err error) {
	c = &shardedCopy{}
	c.target, err = t.newSide(ctx, durablePostgres)
	if err != nil {
		return nil, err
	}
	spec := api.PipelineSpec{
		Name: uniqueName(), ShardColumn: "shard", Targets: []api.PipelineTarget{{URL: c.target.url()}},
	}
	for i := range shards {
		w, err := t.newWorkload(ctx, durablePostgres, "", 1, t.rows(32_000)/shards)
		if err != nil {
			return nil, err
		}
		c.shards = append(c.shards, w)
		spec.Sources = append(spec.Sources, api.PipelineSource{Name: fmt.Sprint("s", i), URL: w.from.url()})
	}
	// One worker with its small share would need a minute to start all sources.
	hasStarted := make(chan struct{})
	defer close(hasStarted)
	nodes, err := t.env.startFleet(ctx, workers, cpuLimit{share: shardWorkerShare, begins: hasStarted})
	if err != nil {
		return nil, err
	}
	p, err := t.startOn(ctx, nodes, spec, asPipeline)
	if err != nil {
		return nil, err
	}
	return c, p.awaitSpread(ctx)
}

// awaitSpread waits until the target has several tasks. A binary that never spreads gets half a minute.
func (p *runningPipeline) awaitSpread(ctx context.Context) error {
	client := api.NewClient(p.nodes.url)
	stored, err := client.Pipeline(ctx, p.name)
	if err != nil {
		return err
	}
	sink := stored.Connectors[len(stored.Connectors)-1].Name
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		status, err := client.Status(ctx, sink)
		if err != nil {
			return err
		}
		if len(status.Tasks) > 1 {
			break
		}
	}
	return p.wait(ctx)
}

// measureBurst returns the rate of a burst in all shards, and checks the target.
func (c *shardedCopy) measureBurst(ctx context.Context, changes int) (float64, error) {
	var list []func(context.Context) error
	for _, w := range c.shards {
		list = append(list, w.burst(changes/len(c.shards)))
	}
	rate, err := rateOf(ctx, changes, append(list, func(ctx context.Context) error {
		return c.target.await(ctx, fmt.Sprint("select count(*) from t1 where id=", -c.shards[0].bursts), len(c.shards))
	})...)
	if err != nil {
		return 0, err
	}
	const sums = "select concat_ws(' ', count(*), sum(n*id)) from t1"
	for i, w := range c.shards {
		want, errFrom := w.from.value(ctx, sums)
		got, errTo := c.target.value(ctx, fmt.Sprintf("%s where shard='s%d.public.t1'", sums, i))
		if err := errors.Join(errFrom, errTo); err != nil {
			return 0, err
		}
		if got != want {
			return 0, fmt.Errorf("the copy of shard %d differs: %s gives %s, not %s", i, sums, got, want)
		}
	}
	return rate, nil
}

// backlogMemory compares a node's peak memory for ten times the backlog with that for the backlog.
func (t *trial) backlogMemory(ctx context.Context, _ string) error {
	backlog := 4 * t.options.changes // a smaller one ends before the node's buffers are full
	peakFor := func(changes int) func() (float64, error) {
		return func() (float64, error) {
			one := trial{env: t.env, options: t.options}
			peak, err := one.peakMemory(ctx, changes)
			return peak, errors.Join(err, one.close(ctx))
		}
	}
	for round := range t.options.rounds {
		peaks, err := inTurn(round, peakFor(10*backlog), peakFor(backlog))
		if err != nil {
			return err
		}
		t.results.add(t.name, "MB", peaks[0], peaks[1])
	}
	return nil
}

// peakMemory returns the MB that a new node needs for a backlog. Its transactions update 100 rows
// each, which the source writes much faster than single rows.
func (t *trial) peakMemory(ctx context.Context, changes int) (float64, error) {
	const transactionRows = 100
	w, err := t.newWorkload(ctx, durablePostgres, durablePostgres, 10, t.rows(20_000))
	if err != nil {
		return 0, err
	}
	p, err := t.startPipeline(ctx, pipelineOf(w), asPipeline)
	if err != nil {
		return 0, err
	}
	backlog := fmt.Sprintf("do $$ begin for i in 0..%d loop set local synchronous_commit=off; "+
		"execute format('update t%%s set n=n+1 where id>%%s and id<=%%2$s+%d', 1+i%%%d, i/%[3]d*%[2]d%%%[4]d); "+
		"commit; end loop; end $$", changes/transactionRows-1, transactionRows, w.tables, w.rows)
	if err := steps(ctx, p.stopSource, w.from.statements(backlog), w.markBurst, p.resume, w.burstArrived); err != nil {
		return 0, err
	}
	peak, _, err := p.nodes.usage()
	return float64(peak) / 1e6, errors.Join(err, w.compare(ctx))
}
