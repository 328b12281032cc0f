package systest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// releases are the commits that upgrades begin at.
var releases = []string{"304200e", "1ca0c546", "bbe71f0f", "bac1e0d2", "c68b41e1"}

// TestRollingUpgrade fills a cluster of each release and upgrades it in the order of the Helm chart: the last
// coordinator and the last worker at the same time, then those before them. Meanwhile a source, a function and a sink
// work under load. No change is lost or doubled.
func TestRollingUpgrade(t *testing.T) {
	for _, release := range releases {
		t.Run(release, func(t *testing.T) { rollingUpgrade(t, release) })
	}
}

func rollingUpgrade(t *testing.T, release string) {
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	server, broker := testkit.MySQL(t), testkit.Kafka(t)
	db, name := testkit.Database(t, server)
	_, copyName := testkit.Database(t, server)
	s, err := shop.Create(ctx, db, 20_000)
	if err != nil {
		t.Fatal(err)
	}
	args := on(broker)
	f := &fleet.Fleet{
		Bin: buildRelease(ctx, t, release), Dir: t.TempDir(),
		Args: append(args, "--roles", "coordinator"),
	}
	t.Cleanup(func() {
		f.Close()
		if t.Failed() {
			for _, n := range f.Nodes {
				t.Logf("--- log of %s\n%s", n.ID, n.Log(20000))
			}
		}
	})
	if err := f.Group("coordinator-0", "coordinator-1", "coordinator-2"); err != nil {
		t.Fatal(err)
	}
	f.Args = append(slices.Clip(args), "--roles", "worker")
	for _, id := range []string{"worker-0", "worker-1", "worker-2"} {
		n, err := f.Add(id)
		if err == nil {
			err = n.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range f.Nodes {
		ready(ctx, t, n)
	}

	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	var writers sync.WaitGroup
	var writeErr error
	writers.Go(func() { writeErr = s.Write(writing, 300) })
	defer writers.Wait()
	defer stopWriting()
	cluster := fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}
	prefix := testkit.UniqueName("up")
	topic, masked := prefix+"."+name+".orders", prefix+".masked"
	source := sourceConfig(server, name, prefix)
	source["tasks.max"] = "3" // the first two releases ignore it, and their workers must not run helpers
	create(ctx, t, cluster, prefix+"-source", source)
	create(ctx, t, cluster, prefix+"-mask", map[string]string{
		"connector.class": "transform", "tasks.max": "2", "topics": topic, "transform.output.topic": masked,
		"function.command":                  mask,
		"topic.creation.default.partitions": "4", "topic.creation.default.replication.factor": "1",
	})
	create(ctx, t, cluster, prefix+"-sink", map[string]string{
		"connector.class": "sql", "tasks.max": "2", "topics": topic,
		"connection.url": fmt.Sprintf("mysql://%s:%s@%s/%s", server.User, server.Password, server.Addr, copyName),
	})
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, prefix+"-source"); err != nil {
		t.Fatal(err)
	}
	from := s.Seq()

	f.Bin = bin
	for i := 2; i >= 0; i-- {
		upgradeTogether(ctx, t, f.Nodes[i], f.Nodes[i+3])
		t.Logf("coordinator-%d and worker-%d run the new version", i, i)
	}

	stopWriting()
	writers.Wait()
	if writeErr != nil {
		t.Fatal(writeErr)
	}
	running(ctx, t, cluster)
	k, err := cluster.Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range k.Nodes {
		if !n.Alive || n.Version != k.Version {
			t.Errorf("%s: alive %t, version %s instead of %s", n.ID, n.Alive, n.Version, k.Version)
		}
	}
	t.Logf("%d changes were made", s.Changes())
	testkit.Eventually(t, 2*time.Minute, "the sink's table equals the source's", func() error {
		return shop.TablesEqual(ctx, db, name, copyName)
	})
	once(ctx, t, broker, topic, s, from)
	once(ctx, t, broker, masked, s, from)
}

// upgradeTogether does what Kubernetes does with one pod of each StatefulSet: SIGTERM, the new version, and the
// readiness probe.
func upgradeTogether(ctx context.Context, t *testing.T, nodes ...*fleet.Node) {
	t.Helper()
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() {
			if err := n.Stop(40 * time.Second); err != nil {
				t.Errorf("%s: %v", n.ID, err)
			}
		})
	}
	stopping.Wait()
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		ready(ctx, t, n)
	}
}

// ready waits for the answer that the chart's readiness probe wants.
func ready(ctx context.Context, t *testing.T, n *fleet.Node) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, n.ID+" is ready", func() error { return api.NewClient(n.REST).Ready(ctx) })
}

// buildRelease builds the program of a commit, once for all runs.
func buildRelease(ctx context.Context, t *testing.T, commit string) string {
	t.Helper()
	cache := os.Getenv("MILLRACE_CACHE")
	if cache == "" {
		cache = t.TempDir()
	}
	out := filepath.Join(cache, "millrace-"+commit)
	if _, err := os.Stat(out); err == nil {
		return out
	}
	src := t.TempDir()
	script := `set -eo pipefail
git -C ../../.. archive "$1" | tar -xC "$2"
cd "$2"
[ ! -d millrace/cmd/millrace ] || cd millrace/cmd/millrace
go build -o "$3.part" . && mv "$3.part" "$3"`
	cmd := exec.CommandContext(ctx, "bash", "-c", script, "build", commit, src, out)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if b, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", commit, err, b)
	}
	return out
}
