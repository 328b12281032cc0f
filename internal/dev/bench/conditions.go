package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
)

const allConditions = "distance:postgres:1000,distance:mariadb:200,distance:clickhouse:200," +
	"waiting:plain,waiting:hot,waiting:unique,replica,function,keys:serial,keys:uuid,beside,shards:16,memory"

// trials has the function for each kind of case, which gets the rest of the case's name. The cases
// of distance run together, and are not listed.
var trials = map[string]func(t *trial, ctx context.Context, variant string) error{
	"waiting": (*trial).waitingTarget, "replica": (*trial).besideReplica, "function": (*trial).throughFunction,
	"keys": (*trial).loadedPages, "beside": (*trial).besideLoad, "shards": (*trial).shardedFleets,
	"memory": (*trial).backlogMemory,
}

// conditions measures pipelines under conditions that loopback and a warm cache hide. A case that
// fails does not stop the others.
func conditions(ctx context.Context, e *env, o options) error {
	var distant, others []string
	for name := range strings.SplitSeq(o.conditions, ",") {
		switch kind, _, _ := strings.Cut(name, ":"); {
		case kind == "distance":
			distant = append(distant, name)
		case trials[kind] != nil:
			others = append(others, name)
		default:
			return fmt.Errorf("-conditions: there is no case %q; the default is %s", name, allConditions)
		}
	}
	if err := warmBroker(ctx, e, options{rows: 5 * o.changes, transactions: o.changes}); err != nil {
		return err
	}
	var results figures
	var failures []error
	run := func(name string, measure func(*trial, context.Context) error) {
		ctx, cancel := context.WithTimeout(ctx, copyLimit)
		defer cancel()
		t, began := &trial{env: e, options: o, name: name, results: &results}, time.Now()
		if err := errors.Join(measure(t, ctx), t.close(context.WithoutCancel(ctx))); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", name, err))
		}
		fmt.Fprintf(os.Stdout, "%s took %.0f s\n", name, time.Since(began).Seconds())
	}
	if len(distant) > 0 {
		run("distance", func(t *trial, ctx context.Context) error { return t.distantTargets(ctx, distant) })
	}
	for _, name := range others {
		kind, variant, _ := strings.Cut(name, ":")
		run(name, func(t *trial, ctx context.Context) error { return trials[kind](t, ctx, variant) })
	}
	sizes := fmt.Sprintf("Backlogs of %d changes. ", o.changes)
	return errors.Join(append(failures, show(o, "conditions", sizes+heading(ctx)+results.table()))...)
}

// figure is one row of the table, with a value for each round. baseline may be empty.
type figure struct {
	name, unit     string
	ours, baseline []float64
}

type figures []*figure

// add records one round. A baseline of 0 means that there is none.
func (list *figures) add(name, unit string, ours, baseline float64) {
	fmt.Fprintf(os.Stdout, "%s: %.1f %s, baseline %.1f\n", name, ours, unit, baseline)
	at := slices.IndexFunc(*list, func(f *figure) bool { return f.name == name && f.unit == unit })
	if at < 0 {
		at = len(*list)
		*list = append(*list, &figure{name: name, unit: unit})
	}
	f := (*list)[at]
	f.ours = append(f.ours, ours)
	if baseline > 0 {
		f.baseline = append(f.baseline, baseline)
	}
}

// table shows medians with their ranges. The ratio is the median of the rounds' own ratios.
func (list *figures) table() string {
	cell := func(v []float64) string { return spread(slices.Sorted(slices.Values(v))) }
	var rows [][]string
	for _, f := range *list {
		var ratios []float64
		for round, baseline := range f.baseline {
			ratios = append(ratios, f.ours[round]/baseline)
		}
		ratio := ""
		if slices.Sort(ratios); len(ratios) > 0 {
			ratio = fmt.Sprintf("%.2f ×", median(ratios))
		}
		rows = append(rows, []string{"`" + f.name + "`", f.unit, cell(f.ours), cell(f.baseline), ratio})
	}
	return markdownTable([]string{"case", "figure", "Millrace", "baseline", "ratio"}, rows)
}

// changeRate is the unit of most figures.
const changeRate = "changes/s"

// trial is one case while it runs. It owns the case's databases, nodes and topics.
type trial struct {
	env     *env
	options options
	name    string
	results *figures
	// cleanUps run in reverse order.
	cleanUps []func(context.Context) error
}

func (t *trial) atEnd(cleanUp func(context.Context) error) { t.cleanUps = append(t.cleanUps, cleanUp) }

func (t *trial) close(ctx context.Context) (err error) {
	for _, cleanUp := range slices.Backward(t.cleanUps) {
		err = errors.Join(err, cleanUp(ctx))
	}
	t.cleanUps = nil
	return err
}

// rows returns the number of rows of all tables: that of -rows, or the case's own.
func (t *trial) rows(usual int) int { return cmp.Or(t.options.rows, usual) }

// newSide creates an empty database on a server.
func (t *trial) newSide(ctx context.Context, serverName string) (s side, err error) {
	s.database = uniqueName()
	s.server, err = t.env.database(ctx, serverName)
	if err != nil {
		return s, err
	}
	s.db, err = s.create(ctx, s.database)
	if err == nil && s.db != nil {
		t.atEnd(s.release)
	}
	return s, err
}

// release closes the connections to a database. In PostgreSQL it also drops the database, whose slots
// and tables would burden later cases.
func (s *side) release(ctx context.Context) error {
	if err := s.db.Close(); err != nil || s.kind != postgres {
		return err
	}
	admin, err := s.open("postgres")
	if err != nil {
		return err
	}
	defer admin.Close()
	return execute(ctx, admin, "select pg_terminate_backend(pid, 5000) from pg_stat_activity where datname='"+
		s.database+"'", "drop database "+s.database+" with (force)")
}

// newWorkload creates a source with rows, and an empty target unless to is empty.
func (t *trial) newWorkload(ctx context.Context, from, to string, tables, rows int) (w *workload, err error) {
	w = &workload{tables: tables, rows: max(1, rows/max(1, tables))}
	w.from, err = t.newSide(ctx, from)
	if err != nil {
		return nil, err
	}
	if to != "" {
		w.to, err = t.newSide(ctx, to)
		if err != nil {
			return nil, err
		}
	}
	return w, w.fill(ctx)
}

// pipelineOf returns the default pipeline of a workload.
func pipelineOf(w *workload) api.PipelineSpec {
	return api.PipelineSpec{
		Name: uniqueName(), Sources: []api.PipelineSource{{Name: "source", URL: w.from.url()}},
		Targets: []api.PipelineTarget{{URL: w.to.url()}},
	}
}

// runningPipeline is a pipeline with its nodes.
type runningPipeline struct {
	nodes *system
	name  string
}

// startPipeline runs a pipeline on a new node, and waits for its first load. system selects a step.
func (t *trial) startPipeline(ctx context.Context, spec api.PipelineSpec, system string) (*runningPipeline, error) {
	node, err := t.env.node(ctx)
	if err != nil {
		return nil, err
	}
	return t.startOn(ctx, node, spec, system)
}

// startOn is startPipeline for nodes that run already. The trial stops them.
func (t *trial) startOn(
	ctx context.Context, nodes *system, spec api.PipelineSpec, system string,
) (p *runningPipeline, err error) {
	t.atEnd(func(ctx context.Context) error { return errors.Join(nodes.stop(), t.env.deleteTopics(ctx, spec.Name)) })
	spec.Steps, err = t.env.maskStep(ctx, nodes, system)
	if err != nil {
		return nil, err
	}
	if _, err := api.NewClient(nodes.url).CreatePipeline(ctx, spec); err != nil {
		return nil, err
	}
	p = &runningPipeline{nodes, spec.Name}
	return p, p.wait(ctx)
}

func (p *runningPipeline) wait(ctx context.Context) error {
	return api.NewClient(p.nodes.url).WaitForPipeline(ctx, p.name, func(*api.PipelineSync) {})
}

func (p *runningPipeline) stopSource(ctx context.Context) error {
	return p.nodes.stopSource(ctx, p.name+".source.")
}

func (p *runningPipeline) resume(ctx context.Context) error {
	return p.nodes.call(ctx, http.MethodPut, "/millrace/v1/pipelines/"+p.name+"/resume", nil, http.StatusAccepted)
}

// rateOf runs some steps, and returns the changes a second.
func rateOf(ctx context.Context, changes int, list ...func(context.Context) error) (float64, error) {
	began := time.Now()
	err := steps(ctx, list...)
	return float64(changes) / time.Since(began).Seconds(), err
}

// inTurn runs two measurements. The second goes first in every second round.
func inTurn(round int, ours, baseline func() (float64, error)) (values [2]float64, err error) {
	for i := range 2 {
		at := (i + round) % 2
		values[at], err = [2]func() (float64, error){ours, baseline}[at]()
		if err != nil {
			break
		}
	}
	return values, err
}
