package systest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/releases"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// TestRollingUpgrade upgrades a cluster of the previous release in the order of the Helm chart: the last
// coordinator and the last worker at the same time, then those before them.
func TestRollingUpgrade(t *testing.T) {
	upgradeUnderLoad(t, releases.Previous, func(ctx context.Context, nodes []*fleet.Node) {
		for i := 2; i >= 0; i-- {
			upgradeTogether(ctx, t, nodes[i], nodes[i+3])
			t.Logf("coordinator-%d and worker-%d run the new version", i, i)
		}
	})
}

// TestUpgradeWithStop stops a cluster of each older release, and starts all its nodes with this version.
func TestUpgradeWithStop(t *testing.T) {
	for _, release := range releases.All[:len(releases.All)-1] {
		t.Run(release, func(t *testing.T) {
			upgradeUnderLoad(t, release, func(ctx context.Context, nodes []*fleet.Node) {
				upgradeTogether(ctx, t, nodes...)
			})
		})
	}
}

// upgradeUnderLoad fills a cluster of a release, and lets upgrade replace its three coordinators and three
// workers. Meanwhile a source, a function and a sink work under load. No change is lost or doubled.
func upgradeUnderLoad(t *testing.T, release string, upgrade func(context.Context, []*fleet.Node)) {
	program := releases.Program(t, release)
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
		Bin: program, Dir: t.TempDir(),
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
	source["tasks.max"] = "3" // the first two releases ignore it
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
	upgrade(ctx, f.Nodes)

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

// upgradeTogether does to some nodes what Kubernetes does to a pod: SIGTERM, the new version, and the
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
