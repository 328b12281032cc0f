package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	// pipelinesPerDatabase share a source and a target. Each has one table.
	pipelinesPerDatabase = 10
	// idleStartLimit bounds the wait for the first loads.
	idleStartLimit = 5 * time.Minute
	// idleWarmUp lets the first comparisons end. idleWindow is the measured time.
	idleWarmUp, idleWindow = 30 * time.Second, time.Minute
)

// idlePipelines measures three nodes whose pipelines get no changes.
func idlePipelines(ctx context.Context, e *env, o options) error {
	f := &fleet.Fleet{Bin: e.bin, Dir: filepath.Join(e.dir, "idle"), Args: []string{"--brokers", e.brokers}}
	defer f.Close()
	for i, profile := range []string{e.profile, "", ""} {
		if err := startNode(ctx, f, fmt.Sprint("node", i), "--profile", profile); err != nil {
			return err
		}
	}
	specs, err := prepareIdleTables(ctx, e, o.pipelines)
	if err != nil {
		return err
	}
	client, began := api.NewClient(f.Nodes[0].REST), time.Now()
	creations, creating := errgroup.WithContext(ctx)
	creations.SetLimit(4)
	for _, spec := range specs {
		creations.Go(func() error { return createAndLoad(creating, client, spec) })
	}
	if err := creations.Wait(); err != nil {
		return err
	}
	states, err := awaitStreaming(ctx, client, idleStartLimit)
	if err != nil {
		return err
	}
	start := time.Since(began)
	fmt.Fprintf(os.Stdout, "states after %.0f s: %v\n", start.Seconds(), states)
	cores, peak, err := measureIdleNodes(ctx, f.Nodes)
	if err != nil {
		return err
	}
	states, err = awaitStreaming(ctx, client, 0)
	if err != nil {
		return err
	}
	fmt.Fprintf(os.Stdout, "states at the end: %v\n", states)
	const head = "| pipelines | streaming | creation and load, s | cores of three nodes | their peak memory, MB |\n" +
		"|---|---|---|---|---|\n"
	return show(o, "idle", heading(ctx)+head+fmt.Sprintf("| %d | %d | %.0f | %.3f | %d |\n",
		len(specs), states[api.PipelineStreaming], start.Seconds(), cores, peak>>20))
}

// createAndLoad creates a pipeline, and waits until it streams. All share one database server on the
// nodes' machine, which hundreds of simultaneous first loads would overload.
func createAndLoad(ctx context.Context, client *api.Client, spec api.PipelineSpec) error {
	ctx, cancel := context.WithTimeout(ctx, idleStartLimit)
	defer cancel()
	if err := putWithRetries(ctx, client, spec); err != nil {
		return err
	}
	for {
		status, err := client.PipelineStatus(ctx, spec.Name)
		if err == nil && status.State == api.PipelineStreaming {
			return nil
		}
		if ended := backoff.Sleep(ctx, 250*time.Millisecond); ended != nil {
			return fmt.Errorf("pipeline %s does not stream: %w", spec.Name, errors.Join(err, ended))
		}
	}
}

// putWithRetries creates a pipeline, also across an election. It prints each failure.
func putWithRetries(ctx context.Context, client *api.Client, spec api.PipelineSpec) error {
	for {
		_, err := client.PutPipeline(ctx, spec)
		if err == nil || backoff.Sleep(ctx, 2*time.Second) != nil {
			return err
		}
		fmt.Fprintf(os.Stdout, "creating %s again: %v\n", spec.Name, err)
	}
}

// prepareIdleTables creates tables of 100 rows, and returns a pipeline for each.
func prepareIdleTables(ctx context.Context, e *env, count int) (specs []api.PipelineSpec, err error) {
	s, err := e.database(ctx, crowdedPostgres)
	if err != nil {
		return nil, err
	}
	url := "postgres://cdc:cdc@" + s.addr + "/"
	for first := 0; first < count; first += pipelinesPerDatabase {
		source, target := fmt.Sprint("source", first), fmt.Sprint("target", first)
		var tables []string
		for i := first; i < min(count, first+pipelinesPerDatabase); i++ {
			name := fmt.Sprint("idle", i)
			tables = append(tables, "create table "+name+" (id int primary key, note text)",
				"insert into "+name+" select generate_series(1, 100), 'idle'")
			specs = append(specs, api.PipelineSpec{
				Name: name, Tables: []string{"public." + name},
				Sources: []api.PipelineSource{{URL: url + source}}, Targets: []api.PipelineTarget{{URL: url + target}},
			})
		}
		for database, statements := range map[string][]string{source: tables, target: nil} {
			db, err := s.create(ctx, database)
			if err != nil {
				return nil, err
			}
			if err := errors.Join(execute(ctx, db, statements...), db.Close()); err != nil {
				return nil, err
			}
		}
	}
	return specs, nil
}

// awaitStreaming counts the pipelines in each state when all are streaming, or after the limit.
func awaitStreaming(ctx context.Context, client *api.Client, limit time.Duration) (map[api.PipelineState]int, error) {
	for deadline := time.Now().Add(limit); ; {
		list, err := client.Pipelines(ctx)
		if err != nil {
			return nil, err
		}
		states := map[api.PipelineState]int{}
		for _, p := range list.Pipelines {
			states[p.State]++
		}
		if states[api.PipelineStreaming] == len(list.Pipelines) || time.Now().After(deadline) {
			return states, nil
		}
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// measureIdleNodes returns the cores that the nodes use together, and the sum of their largest
// resident sizes in bytes.
func measureIdleNodes(ctx context.Context, nodes []*fleet.Node) (cores float64, peak int64, err error) {
	var used [2]time.Duration
	for i, wait := range []time.Duration{idleWarmUp, idleWindow} {
		if err := backoff.Sleep(ctx, wait); err != nil {
			return 0, 0, err
		}
		peak = 0
		for _, n := range nodes {
			resident, cpu, err := usageOf(n.PID())
			if err != nil {
				return 0, 0, err
			}
			peak, used[i] = peak+resident, used[i]+cpu
		}
	}
	return (used[1] - used[0]).Seconds() / idleWindow.Seconds(), peak, nil
}
