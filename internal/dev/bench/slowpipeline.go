package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api"
)

// delays are the seconds until a row of another table is in its copy, and until the slot has passed it.
type delays struct {
	Table float64 `json:"other_table"`
	Slot  float64 `json:"slot"`
}

// slowPipeline has the databases of a case. The handler gets the table orders, but not the table other.
type slowPipeline struct {
	source, target *sql.DB
	spec           api.PipelineSpec
}

// runPipeline creates a case's pipeline, measures it during a backlog, and deletes it.
func (b *slowBench) runPipeline(ctx context.Context, s *system, c slowCase, changes int) (r slowResult, err error) {
	service := newSlowService(slowLoads[c.load])
	defer service.close()
	p, err := b.newSlowPipeline(ctx)
	if err != nil {
		return r, err
	}
	defer p.source.Close()
	defer p.target.Close()
	if err := b.addHandler(ctx, s, &p.spec, c, service.URL); err != nil {
		return r, err
	}
	client := api.NewClient(s.url)
	if _, err := client.CreatePipeline(ctx, p.spec); err != nil {
		return r, err
	}
	if err := client.WaitForPipeline(ctx, p.spec.Name, func(*api.PipelineSync) {}); err != nil {
		return r, err
	}
	g, run := errgroup.WithContext(ctx)
	g.Go(func() error {
		got, err := service.rate(run, b.length, changes)
		r.Figure, r.MeanInFlight = got.perSecond, got.meanInFlight
		_, _, r.InFlight = service.counts()
		return err
	})
	g.Go(func() (err error) {
		if err = p.writeBacklog(run, changes, c.load == "update"); err == nil {
			r.First, err = p.measureDelays(run, 1)
		}
		return err
	})
	if err := g.Wait(); err != nil {
		return r, err
	}
	r.Later, err = p.measureDelays(ctx, 2)
	if err != nil {
		return r, err
	}
	peak, _, errUsage := usageOf(s.pid)
	if c.load == "memory" {
		r.Figure = float64(peak) / 1e6
	}
	_, err = client.DeletePipeline(ctx, p.spec.Name, true)
	return r, errors.Join(err, errUsage)
}

func (b *slowBench) newSlowPipeline(ctx context.Context) (*slowPipeline, error) {
	db, err := b.database(ctx, postgres)
	if err != nil {
		return nil, err
	}
	name := uniqueName()
	url := "postgres://cdc:cdc@" + db.addr + "/" + name
	p := &slowPipeline{spec: api.PipelineSpec{
		Name: name, Sources: []api.PipelineSource{{Name: "source", URL: url}},
		Targets: []api.PipelineTarget{{Name: "copy", URL: url + "copy"}},
	}}
	p.source, err = db.create(ctx, name)
	if err != nil {
		return nil, err
	}
	p.target, err = db.create(ctx, name+"copy")
	if err != nil {
		return nil, err
	}
	return p, execute(ctx, p.source, "create table orders (id int primary key, v int, n text)",
		"create table other (id int primary key)")
}

// addHandler deploys a case's function, and adds it to the pipeline.
func (b *slowBench) addHandler(ctx context.Context, s *system, spec *api.PipelineSpec, c slowCase, url string) error {
	load, orders := slowLoads[c.load], []string{"orders"}
	calls := strconv.Itoa(load.concurrency)
	target := api.PipelineTarget{Name: "service", Function: spec.Name, Tables: orders}
	if c.handler == "http" {
		target.Function, target.URL = "", url
		target.Config = map[string]string{"batch.format": "single", "max.in.flight.requests": calls}
	}
	if c.place == "step" {
		spec.Steps = []api.PipelineStep{{Function: spec.Name, Tables: orders}}
	} else {
		spec.Targets[0].Tables = []string{"other"}
		spec.Targets = append(spec.Targets, target)
	}
	if c.handler == "http" {
		return nil
	}
	args := []string{
		"function", "deploy", spec.Name, "--url", s.url, "--max", "auto", "--env", b.pythonPath(),
		"--env", "CONCURRENCY=" + calls, "--command", strings.Join(append(b.command(c.handler), url), " "),
	}
	if load.capped {
		args = append(args, "--max-calls", calls)
	}
	if c.load == "compute" {
		args = append(args, "--env", "COMPUTE=1")
	}
	return runProgram(ctx, b.bin, args...)
}

// writeBacklog commits changes in transactions of 100. With updates, one follows each insert.
func (p *slowPipeline) writeBacklog(ctx context.Context, changes int, updates bool) error {
	write := "insert into orders select generate_series(t*100, t*100+99), 0;"
	if updates {
		write = `for i in t*50..t*50+49 loop
			insert into orders values (i, 0); update orders set v = 1 where id = i; end loop;`
	}
	return execute(ctx, p.source, fmt.Sprintf(`do $$ begin for t in 1..%d loop
		set local synchronous_commit = off; set local enable_seqscan = off; %s commit; end loop; end $$`, changes/100, write))
}

func (p *slowPipeline) measureDelays(ctx context.Context, id int) (d delays, err error) {
	var position string
	const insert = "insert into other values ($1) returning pg_current_wal_insert_lsn()::text"
	if err := p.source.QueryRowContext(ctx, insert, id).Scan(&position); err != nil {
		return d, err
	}
	await := func(db *sql.DB, condition string, arg any) (float64, error) {
		return timeUntil(ctx, func() (holds bool, err error) {
			err = db.QueryRowContext(ctx, "select "+condition, arg).Scan(&holds)
			return holds, err
		})
	}
	d.Table, err = await(p.target, "exists (select from other where id = $1)", id)
	if err != nil {
		return d, err
	}
	d.Slot, err = await(p.source, `not exists (select from pg_replication_slots
		where database = current_database() and confirmed_flush_lsn < $1::text::pg_lsn)`, position)
	d.Slot += d.Table
	return d, err
}
