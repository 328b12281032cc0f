package pipelinetest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

var logFolder = flag.String("pipelinetest.logs", "", "keep the node's log of each life-cycle run in this folder")

var lifeTargets = []string{"postgres", "mysql", "mariadb", "clickhouse", "iceberg", "opensearch", "mongodb"}

// sampleKills is the number of kills in a sample. In the full table, a kill follows each event.
const sampleKills = 2

// lifeMode says how the scenarios run.
type lifeMode struct {
	crash bool
	// sample selects a few targets for each pipeline, and runs all pipelines on one node.
	sample bool
}

// TestLifecycle has the subtests SOURCE/MODE/SCENARIO/TARGET. Only the selected ones cause work,
// for example with
//
//	-run 'Lifecycle/postgres/calm/swap|recreate/clickhouse'
//
// In the mode crash, the node is killed after the events, at moments that -pipelinetest.seed
// chooses.
func TestLifecycle(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, source := range []string{"postgres", "mysql"} {
		for _, mode := range []string{"calm", "crash"} {
			t.Run(source+"/"+mode, func(t *testing.T) {
				t.Parallel()
				runLifecycle(t, source, lifeMode{crash: mode == "crash"})
			})
		}
	}
}

// TestLifecycleSample runs a sample of the scenarios on one node, so that each kill hits many pipelines.
func TestLifecycleSample(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	runLifecycle(t, "postgres", lifeMode{crash: true, sample: true})
}

// lifeCase is a scenario in one target.
type lifeCase struct {
	*lifeScenario
	kind string
	// design describes a designed table before the pipeline starts.
	design string
	// setback is a failure before the verdict.
	setback, verdict error
}

func (s *lifeScenario) table() string { return strings.ReplaceAll(s.name, "-", "_") }

// lifeRun is a pipeline with its own source database. All pipelines share the targets.
type lifeRun struct {
	*lifePipeline
	node
	source   *database
	targets  map[string]target
	spec     api.PipelineSpec
	selected []*lifeScenario
	cases    []*lifeCase
	// lastWait is the result of the latest pipeline wait.
	lastWait error
}

func (p *lifePipeline) runsOn(kind string, mode lifeMode) bool {
	if mode.sample {
		return slices.Contains(strings.Fields(p.sample), kind)
	}
	if kind == "mongodb" && p.beyondMirror() {
		return false
	}
	return cmp.Or(p.only, kind) == kind
}

// beyondMirror reports whether the pipeline has another shape or shards, at any time.
func (p *lifePipeline) beyondMirror() bool {
	spec := api.PipelineSpec{Sources: make([]api.PipelineSource, 1), Targets: make([]api.PipelineTarget, 1)}
	for _, edit := range []func(*api.PipelineSpec, string){p.before, p.after} {
		if edit != nil {
			edit(&spec, "")
		}
		if spec.ShardColumn != "" || cmp.Or(spec.Targets[0].Shape, "mirror") != "mirror" {
			return true
		}
	}
	return false
}

// selectCases starts a subtest for each case. Those that -run selects wait for the parent, and
// report their verdicts.
func selectCases(t *testing.T, p *lifePipeline, mode lifeMode) *lifeRun {
	r := &lifeRun{lifePipeline: p}
	for i := range p.scenarios {
		s := &p.scenarios[i]
		for _, kind := range lifeTargets {
			if !p.runsOn(kind, mode) {
				continue
			}
			t.Run(s.name+"/"+kind, func(t *testing.T) {
				c := &lifeCase{lifeScenario: s, kind: kind, verdict: errors.New("the run has ended early")}
				r.cases, r.selected = append(r.cases, c), slices.Compact(append(r.selected, s))
				t.Parallel()
				check(t, errors.Join(c.setback, c.verdict))
			})
		}
	}
	return r
}

func runLifecycle(t *testing.T, sourceKind string, mode lifeMode) {
	var runs []*lifeRun
	for i := range lifePipelines {
		if r := selectCases(t, &lifePipelines[i], mode); len(r.cases) > 0 {
			runs = append(runs, r)
		}
	}
	if len(runs) == 0 {
		return
	}
	// A kill restarts all tasks of its node. With all cases, that would take minutes on a shared node.
	perNode := 1
	if mode.sample {
		perNode = len(runs)
	}
	newSource, targets := sourceServer(t, sourceKind), map[string]target{}
	random := rand.New(rand.NewPCG(cmp.Or(*onlySeed, 1), 0))
	for group := range slices.Chunk(runs, perNode) {
		for _, r := range group {
			r.source, r.targets = newSource(t), targets
			r.prepare(t)
		}
		runOnOneNode(t, group, mode, random)
	}
}

// runOnOneNode takes pipelines from their first apply to their verdicts.
func runOnOneNode(t *testing.T, runs []*lifeRun, mode lifeMode, random *rand.Rand) {
	// With many tasks, a busy machine would lose the default lease. A restart waits for the lease.
	lease := map[bool]string{true: "10000", false: "20000"}[mode.crash]
	n := startNodeOf(t, &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: []string{"--lease-ms", lease}})
	defer func() {
		n.Kill()
		if *logFolder != "" {
			file := filepath.Join(*logFolder, strings.ReplaceAll(t.Name(), "/", "-")+"-"+runs[0].name+".log")
			check(t, os.WriteFile(file, []byte(n.Log(math.MaxInt64)), 0o600))
		}
	}()
	for _, r := range runs {
		r.node = n
		r.fail(nil, r.apply(r.before))
	}
	waitForAll(runs)
	for _, r := range runs {
		r.attachAndWrite()
	}
	waitForAll(runs)
	causeEvents(runs, mode, random)
	for _, r := range runs {
		for _, c := range r.cases {
			if c.intervene != nil && c.setback == nil {
				c.setback = c.intervene(r, c)
			}
		}
	}
	waitForAll(runs)
	for _, r := range runs {
		for _, s := range r.selected {
			for _, tbl := range r.sourceTables(s) {
				r.execute(statements{lateWrites}, tbl.name)
			}
		}
	}
	waitForAll(runs)
	judgeAll(runs)
	verifyAll(runs)
}

func newLifeTarget(t *testing.T, kind string) target {
	switch kind {
	case "postgres", "mysql", "mariadb":
		return newSQLTarget(t, kind)
	case "clickhouse":
		return newTarget(t, "chdb", nil)
	case "mongodb":
		return newMongoTarget(t)
	case "iceberg":
		tg := newTarget(t, kind, &database{name: "copies"})
		tg.url += "?namespace=copies"
		return tg
	}
	return newTarget(t, kind, nil)
}

// prepare creates the source's tables, the targets that are still missing, and the designed tables.
func (r *lifeRun) prepare(t *testing.T) {
	r.t = t
	r.spec = api.PipelineSpec{Name: r.name, Sources: []api.PipelineSource{{URL: r.source.url()}}}
	for _, s := range r.selected {
		if s.sources == nil {
			r.execute(filledTable, s.table())
		}
		for _, suffix := range s.sources {
			r.execute(filledTable, s.table()+suffix)
		}
		r.execute(s.prepare, s.table())
	}
	for _, c := range r.cases {
		tg, exists := r.targets[c.kind]
		if !exists {
			tg = newLifeTarget(t, c.kind)
			r.targets[c.kind] = tg
		}
		if !slices.ContainsFunc(r.spec.Targets, func(other api.PipelineTarget) bool { return other.Name == c.kind }) {
			r.spec.Targets = append(r.spec.Targets, api.PipelineTarget{Name: c.kind, URL: tg.url})
		}
		if c.designed {
			tg.analyst.design(c.table())
			c.design, c.setback = tg.analyst.describeDesign(c.table())
		}
	}
}

func (r *lifeRun) execute(s statements, table string) {
	if !r.source.isPostgres() && len(s) > 1 {
		s = s[1:]
	}
	if len(s) > 0 && s[0] != "" {
		execute(r.t, r.source.db, strings.ReplaceAll(s[0], "{t}", table))
	}
}

// sourceTables returns the tables that a scenario has now.
func (r *lifeRun) sourceTables(s *lifeScenario) []table {
	return slices.DeleteFunc(r.source.tables(r.t), func(tbl table) bool {
		return tbl.name != s.table() && !strings.HasPrefix(tbl.name, s.table()+"_")
	})
}

// fail notes a setback for the cases of a scenario, or for all cases if s is nil.
func (r *lifeRun) fail(s *lifeScenario, err error) {
	for _, c := range r.cases {
		if c.setback == nil && (s == nil || c.lifeScenario == s) {
			c.setback = err
		}
	}
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("millrace %s: %w\n%s", strings.Join(cmd.Args[1:], " "), err, out)
	}
	return nil
}

func (r *lifeRun) apply(edit func(*api.PipelineSpec, string)) error {
	if edit != nil {
		edit(&r.spec, r.source.schema())
	}
	return r.applySpec(r.spec)
}

// applySpec runs millrace apply.
func (n node) applySpec(spec api.PipelineSpec) error {
	text, err := json.Marshal(spec)
	check(n.t, err)
	file := filepath.Join(n.t.TempDir(), "pipeline.yaml")
	check(n.t, os.WriteFile(file, text, 0o600))
	return run(exec.CommandContext(n.t.Context(), bin, "apply", "--url", n.REST, "-f", file))
}

func (r *lifeRun) wait(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	return waitPatiently(ctx, api.NewClient(r.REST), r.name)
}

// waitPatiently repeats a wait that has given up while the connectors start. On a busy machine,
// dozens of them take longer than the client's patience.
func waitPatiently(ctx context.Context, c *api.Client, pipeline string) error {
	for {
		err := c.WaitForPipeline(ctx, pipeline, nil)
		if err == nil || ctx.Err() != nil {
			return err
		}
		if status, _ := c.PipelineStatus(ctx, pipeline); status == nil || status.State != api.PipelineStarting {
			return err
		}
	}
}

// waitForAll only notes failures, because the other tables and targets of a pipeline may be right.
func waitForAll(runs []*lifeRun) {
	began := time.Now()
	var waits sync.WaitGroup
	for _, r := range runs {
		waits.Go(func() {
			if r.lastWait = r.wait(*waitLimit); r.lastWait != nil {
				r.t.Logf("wait for %s: %v", r.name, r.lastWait)
			}
		})
	}
	waits.Wait()
	runs[0].t.Logf("waited %.0f s for the pipelines", time.Since(began).Seconds())
}

func (r *lifeRun) attachAndWrite() {
	for _, c := range r.cases {
		if c.renamed != "" {
			continue
		}
		if err := r.targets[c.kind].analyst.attach(c.table(), c.retyped); err != nil && c.setback == nil {
			c.setback = fmt.Errorf("cannot use the first copy: %w", errors.Join(err, r.lastWait))
		}
		if lake, ok := r.targets[c.kind].analyst.(lakeAnalyst); ok && c.vacated {
			delete(lake.uuids, c.table())
		}
	}
	for _, s := range r.selected {
		for _, tbl := range r.sourceTables(s) {
			r.execute(statements{earlyWrites}, tbl.name)
		}
	}
}

// causeEvents runs the events in a random order. With crash, kills are spread evenly among them.
func causeEvents(runs []*lifeRun, mode lifeMode, random *rand.Rand) {
	type event struct {
		*lifeRun
		s *lifeScenario
	}
	var events []event
	for _, r := range runs {
		for _, s := range r.selected {
			events = append(events, event{r, s})
		}
	}
	random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	kills := len(events)
	if mode.sample {
		kills = sampleKills
	}
	for i, e := range events {
		e.execute(e.s.change, e.s.table())
		if e.s.act != nil {
			e.fail(e.s, e.s.act(e.lifeRun, e.s.table()))
		}
		if e.after != nil {
			e.fail(e.s, e.apply(e.after))
		}
		if !mode.crash || (i+1)*kills/len(events) == i*kills/len(events) {
			continue
		}
		// Events take from milliseconds to a second. A wait makes a PostgreSQL source look for DDL at
		// once.
		delay := time.Duration(10*math.Pow(2, 7*random.Float64())) * time.Millisecond
		ended := e.wait(delay) == nil
		e.t.Logf("kill within %v after %s; the event has ended: %t", delay, e.s.name, ended)
		e.Kill()
		e.start()
		if i+1 < len(events) {
			_ = events[i+1].wait(time.Minute) // The next event must meet running tasks. The verdicts show a failure.
		}
	}
}

func (r *lifeRun) reloadTable(table string) error {
	return run(r.pipeline("table", "reload", r.name, table))
}

// restoreSource replaces the source database by a backup with other rows. PostgreSQL thereby loses
// the slot.
func (r *lifeRun) restoreSource(table string) error {
	if err := run(r.pipeline("pause", r.name)); err != nil {
		return err
	}
	script := "DROP DATABASE {db}; CREATE DATABASE {db}; USE {db}"
	expand := strings.NewReplacer("{db}", r.source.name, "{user}", r.source.user).Replace
	if r.source.isPostgres() {
		server := testkit.PostgreSQL(r.t)
		admin := open(r.t, "pgx", server.URL)
		script = "ALTER DATABASE {db} ALLOW_CONNECTIONS false;" +
			"SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = '{db}';" +
			"DROP DATABASE {db}; CREATE DATABASE {db}; GRANT CREATE ON DATABASE {db} TO {user}"
		for statement := range strings.SplitSeq(expand(script), ";") {
			execute(r.t, admin, statement)
		}
		execute(r.t, open(r.t, "pgx", server.WithDatabase(r.source.name)), expand("GRANT CREATE ON SCHEMA public TO {user}"))
		r.source.db = open(r.t, "pgx", r.source.url()+"?default_query_exec_mode=simple_protocol")
	} else {
		execute(r.t, r.source.db, expand(script))
	}
	r.execute(statements{createTable + "; INSERT INTO {t}" + otherRows}, table)
	return run(r.pipeline("resume", r.name))
}

// acceptRestore confirms that the copies lose most of their rows. It also restarts a source that has
// tried to connect while its database did not exist.
func (r *lifeRun) acceptRestore(*lifeCase) error {
	asks := func(p api.PipelineProblem) bool { return p.Code == string(connectors.CodeRepairUnconfirmed) }
	for range len(r.cases) + 1 { // Each target may ask at another time.
		if r.wait(*waitLimit) == nil {
			break
		}
		command := "resume"
		if slices.ContainsFunc(r.currentStatus().Problems, asks) {
			command = "confirm"
		}
		if err := run(r.pipeline(command, r.name)); err != nil {
			return err
		}
	}
	return nil
}

// admitToView waits until the status names the view that blocks a new type. Then it lets the sink
// act as its owner.
func (r *lifeRun) admitToView(c *lifeCase) error {
	a := r.targets[c.kind].analyst.(sqlAnalyst)
	// A membership in the reader's role would also reach the other scenarios' views.
	defer execute(r.t, a.admin.db, fmt.Sprintf("GRANT SELECT ON %s TO %s; ALTER VIEW %[1]s_view OWNER TO %[2]s;"+
		"GRANT SELECT ON %[1]s_view TO %[3]s", c.table(), a.team, a.reader.user))
	var problems []api.PipelineProblem
	for end := time.Now().Add(*waitLimit / 4); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		problems = r.currentStatus().Problems
		for _, p := range problems {
			if text := p.Message + p.Fix; strings.Contains(text, c.table()+"_view") && strings.Contains(text, "GRANT ") {
				return nil
			}
		}
	}
	return fmt.Errorf("no problem of the status names the view and a fix: %+v", problems)
}

func (r *lifeRun) currentStatus() *api.PipelineStatus {
	status, err := api.NewClient(r.REST).PipelineStatus(r.t.Context(), r.name)
	if err != nil {
		return &api.PipelineStatus{Problems: []api.PipelineProblem{{Message: err.Error()}}}
	}
	checkWording(r.t, status)
	return status
}
