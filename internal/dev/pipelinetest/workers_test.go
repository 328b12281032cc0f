package pipelinetest

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// splitCluster is a coordinator without a worker, and separate workers. They use TLS.
type splitCluster struct {
	tableRun
	workers map[string]*fleet.Node
	fleet   *fleet.Fleet
}

func startSplitCluster(t *testing.T, rows int, workers ...string) splitCluster {
	testkit.Integration(t, "PostgreSQL")
	f := &fleet.Fleet{
		Bin: bin, Dir: t.TempDir(), Args: []string{"--lease-ms", "5000", "--roles", "coordinator"},
		Env: []string{"MILLRACE_CLUSTER_SECRET=the-secret-of-this-test-cluster"},
	}
	source, tg := postgresDatabase(t, "REPLICATION"), newTarget(t, "postgres", nil)
	f.Env = append(f.Env, "TARGET_PORT="+tg.sql.port)
	c := splitCluster{tableRun{startNodeOf(t, f), source, tg}, map[string]*fleet.Node{}, f}
	f.Args = []string{"--roles", "worker"}
	for _, id := range workers {
		worker, err := f.Add(id, "--labels", "name="+id)
		check(t, err)
		c.workers[id] = worker
		node{worker, t}.start()
	}
	c.write("CREATE TABLE t (id int PRIMARY KEY, v int)",
		fmt.Sprintf("INSERT INTO t SELECT n, n FROM generate_series(1, %d) n", rows))
	return c
}

func (c splitCluster) startCopy(targetKeys, verify string) {
	c.apply(fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], targets: [{url: %q, %s}], verify: {%s}}",
		c.source.url(), c.tg.url, targetKeys, verify))
	c.wait("copy")
}

// awaitComparer returns the worker that has compared some rows, unless it is among the former ones.
func (c splitCluster) awaitComparer(rowsMin int, former ...*fleet.Node) (worker *fleet.Node) {
	c.t.Helper()
	testkit.Eventually(c.t, 2*time.Minute, "a comparison on a worker", func() error {
		status, err := api.NewClient(c.REST).PipelineStatus(c.t.Context(), "copy")
		if err != nil {
			return err
		}
		for _, running := range status.Comparisons {
			if worker = c.workers[running.Node]; worker == nil {
				c.t.Fatalf("the leader compares: %+v", running)
			}
			var rows int
			_, _ = fmt.Sscanf(running.Step, "comparing public.t: %d rows", &rows) // other steps have none
			if rows >= rowsMin && !slices.Contains(former, worker) {
				return nil
			}
		}
		return fmt.Errorf("the status has %+v", status.Comparisons)
	})
	return worker
}

func TestWorkerWithLabelsCompares(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	c := startSplitCluster(t, 100, "a", "b")
	c.startCopy("config: {placement.labels: name=b}", `every: "off", repair: false`)
	execute(t, c.tg.sql.db, "UPDATE t SET v = 0 WHERE id = 1; DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (0, 0)")
	repair, err := parseJSON[api.Check](output(t, c.pipeline("verify", "copy", "--repair", "--json")))
	check(t, err)
	c.requireEqual("copy", c.source, c.tg)
	for _, result := range []api.Check{repair, c.cutOver("copy", "--accept", "*")} {
		if result.Error != "" || len(result.Tables) != 1 || result.Tables[0].Node != "b" {
			t.Errorf("the result is %+v", result)
		}
	}
	output(t, c.pipeline("delete", "copy", "--clean"))
}

func TestWorkerProbesWithoutTheLeadersAccess(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	c := startSplitCluster(t, 100, "a")
	c.tg.url = strings.Replace(c.tg.url, ":"+c.tg.sql.port+"/", ":${env:TARGET_PORT}/", 1)
	c.startCopy("", "")
	c.Kill()
	c.fleet.Env = slices.DeleteFunc(c.fleet.Env, func(v string) bool { return strings.HasPrefix(v, "TARGET_PORT=") })
	c.start()
	c.wait("copy")
	c.awaitStatus("copy", "equal as of")
	execute(t, c.tg.sql.db, "TRUNCATE t")
	awaitRows(t, c.tg.sql, "SELECT count(*) FROM t", "100")

	c.workers["a"].Kill()
	if out, _ := c.pipeline("verify", "copy").CombinedOutput(); !strings.Contains(string(out), "no worker can read") {
		t.Errorf("verify without a worker:\n%s", out)
	}
}

// The test damages the first and the last row. A sweep that began again would find both at once.
func TestSweepMovesBetweenWorkers(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	c := startSplitCluster(t, 80000, "a", "b", "c")
	c.startCopy("", "repair: false, rows_per_second: 2000")
	frozen := c.awaitComparer(40000) // a checkpoint is due every 15 seconds
	check(t, frozen.Signal(syscall.SIGSTOP))
	execute(t, c.tg.sql.db, "UPDATE t SET v = 0 WHERE id IN (1, 80000)")
	drained := c.awaitComparer(1, frozen)
	check(t, frozen.Signal(syscall.SIGCONT))
	output(t, c.node.command("worker", "drain", drained.ID))
	killed := c.awaitComparer(1, drained)
	killed.Kill()
	c.awaitComparer(1, drained, killed)
	c.awaitStatus("copy", "1 changed", "id=80000")
	output(t, c.pipeline("delete", "copy", "--clean"))
}

func TestUsersRepairOutlivesItsWorker(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	c := startSplitCluster(t, 5000, "a", "b")
	c.startCopy("", `every: "off", repair: false`)
	execute(t, c.tg.sql.db, "UPDATE t SET v = 0 WHERE id = 5000")
	var out strings.Builder
	client := c.pipeline("verify", "copy", "--repair", "--rows-per-second", "500")
	client.Stdout, client.Stderr = &out, &out
	check(t, client.Start())
	c.awaitComparer(1).Kill()
	if err := client.Wait(); err != nil {
		t.Fatalf("verify: %v\n%s", err, &out)
	}
	c.requireEqual("copy", c.source, c.tg)
	output(t, c.pipeline("delete", "copy", "--clean"))
}
