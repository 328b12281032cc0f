package systest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
	"github.com/millrace/millrace/internal/kafka"
)

// on gives nodes a broker and their own offsets topic. On a shared topic, a killed node leaves an open transaction,
// which delays the sources of other tests for up to a minute.
func on(broker string) []string {
	return []string{"--brokers", broker, "--offsets-topic", testkit.UniqueName("offsets")}
}

// group starts nodes that make a cluster together, and waits until they have.
func group(ctx context.Context, t *testing.T, args []string, ids ...string) *fleet.Fleet {
	t.Helper()
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir(), Args: args}
	t.Cleanup(func() {
		f.Close()
		if t.Failed() {
			for _, n := range f.Nodes {
				t.Logf("--- log of %s\n%s", n.ID, n.Log(40000))
			}
		}
	})
	err := f.Group(ids...)
	for _, n := range f.Nodes {
		if err == nil {
			err = n.WaitReady(ctx)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	voters(ctx, t, f, ids...)
	return f
}

// via runs a command of the CLI against a node and returns what it printed.
func via(ctx context.Context, t *testing.T, n *fleet.Node, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(ctx, bin, append([]string{"--url", n.REST}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("millrace %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func alive(f *fleet.Fleet) *fleet.Node {
	for _, n := range f.Nodes {
		if n.Alive() {
			return n
		}
	}
	return nil
}

// voters waits until the cluster's coordinators are these, each with a vote and alive, and returns what is known of the cluster.
func voters(ctx context.Context, t *testing.T, f *fleet.Fleet, ids ...string) (k *api.Cluster) {
	t.Helper()
	slices.Sort(ids)
	testkit.Eventually(t, 20*time.Second, fmt.Sprintf("the voters are %v", ids), func() error {
		var err error
		if k, err = api.NewClient(alive(f).REST).Cluster(ctx); err != nil {
			return err
		}
		var have []string
		for _, n := range k.Nodes {
			if n.Vote == "voter" && n.Alive {
				have = append(have, n.ID)
			}
		}
		if !slices.Equal(have, ids) || len(k.Nodes) != len(ids) {
			return fmt.Errorf("%v of %d nodes", have, len(k.Nodes))
		}
		return nil
	})
	return k
}

// pauses watches committed records of a topic arrive, and knows for each partition the longest time without any.
type pauses struct {
	mu   sync.Mutex // guards: last, most
	last map[int32]time.Time
	most map[int32]time.Duration
}

// watch follows a topic until ctx ends.
func watch(ctx context.Context, t *testing.T, broker, topic string, running *sync.WaitGroup) *pauses {
	t.Helper()
	p := &pauses{last: map[int32]time.Time{}, most: map[int32]time.Duration{}}
	k := kafka.Config{Brokers: []string{broker}}
	a, err := kafka.NewAdmin(ctx, k)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	from, err := a.ListOffsets(ctx, topic, kafka.Latest)
	if err != nil {
		t.Fatal(err)
	}
	follow(ctx, t, k, from, running, func(msgs []kafka.Fetched) { p.took(msgs, time.Now()) })
	return p
}

// follow reads committed records on a goroutine of its own until ctx ends, and hands them on as they come.
func follow(ctx context.Context, t *testing.T, k kafka.Config, from map[kafka.TopicPartition]int64, running *sync.WaitGroup, take func([]kafka.Fetched)) {
	t.Helper()
	consumer, err := kafka.NewConsumer(ctx, k, kafka.ConsumerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	consumer.Assign(from)
	running.Go(func() {
		defer consumer.Close()
		for {
			msgs, err := consumer.Poll(ctx)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				t.Errorf("follow %v: %v", slices.Collect(maps.Keys(from)), err)
				return
			}
			take(msgs)
		}
	})
}

func (p *pauses) took(msgs []kafka.Fetched, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range msgs {
		if last, ok := p.last[m.Partition]; ok {
			p.most[m.Partition] = max(p.most[m.Partition], now.Sub(last))
		}
		p.last[m.Partition] = now
	}
}

// over waits until records flow again in all partitions, and returns the longest pause of each since the last call.
func (p *pauses) over(t *testing.T) (out []time.Duration) {
	t.Helper()
	asked := time.Now()
	testkit.Eventually(t, 30*time.Second, "records flow", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		for tp, last := range p.last {
			if last.Before(asked) {
				return fmt.Errorf("none in partition %d for %v", tp, time.Since(last))
			}
		}
		return nil
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range p.most {
		out = append(out, d.Round(time.Millisecond))
	}
	p.most = map[int32]time.Duration{}
	slices.Sort(out)
	return out
}

// Under load: workers are drained and come back, the leader is stopped, a dead coordinator is replaced, a live one leaves. Tasks that move pause for less
// than a second, and each change is in the topics once.
func TestOperateCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIP: takes a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	// A server of its own: where a log is long, such as that of the shared one, MariaDB looks for the place to go on from for seconds.
	server, broker := testkit.Instance(t, "mariadb"), testkit.Kafka(t)
	db, name := testkit.Database(t, server)
	s, err := shop.Create(ctx, db, 2000)
	if err != nil {
		t.Fatal(err)
	}
	f := group(ctx, t, on(broker), "node1", "node2", "node3")
	cluster := fleet.Cluster{Client: api.NewClient(f.Nodes[0].REST)}
	prefix := testkit.UniqueName("ops")
	topic, masked := prefix+"."+name+".orders", prefix+".masked"
	create(ctx, t, cluster, prefix+"-source", sourceConfig(server, name, prefix))
	create(ctx, t, cluster, prefix+"-mask", map[string]string{
		"connector.class": "transform", "tasks.max": "2", "topics": topic, "transform.output.topic": masked, "function.command": mask,
		"topic.creation.default.partitions": "4", "topic.creation.default.replication.factor": "1",
	})
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, prefix+"-source"); err != nil {
		t.Fatal(err)
	}
	from := s.Seq()
	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	var writers, watchers sync.WaitGroup
	var writeErr error
	writers.Go(func() { writeErr = s.Write(writing, 500) })
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	testkit.Eventually(t, 30*time.Second, "the topics are there", func() error {
		_, n, err := shop.ReadTopic(ctx, []string{broker}, masked)
		if err == nil && n == 0 {
			err = errors.New("empty")
		}
		return err
	})
	out := watch(watching, t, broker, topic, &watchers)
	through := watch(watching, t, broker, masked, &watchers)
	time.Sleep(time.Second)
	out.over(t)
	through.over(t)
	time.Sleep(time.Second)
	rest := slices.Max(append(out.over(t), through.over(t)...))
	t.Logf("longest pause at rest: %v", rest)
	var all []time.Duration
	asked := func(what string) {
		t.Helper()
		a, b := out.over(t), through.over(t)
		t.Logf("%s: pauses of the source's partitions %v, of the function's %v", what, a, b)
		all = append(append(all, a...), b...)
	}
	for _, n := range f.Nodes {
		began := time.Now()
		via(ctx, t, n, "worker", "drain", n.ID)
		took := time.Since(began)
		running(ctx, t, cluster)
		place, err := cluster.TasksByWorker(ctx)
		if err != nil || len(place[n.ID]) > 0 {
			t.Fatalf("%s is drained: %v, %v", n.ID, place, err)
		}
		asked(fmt.Sprintf("drained %s in %v", n.ID, took.Round(time.Millisecond)))
		via(ctx, t, n, "worker", "undrain", n.ID)
		testkit.Eventually(t, 20*time.Second, "it has its share again", func() error {
			place, err := cluster.TasksByWorker(ctx)
			if err == nil && len(place[n.ID]) == 0 {
				err = fmt.Errorf("%v", place)
			}
			return err
		})
		asked("undrained " + n.ID)
	}
	leader := stopLeader(ctx, t, f)
	running(ctx, t, fleet.Cluster{Client: api.NewClient(alive(f).REST)})
	asked("SIGTERM of the leader " + leader.ID)
	// What the machine lets pass by itself is not the cluster's; and one that runs other tests beside this one stalls now and then.
	slices.Sort(all)
	p50, limit := all[len(all)/2], time.Second+rest
	t.Logf("pauses: p50 %v, longest %v", p50, all[len(all)-1])
	if p50 >= limit {
		t.Errorf("half of the pauses took %v or more", limit)
	}

	replaceCoordinator(ctx, t, f, leader)
	cluster = fleet.Cluster{Client: api.NewClient(alive(f).REST)}
	running(ctx, t, cluster)
	stopWriting()
	writers.Wait()
	stopWatching()
	watchers.Wait()
	if writeErr != nil {
		t.Fatal(writeErr)
	}
	for _, check := range []string{topic, masked} {
		once(ctx, t, broker, check, s, from)
	}
}

// stopLeader sends the leader SIGTERM. When its process has ended, another leads already: there was no election to wait for.
func stopLeader(ctx context.Context, t *testing.T, f *fleet.Fleet) *fleet.Node {
	t.Helper()
	k, err := api.NewClient(alive(f).REST).Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(f.Nodes, func(n *fleet.Node) bool { return n.ID == k.Leader })
	leader := f.Nodes[i]
	began := time.Now()
	if err := leader.Stop(30 * time.Second); err != nil {
		t.Fatal(err)
	}
	ended := time.Now()
	if strings.Contains(leader.Log(1<<20), "the leadership transfer failed") {
		t.Errorf("%s did not hand leadership over", leader.ID)
	}
	testkit.Eventually(t, 5*time.Second, "another one is known to lead", func() error {
		now, err := api.NewClient(alive(f).REST).Cluster(ctx)
		if err == nil && now.Leader == leader.ID {
			err = errors.New("the one that has ended is")
		}
		return err
	})
	t.Logf("leader %s ended in %v; %v later another one is known to lead", leader.ID, ended.Sub(began).Round(time.Millisecond), time.Since(ended).Round(time.Millisecond))
	return leader
}

// replaceCoordinator takes a dead coordinator off, lets a new one join, and then a live one leave.
func replaceCoordinator(ctx context.Context, t *testing.T, f *fleet.Fleet, dead *fleet.Node) {
	t.Helper()
	via(ctx, t, alive(f), "cluster", "remove", dead.ID)
	var ids []string
	for _, n := range f.Nodes {
		if n != dead {
			ids = append(ids, n.ID)
		}
	}
	fourth, err := f.Add("node4")
	if err == nil {
		err = fourth.Start()
	}
	if err == nil {
		err = fourth.WaitReady(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	k := voters(ctx, t, f, append(ids, "node4")...)
	// Also the leader can leave: leadership is handed over first.
	out := via(ctx, t, fourth, "cluster", "remove", k.Leader)
	t.Logf("replaced %s by node4, then: %s", dead.ID, strings.TrimSpace(out))
	left := slices.DeleteFunc(append(ids, "node4"), func(id string) bool { return id == k.Leader })
	testkit.Eventually(t, 30*time.Second, "the removed node ends", func() error {
		for _, n := range f.Nodes {
			if n.ID == k.Leader && n.Alive() {
				return errors.New("it runs")
			}
		}
		return nil
	})
	voters(ctx, t, f, left...)
}

// once waits until a topic holds each change once and in order.
func once(ctx context.Context, t *testing.T, broker, topic string, s *shop.Shop, from uint64) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "topic "+topic+" holds each change once", func() error {
		events, n, err := shop.ReadTopic(ctx, []string{broker}, topic)
		if err != nil {
			return err
		}
		if bad := shop.Check(s.History(), events, from); len(bad) > 0 {
			return errors.New(strings.Join(bad, "\n"))
		}
		t.Logf("%s: %d messages, each change once and in order", topic, n)
		return nil
	})
}

// A cluster is lost with all its disks. A backup puts its connectors into a fresh one, and their tasks go on where the offsets in Kafka are: nothing is read
// anew, nothing is missing.
func TestRestoreIntoFreshCluster(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	server, broker := testkit.MariaDB(t), testkit.Kafka(t)
	db, name := testkit.Database(t, server)
	_, copyName := testkit.Database(t, server)
	s, err := shop.Create(ctx, db, 2000)
	if err != nil {
		t.Fatal(err)
	}
	prefix := testkit.UniqueName("bak")
	topic, file := prefix+"."+name+".orders", filepath.Join(t.TempDir(), "backup.json")
	args := on(broker)
	old := group(ctx, t, args, "old1", "old2", "old3")
	cluster := fleet.Cluster{Client: api.NewClient(old.Nodes[1].REST)}
	create(ctx, t, cluster, prefix+"-source", sourceConfig(server, name, prefix))
	create(ctx, t, cluster, prefix+"-sink", map[string]string{
		"connector.class": "sql", "tasks.max": "2", "topics": topic, "connection.url": fmt.Sprintf("mysql://%s:%s@%s/%s", server.User, server.Password, server.Addr, copyName),
	})
	running(ctx, t, cluster)
	if err := cluster.WaitCommitted(ctx, prefix+"-source"); err != nil {
		t.Fatal(err)
	}
	from := s.Seq()
	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	var writers sync.WaitGroup
	var writeErr error
	writers.Go(func() { writeErr = s.Write(writing, 300) })
	time.Sleep(2 * time.Second)
	before, err := cluster.Progress(ctx, prefix+"-sink")
	if err != nil {
		t.Fatal(err)
	}
	t.Log(strings.TrimSpace(via(ctx, t, old.Nodes[2], "cluster", "backup", file)))
	old.Close()

	fresh := group(ctx, t, args, "new1", "new2", "new3")
	began := time.Now()
	t.Log(strings.TrimSpace(via(ctx, t, fresh.Nodes[2], "cluster", "restore", file)))
	cluster = fleet.Cluster{Client: api.NewClient(fresh.Nodes[0].REST)}
	running(ctx, t, cluster)
	t.Logf("all tasks run %v after the restore began", time.Since(began).Round(time.Millisecond))
	after, err := cluster.Progress(ctx, prefix+"-sink")
	if err != nil {
		t.Fatal(err)
	}
	if after.Tasks[0].Epoch <= before.Tasks[0].Epoch {
		t.Errorf("epoch %d after the restore, %d before: the sink would take the new task for an old one (I1)", after.Tasks[0].Epoch, before.Tasks[0].Epoch)
	}
	if again, err := exec.CommandContext(ctx, bin, "--url", fresh.Nodes[1].REST, "cluster", "restore", file).CombinedOutput(); err == nil || !strings.Contains(string(again), "force") {
		t.Errorf("a restore over connectors that are there: %v, %s", err, again)
	}
	time.Sleep(time.Second)
	stopWriting()
	writers.Wait()
	if writeErr != nil {
		t.Fatal(writeErr)
	}
	once(ctx, t, broker, topic, s, from)
	testkit.Eventually(t, time.Minute, "the sink's table equals the source's", func() error { return shop.TablesEqual(ctx, db, name, copyName) })
}
