package systest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// With default settings, three workers read, mask and write a large load while rows change. The worker
// of a helper is killed. Afterwards each connector has one task again.
func TestWorkersShareTheSink(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"postgres", "mariadb", "clickhouse"} {
		t.Run(kind, func(t *testing.T) { workersShareTheSink(t, kind) })
	}
}

const sharedDigest = "SELECT CONCAT(COUNT(*), ' ', SUM(version * (id % 1000))) FROM t"

func sharedDigestOf(t *testing.T, s side) (digest string) {
	t.Helper()
	noError(t, s.db.QueryRowContext(t.Context(), sharedDigest).Scan(&digest))
	return digest
}

func sharedTarget(t *testing.T, kind string) (url string, digest func() string) {
	t.Helper()
	if kind != "clickhouse" {
		s := sideOf(t, kind, "")
		return s.url, func() string { return sharedDigestOf(t, s) }
	}
	house := testkit.ClickHouseCurrent(t).Database(t).Loader()
	return fmt.Sprintf("clickhouse://%s:%s@%s/%s", house.User, house.Password, house.Addr, house.Name), func() string {
		if left := house.Query(t, "SHOW TABLES LIKE 'millrace_load%'"); len(left) > 0 {
			t.Errorf("the load has left the tables %q", left)
		}
		return house.Query(t, sharedDigest+" FINAL")[0]
	}
}

func workersShareTheSink(t *testing.T, kind string) {
	const rows = 300_000
	ctx, src := t.Context(), sideOf(t, "postgres", "")
	url, digestOfCopy := sharedTarget(t, kind)
	src.exec(ctx, t, "CREATE TABLE t (id int PRIMARY KEY, version int, phone text)",
		fmt.Sprintf("INSERT INTO t SELECT n, 1, md5(n::text) FROM generate_series(0, %d) n", rows-1), "ANALYZE t")
	f := group(ctx, t, on(testkit.Kafka(t)), "a", "b", "c")
	p := provenPipeline{t, clusterOf(f), strings.ToLower(testkit.UniqueName("p"))}
	created, err := p.c.CreatePipeline(ctx, api.PipelineSpec{
		Name: p.name, Sources: []api.PipelineSource{{URL: src.url}},
		Targets: []api.PipelineTarget{{URL: url, Steps: []api.PipelineStep{{Mapping: "row.without('phone')"}}}},
	})
	noError(t, err)
	stop := src.keepWriting(t, 25*time.Millisecond, func(n int) []string {
		id := rand.N(rows - 20)
		return []string{
			fmt.Sprintf("UPDATE t SET version=version+1 WHERE id BETWEEN %d AND %d", id, id+20),
			fmt.Sprintf("DELETE FROM t WHERE id=%d", rand.N(rows)),
			fmt.Sprintf("INSERT INTO t VALUES (%d,1,'')", rows+n),
		}
	})
	var worker string
	testkit.Eventually(t, 5*time.Minute, "a helper of the sink writes rows", func() error {
		progress, err := p.c.Progress(ctx, created.Connectors[len(created.Connectors)-1].Name)
		if err != nil {
			return err
		}
		for _, task := range progress.Tasks {
			if task.Detail["helper_rows"] != "" {
				worker = task.Worker
				return nil
			}
		}
		return fmt.Errorf("tasks: %+v", progress.Tasks)
	})
	crashAndStart(ctx, t, f.Nodes[slices.IndexFunc(f.Nodes, func(n *fleet.Node) bool { return n.ID == worker })])
	p.expect(0, "wait --timeout 10m")
	stop()
	p.expect(0, "wait --timeout 5m")
	if got, want := digestOfCopy(), sharedDigestOf(t, src); got != want {
		t.Errorf("the copy has %s, and the source %s", got, want)
	}
	for _, c := range created.Connectors {
		if progress, err := p.c.Progress(ctx, c.Name); err != nil || len(progress.Tasks) != 1 {
			t.Errorf("connector %s after the load: %+v, %v", c.Name, progress, err)
		}
	}
}
