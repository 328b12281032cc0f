package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/telemetry/delay"
)

const (
	// asFloor is Kafka alone.
	asFloor = "floor"
	// delayWarmUp is the number of changes before each measurement.
	delayWarmUp = 2 * latencyRate
	// brokerWarmUpSeconds lets the broker compile its code for transactions.
	brokerWarmUpSeconds = 60
)

// delayRun is one round of one system.
type delayRun struct {
	// delays has the delay of each change in ms, in ascending order.
	delays []float64
	// ages has the mean age of a change at each stage in ms. It is nil without a node.
	ages []float64
}

// delayBudget measures the delay of pipelines beside that of Kafka alone, and the share of each stage.
func delayBudget(ctx context.Context, e *env, o options) error {
	if _, err := measureDelay(ctx, e, asPipeline, brokerWarmUpSeconds); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	systems := []string{asFloor}
	for _, name := range []string{asSubscription, asPipeline, asMapping, asGo, asPython} {
		if slices.Contains(strings.Split(o.systems, ","), name) {
			systems = append(systems, name)
		}
	}
	runs, order := map[string][]delayRun{}, slices.Clone(systems)
	for range o.rounds {
		for _, name := range order {
			run, err := measureDelay(ctx, e, name, o.seconds)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			slices.Sort(run.delays)
			runs[name] = append(runs[name], run)
		}
		slices.Reverse(order)
	}
	return show(o, "delay", fmt.Sprintf("%d rounds of %d s. ", o.rounds, o.seconds)+heading(ctx)+delayTable(systems, runs))
}

func measureDelay(ctx context.Context, e *env, name string, seconds int) (run delayRun, err error) {
	ctx, cancel := context.WithTimeout(ctx, copyLimit)
	defer cancel()
	if name == asFloor {
		run.delays, err = floorDelays(ctx, e, seconds)
		return run, err
	}
	w, err := newWorkload(ctx, e, "postgres-postgres", 10, 1)
	if err != nil {
		return run, err
	}
	defer w.close()
	w.system = name
	c, err := copiers[name](ctx, e, w)
	if err != nil {
		return run, err
	}
	defer func() { err = errors.Join(err, c.close(context.WithoutCancel(ctx))) }()
	arrival := "pg_xact_commit_timestamp(xmin)"
	if name == asSubscription { // its commits get the time of the source's
		arrival = "arrived"
		if err := execute(ctx, w.to.db, "alter table t1 add arrived timestamptz default clock_timestamp()"); err != nil {
			return run, err
		}
	}
	const first = 2 + delayWarmUp
	if err := steps(ctx, c.create, w.loaded, w.inserts(2, delayWarmUp)); err != nil {
		return run, err
	}
	measured := w.inserts(first, seconds*latencyRate)
	if c.worker == nil {
		err = measured(ctx)
	} else {
		run.ages, err = c.worker.meanAges(ctx, measured)
	}
	if err != nil {
		return run, err
	}
	const query = "select json_agg(1000 * extract(epoch from %s - (at at time zone 'UTC'))) from t1 where id >= %d"
	list, err := w.to.value(ctx, fmt.Sprintf(query, arrival, first))
	if err == nil {
		err = json.Unmarshal([]byte(list), &run.delays)
	}
	return run, err
}

// inserts returns a step that commits single rows with their time, and waits for the last one. An
// asynchronous commit would reach the log only after wal_writer_delay.
func (w *workload) inserts(firstID, total int) func(context.Context) error {
	const insert = "insert into t1 select $1, 0, 1, clock_timestamp() at time zone 'UTC', " +
		"set_config('synchronous_commit', 'local', true)"
	return func(ctx context.Context) error {
		err := atRandomTimes(ctx, total, func(i int) error {
			_, err := w.from.db.ExecContext(ctx, insert, firstID+i)
			return err
		})
		if err != nil {
			return err
		}
		return w.await(ctx, "select max(id) from t1", firstID+total-1)
	}
}

// meanAges returns delayRun.ages for the changes of a step.
func (s *system) meanAges(ctx context.Context, step func(context.Context) error) (ages []float64, _ error) {
	before, errBefore := s.stageMetrics(ctx)
	errStep := step(ctx)
	after, errAfter := s.stageMetrics(ctx)
	for stage := range delay.Stages {
		seconds, changes := "age_seconds "+stage.String(), "changes "+stage.String()
		ages = append(ages, 1000*(after[seconds]-before[seconds])/(after[changes]-before[changes]))
	}
	return ages, errors.Join(errBefore, errStep, errAfter)
}

var stageMetric = regexp.MustCompile(`(?m)^millrace_task_stage_(\w+)_total\{.*stage="(\w+)".*\} (\S+)$`)

// stageMetrics returns the node's counters of stages, by keys such as "changes read".
func (s *system) stageMetrics(ctx context.Context) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	sums := map[string]float64{}
	for _, match := range stageMetric.FindAllStringSubmatch(string(text), -1) {
		value, errValue := strconv.ParseFloat(match[3], 64)
		sums[match[1]+" "+match[2]] += value
		err = errors.Join(err, errValue)
	}
	return sums, err
}

// delayTable has a column for each system.
func delayTable(systems []string, runs map[string][]delayRun) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| ms | `%s` |\n%s|\n", strings.Join(systems, "` | `"), strings.Repeat("|---", 1+len(systems)))
	row := func(label string, figure func(delayRun) (float64, bool)) {
		b.WriteString("| " + label)
		for _, name := range systems {
			var values []float64
			for _, run := range runs[name] {
				if value, ok := figure(run); ok {
					values = append(values, value)
				}
			}
			slices.Sort(values)
			b.WriteString(" | " + spread(values))
		}
		b.WriteString(" |\n")
	}
	for _, p := range []int{50, 99} {
		row(fmt.Sprint("delay, p", p), func(r delayRun) (float64, bool) { return r.delays[len(r.delays)*p/100], true })
	}
	for stage := range delay.Stages {
		row("until `"+stage.String()+"`", func(r delayRun) (float64, bool) {
			switch {
			case r.ages == nil:
				return 0, false
			case stage == delay.Read:
				return r.ages[stage], true
			}
			return r.ages[stage] - r.ages[stage-1], true
		})
	}
	return b.String()
}
