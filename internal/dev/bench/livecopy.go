package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/network/backoff"
)

// liveCopy is a pipeline with a Go function and steady changes, on nodes with default settings.
type liveCopy struct {
	nodes  []*fleet.Node
	client *api.Client
	tables *workload
	// probes counts the rows that measureDelay has inserted.
	probes int
}

// withLiveCopy runs disturb beside a live copy. Afterwards the target must equal the source.
func withLiveCopy(
	ctx context.Context, e *env, route string, nodes int, disturb func(context.Context, *liveCopy) error,
) error {
	w, err := newWorkload(ctx, e, route, 2, 500)
	if err != nil {
		return err
	}
	defer w.close()
	w.system = asGo
	f := &fleet.Fleet{Bin: e.bin, Dir: filepath.Join(e.dir, uniqueName()), Args: []string{"--brokers", e.brokers}}
	defer f.Close()
	for i := range nodes {
		if err := startNode(ctx, f, fmt.Sprint("node", i+1)); err != nil {
			return err
		}
	}
	c := &liveCopy{nodes: f.Nodes, client: api.NewClient(f.Nodes[0].REST), tables: w}
	if err := c.createPipeline(ctx, e); err != nil {
		return err
	}
	writing, stop := context.WithCancel(ctx)
	var writer errgroup.Group
	writer.Go(func() (err error) {
		for err == nil && backoff.Sleep(writing, 100*time.Millisecond) == nil {
			err = execute(ctx, w.from.db, "update t1 set n=n+1")
		}
		return err
	})
	err = disturb(ctx, c)
	stop()
	if err := errors.Join(err, writer.Wait()); err != nil {
		return err
	}
	if _, err := c.measureDelay(ctx); err != nil {
		return err
	}
	return w.compare(ctx)
}

func (c *liveCopy) createPipeline(ctx context.Context, e *env) error {
	mask, err := e.maskStep(ctx, &system{url: c.nodes[0].REST}, asGo)
	if err != nil {
		return err
	}
	spec := api.PipelineSpec{
		Name: uniqueName(), Sources: []api.PipelineSource{{Name: "source", URL: c.tables.from.url()}},
		Steps: mask, Targets: []api.PipelineTarget{{URL: c.tables.to.url()}},
	}
	if _, err := c.client.CreatePipeline(ctx, spec); err != nil {
		return err
	}
	return c.client.WaitForPipeline(ctx, spec.Name, func(*api.PipelineSync) {})
}

// measureDelay returns the seconds until a new row is in the target.
func (c *liveCopy) measureDelay(ctx context.Context) (float64, error) {
	c.probes++
	insert := fmt.Sprintf("insert into t2 (id, n, note) values (%d, 0, 'probe')", -c.probes)
	if err := execute(ctx, c.tables.from.db, insert); err != nil {
		return 0, err
	}
	return timeUntil(ctx, func() (bool, error) {
		count, err := c.tables.to.value(ctx, fmt.Sprint("select count(*) from t2 where id=", -c.probes))
		return count == "1", err
	})
}

// countLogged returns how often the nodes have logged a text.
func (c *liveCopy) countLogged(text string) (count int) {
	for _, n := range c.nodes {
		count += strings.Count(n.Log(math.MaxInt32), text)
	}
	return count
}
