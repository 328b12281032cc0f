package pipelinetest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// stoppedRows is the size of each backlog. At 40 calls a second, it outlasts all stops.
const stoppedRows = 8000

// stepPlace is a pipeline with slow functions. Their names begin with @, which stands for the
// pipeline's name.
type stepPlace struct {
	name, steps, targetSteps string
	// backlog is one transaction. It defaults to stoppedRows inserts. With isLoad, it precedes the
	// pipeline.
	backlog string
	isLoad  bool
	// env is a further variable of the functions. sum is that of their column n, if it is not
	// stoppedRows.
	env string
	sum int

	source *database
	target target
}

func stepPlaces() []*stepPlace {
	// Every second change has one key, so the calls of the other keys get far ahead of the stored
	// progress.
	hotRow := fmt.Sprintf(`INSERT INTO t VALUES (0); DO $$ BEGIN FOR i IN 1..%d LOOP
		UPDATE t SET customer_id = i WHERE id = 0; INSERT INTO t VALUES (i); END LOOP; END $$`, stoppedRows/2)
	return []*stepPlace{
		{name: "source", steps: `{function: @a, on_slow: wait}`},
		{ // its messages have several rows
			name: "mariadb", steps: `{function: @a, on_slow: wait}`,
			backlog: fmt.Sprintf("INSERT INTO t (id) SELECT seq FROM seq_1_to_%d", stoppedRows),
		},
		{name: "load", steps: `{function: @a, on_slow: wait}`, isLoad: true},
		{
			name:  "mappings",
			steps: `{mapping: 'row.change("customer_id", 2)'}, {function: @a}, {mapping: 'row.without("pad")'}`,
		},
		{name: "hot", steps: `{function: @a, on_slow: queue}`, backlog: hotRow, env: "CONCURRENCY=3", sum: stoppedRows/2 + 1},
		{name: "connector", steps: `{function: quick}, {function: @a, on_slow: wait}`},
		{
			name: "state", steps: `{function: @a, config: {transform.state.enabled: "true"}}`, env: "COUNT=1",
			sum: stoppedRows * (stoppedRows + 1) / 2,
		},
		{name: "sink", targetSteps: `{function: @a}`},
		{name: "files", targetSteps: `{function: @a}`}, // its sink flushes long before it stores
		{
			name: "chain", steps: `{function: @a, on_slow: queue}, {function: @b, on_slow: queue}`,
			targetSteps: `{function: @c}`,
		},
	}
}

// file returns the definition. Another backoff restarts source and target, and changes no row.
func (p *stepPlace) file(backoffMS int) string {
	config := fmt.Sprintf(`restart.backoff.ms: "%d"`, backoffMS)
	return fmt.Sprintf(`{pipeline: %s, sources: [{url: %q, config: {%s}}], steps: [%s], verify: {every: "off"},
		targets: [{url: %q, steps: [%s], config: {%[3]s, max.bytes.in.flight: "1048576"}}]}`,
		p.name, p.source.url(), config, strings.ReplaceAll(p.steps, "@", p.name+"-"), p.target.url,
		strings.ReplaceAll(p.targetSteps, "@", p.name+"-"))
}

// TestPlannedStopsRepeatNoCall stops steps in all places in all planned ways, in the middle of one
// transaction that is too large for a sink's memory.
func TestPlannedStopsRepeatNoCall(t *testing.T) {
	c := startSplitCluster(t, 0, "first")
	t.Parallel()
	program := filepath.Join(t.TempDir(), "handlers")
	build(program, "../bench/handlers")
	output(t, c.node.command("function", "deploy", "quick", "--command", program+" stateless"))
	places, services, deploy := stepPlaces(), map[string]*billingAPI{}, map[string][]string{}
	targets := testkit.PostgresInstance(t) // a sink's long transaction would delay the sources of other tests
	for _, p := range places {
		for _, suffix := range []string{"a", "b", "c"} {
			if name := p.name + "-" + suffix; strings.Contains(p.steps+p.targetSteps, "@"+suffix) {
				services[name] = newBillingAPI(t)
				deploy[name] = []string{
					"function", "deploy", name, "--command", program + " " + services[name].url,
					"--env", "CONCURRENCY=2", "--env", cmp.Or(p.env, "UNUSED=1"),
				}
				output(t, c.node.command(deploy[name]...))
			}
		}
		p.begin(c.node, targets)
	}
	requireProgress := func(after string) {
		t.Helper()
		for name, s := range services {
			before, _ := s.counts()
			c.await("calls of "+name+" after "+after, func() bool {
				changes, _ := s.counts()
				return changes >= before+10
			})
		}
		for name, s := range services {
			if changes, repeats := s.counts(); repeats > 0 {
				t.Errorf("after %s, %s has repeated %d of %d calls", after, name, repeats, changes)
			}
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	requireProgress("the start")

	first := node{c.workers["first"], t}
	check(t, first.Stop(*waitLimit))
	first.start()
	requireProgress("SIGTERM")

	second, err := c.fleet.Add("second")
	check(t, err)
	node{second, t}.start()
	check(t, first.Stop(*waitLimit))
	requireProgress("a move")

	for _, p := range places {
		c.apply(p.file(2000))
	}
	requireProgress("an edit")

	pauseAndResume(c, places, second)
	requireProgress("a pause")

	for _, args := range deploy {
		output(t, c.node.command(append(args, "--env", "VERSION=2")...))
	}
	requireProgress("a new version")

	for _, s := range services {
		s.isQuick.Store(true)
	}
	for _, p := range places {
		c.wait(p.name)
		if p.target.sql == nil {
			requireTexts(t, p.name, []string{fmt.Sprint(len(p.target.read([]string{"t"})["t"].rows))}, fmt.Sprint(stoppedRows))
			continue
		}
		requireTexts(t, p.name, p.target.sql.texts(t, "SELECT sum(n::int) FROM t"), fmt.Sprint(cmp.Or(p.sum, stoppedRows)))
	}
	for name, s := range services {
		if changes, repeats := s.counts(); changes < stoppedRows || repeats > 0 {
			t.Errorf("%s has got %d changes, and %d repeats", name, changes, repeats)
		}
	}
}

// begin creates the pipeline and its backlog.
func (p *stepPlace) begin(n node, targets testkit.Postgres) {
	if p.name == "mariadb" {
		p.source = sourceServer(n.t, "mariadb")(n.t)
	} else {
		p.source = postgresDatabase(n.t, "REPLICATION")
	}
	if p.name == "files" {
		p.target = newTarget(n.t, "files", p.source)
	} else {
		p.target = sqlTarget(n.t, postgresDatabaseOn(n.t, targets, ""))
	}
	execute(n.t, p.source.db,
		"CREATE TABLE t (id int PRIMARY KEY, customer_id int DEFAULT 1, n text, pad text DEFAULT repeat('x', 200))")
	backlog := cmp.Or(p.backlog, fmt.Sprintf("INSERT INTO t SELECT generate_series(1, %d)", stoppedRows))
	if p.isLoad {
		execute(n.t, p.source.db, backlog)
	}
	n.apply(p.file(1000))
	if !p.isLoad {
		n.wait(p.name)
		execute(n.t, p.source.db, backlog)
	}
}

// pauseAndResume also restarts the worker, because a pause alone may only wait for the calls.
func pauseAndResume(c splitCluster, places []*stepPlace, worker *fleet.Node) {
	for _, p := range places {
		output(c.t, c.pipeline("pause", p.name))
	}
	check(c.t, worker.Stop(*waitLimit))
	node{worker, c.t}.start()
	for _, p := range places {
		output(c.t, c.pipeline("resume", p.name))
	}
}
