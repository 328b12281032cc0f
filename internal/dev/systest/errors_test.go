package systest

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// One node with no flag but its addresses: REST answers within 300 ms, a task runs within 1 s of its creation, and it
// stays under 80 MB. The time in which the node could work, but others had the processor, does not count.
func TestSingleNode(t *testing.T) {
	f := &fleet.Fleet{Bin: bin, Dir: dirInMemory(t)}
	t.Cleanup(f.Close)
	n, err := f.Add("solo", "--embedded-kafka", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.WaitREST(t.Context()); err != nil {
		t.Fatal(err)
	}
	if d := time.Since(began) - queued(t, n); d > 300*time.Millisecond {
		t.Errorf("REST answered after %v, want 300 ms", d)
	} else {
		t.Logf("REST answers after %v", d)
	}
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := fleet.Cluster{Client: api.NewClient(n.REST)}
	began = time.Now().Add(-queued(t, n))
	create(t.Context(), t, c, "archive", map[string]string{"connector.class": "file", "topics": "orders", "file.path": t.TempDir()})
	if _, err := c.WaitRunning(t.Context(), 10*time.Second); err != nil {
		t.Fatal(err)
	}
	if d := time.Since(began) - queued(t, n); d > time.Second {
		t.Errorf("the task ran after %v, want 1 s", d)
	} else {
		t.Logf("task runs after %v", d)
	}
	time.Sleep(3 * time.Second)
	rss, err := n.RSS()
	if err != nil {
		t.Fatal(err)
	}
	if t.Logf("resident after 3 s idle: %d MB", rss>>20); rss > 80<<20 {
		t.Errorf("resident memory %d MB, want under 80", rss>>20)
	}
	if err := n.Stop(10 * time.Second); err != nil {
		t.Errorf("stop: %v", err)
	}
}

// dirInMemory returns a temporary directory in memory, if the system has one. On a disk, each sync also waits for
// what other tests have written.
func dirInMemory(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "millrace-test-") //nolint:usetesting // t.TempDir is on the disk
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// queued is how long the threads of a node have waited for a processor since it started, all together.
func queued(t *testing.T, n *fleet.Node) (sum time.Duration) {
	t.Helper()
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", n.PID()))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range threads {
		var ran, waited time.Duration
		if b, err := os.ReadFile(path); err == nil { // threads come and go
			_, _ = fmt.Sscan(string(b), &ran, &waited)
		}
		sum += waited
	}
	return sum
}

// The linker leaves out exported methods that nothing calls, a fifth of the program, unless something in it may look methods up by any name, as text/template and html/template do.
func TestUnusedMethodsAreLeftOut(t *testing.T) {
	program, err := os.ReadFile(bin)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(program, []byte("os.(*File).Close")) {
		t.Fatal("the program does not name its methods")
	}
	if bytes.Contains(program, []byte("os.(*File).Chdir")) { // nothing here calls it
		t.Error("the program has methods that nothing calls; what keeps them is said by: CGO_ENABLED=0 go build -tags grpcnotrace -ldflags=-dumpdep -o /dev/null ./millrace/cmd/millrace 2>&1 | go run github.com/aarzilli/whydeadcode@latest")
	}
}

// What is wrong with a config is said when it is created, all of it, each by its key; and nothing is created.
func TestRefusedConfigs(t *testing.T) {
	t.Parallel()
	_, c := nodes(t, 1, "--brokers", embeddedBroker(t))
	maria := testkit.MariaDB(t)
	_, name := testkit.Database(t, maria)
	statement := testkit.Instance(t, "mariadb", "binlog_format=STATEMENT")
	poor := user(t, maria)
	good := sourceConfig(maria, name, "p")
	with := func(changes map[string]string) map[string]string {
		out := maps.Clone(good)
		maps.Copy(out, changes)
		return out
	}
	for _, x := range []struct {
		name   string
		config map[string]string
		want   []string
	}{
		{"wrong password", with(map[string]string{"database.password": "wrong"}), []string{"database.password", `user "cdc"`}},
		{"unreachable host", with(map[string]string{"database.port": "1"}), []string{"database.hostname", "127.0.0.1"}},
		{"statement format", with(map[string]string{"database.port": statement.Port()}), []string{"binlog_format", "ROW"}},
		{"missing privilege", with(map[string]string{"database.user": poor, "database.password": "poor"}), []string{"GRANT", "REPLICATION"}},
		{"unknown key", with(map[string]string{"table.inclde.list": "x"}), []string{`"table.inclde.list"`, `Did you mean "table.include.list"?`}},
		{"bad values", with(map[string]string{"tasks.max": "0", "snapshot.mode": "sometimes"}), []string{"tasks.max", "at least 1", "snapshot.mode"}},
		{"secret that is not there", with(map[string]string{"database.password": "${env:NO_SUCH_SECRET}"}), []string{"database.password", "NO_SUCH_SECRET"}},
		{"unknown class", map[string]string{"connector.class": "mysqll"}, []string{"mysqll", "mysql"}},
		{"no class", map[string]string{}, []string{"connector.class"}},
		{"transforms", with(map[string]string{"transforms": "a", "transforms.a.type": "x"}), []string{"transforms.a.type", "RegexRouter"}},
		{"sink without topics", map[string]string{"connector.class": "file", "file.path": "/tmp"}, []string{"topics", "topics.regex"}},
		{
			"transform of its own output",
			map[string]string{
				"connector.class": "transform", "transform.mapping": "keep", "topics": "a, b", "transform.output.topic": "b",
			},
			[]string{"transform.output.topic", "without end"},
		},
		{"transform of its own output, by a pattern", map[string]string{"connector.class": "transform", "transform.mapping": "keep", "topics.regex": `shop\..*`, "transform.output.topic": "shop.clean"}, []string{"topics.regex", "without end"}},
		{"sql, wrong password", map[string]string{"connector.class": "sql", "topics": "t", "connection.url": "mysql://cdc:wrong@" + maria.Addr + "/" + name}, []string{"connection.url", "refuses the login"}},
		{"sql, no such database", map[string]string{"connector.class": "sql", "topics": "t", "connection.url": "mysql://cdc:cdc@" + maria.Addr + "/nosuchdb"}, []string{"connection.url", "nosuchdb"}},
	} {
		t.Run(x.name, func(t *testing.T) {
			began := time.Now()
			_, err := c.Create(t.Context(), "x", x.config)
			if err == nil {
				t.Fatal("was created")
			}
			for _, w := range x.want {
				if !strings.Contains(err.Error(), w) {
					t.Errorf("the message does not say %q:\n%v", w, err)
				}
			}
			if strings.Contains(err.Error(), "goroutine ") {
				t.Errorf("a stack trace:\n%v", err)
			}
			if d := time.Since(began); d > 12*time.Second { // 4 on an idle machine
				t.Errorf("took %v", d)
			}
			if names, _ := c.Connectors(t.Context()); len(names) > 0 {
				t.Errorf("created all the same: %v", names)
			}
		})
	}
}

func user(t *testing.T, s testkit.Server) string {
	t.Helper()
	db, err := sql.Open("mysql", s.DSN)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	name := fmt.Sprintf("poor%d", time.Now().UnixNano()%1e9)
	if _, err := db.ExecContext(t.Context(), fmt.Sprintf("CREATE USER %s@'%%' IDENTIFIED BY 'poor'", name)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if db, err := sql.Open("mysql", s.DSN); err == nil {
			_, _ = db.Exec("DROP USER " + name)
			_ = db.Close()
		}
	})
	return name
}

// The broker goes away for a while: status says so, nothing is lost or doubled, and all heals by itself.
func TestBrokerAway(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	t.Parallel() // it waits more than it works
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	maria := testkit.MariaDB(t)
	db, name := testkit.Database(t, maria)
	_, copyName := testkit.Database(t, maria)
	s, err := shop.Create(ctx, db, 500)
	if err != nil {
		t.Fatal(err)
	}
	// The broker is a node of its own, so that it can go away and come back on its data. It is stopped, not killed: a kill in the middle of a
	// commit can tear the transaction there (docs/decisions/0003); a real Kafka does not.
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir()}
	t.Cleanup(f.Close)
	host, err := f.Add("broker", "--embedded-kafka", testkit.FreePort(t), "--roles", "coordinator")
	if err == nil {
		err = host.Start()
	}
	if err == nil {
		err = host.WaitReady(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	info, err := api.NewClient(host.REST).Cluster(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_, c := nodes(t, 1, "--brokers", info.Brokers[0])
	create(ctx, t, c, "source", sourceConfig(maria, name, "away"))
	create(ctx, t, c, "sink", map[string]string{
		"connector.class": "sql", "topics": "away." + name + ".orders", "connection.url": fmt.Sprintf("mysql://%s:%s@%s/%s", maria.User, maria.Password, maria.Addr, copyName),
	})
	running(ctx, t, c)
	writing, stop := context.WithCancel(ctx)
	written := make(chan error, 1)
	go func() { written <- s.Write(writing, 200) }()
	if err := c.WaitCommitted(ctx, "source"); err != nil {
		t.Fatal(err)
	}
	from := s.Seq()
	time.Sleep(time.Second)
	if err := host.Stop(10 * time.Second); err != nil {
		t.Fatal(err)
	}
	away := time.Now()
	testkit.Eventually(t, 25*time.Second, "status says that Kafka is away", func() error {
		st, err := c.Status(ctx, "source")
		if err != nil {
			return err
		}
		if len(st.Tasks) != 1 || st.Tasks[0].State != "FAILED" || !strings.Contains(st.Tasks[0].Trace, "kafka") && !strings.Contains(st.Tasks[0].Trace, "Kafka") {
			return fmt.Errorf("%+v", st.Tasks)
		}
		return nil
	})
	time.Sleep(time.Until(away.Add(30 * time.Second)))
	if err := host.Start(); err != nil {
		t.Fatal(err)
	}
	running(ctx, t, c)
	time.Sleep(2 * time.Second)
	stop()
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the sink's table equals the source's", func() error { return shop.TablesEqual(ctx, db, name, copyName) })
	events, n, err := shop.ReadTopic(ctx, info.Brokers, "away."+name+".orders")
	if err != nil {
		t.Fatal(err)
	}
	if bad := shop.Check(s.History(), events, from); len(bad) > 0 {
		t.Error(strings.Join(bad, "\n"))
	}
	t.Logf("%d messages, each change once and in order, though the broker was away for 30 s", n)
}

// A full disk under the file sink: the task says so and goes on when there is space; no record is lost or doubled.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("SKIP: needs root to mount a small file system")
	}
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("SKIP: can't mount a small file system here: %v %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() })
	broker := embeddedBroker(t)
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	maria := testkit.MariaDB(t)
	db, name := testkit.Database(t, maria)
	if _, err := shop.Create(ctx, db, 2000); err != nil {
		t.Fatal(err)
	}
	_, c := nodes(t, 1, "--brokers", broker)
	create(ctx, t, c, "source", sourceConfig(maria, name, "full"))
	create(ctx, t, c, "archive", map[string]string{"connector.class": "file", "topics": "full." + name + ".orders", "file.path": dir})
	testkit.Eventually(t, 30*time.Second, "status says that the disk is full", func() error {
		st, err := c.Status(ctx, "archive")
		if err != nil {
			return err
		}
		if len(st.Tasks) != 1 || st.Tasks[0].State != "FAILED" || !strings.Contains(st.Tasks[0].Trace, "no space left") || !strings.Contains(st.Tasks[0].Trace, dir) {
			return fmt.Errorf("%+v", st.Tasks)
		}
		return nil
	})
	if out, err := exec.Command("mount", "-o", "remount,size=64m", dir).CombinedOutput(); err != nil {
		t.Fatalf("remount: %v %s", err, out)
	}
	testkit.Eventually(t, 40*time.Second, "all rows are in the files, each once", func() error {
		seen := map[string]int{}
		paths, err := filepath.Glob(filepath.Join(dir, "*", "*", "*.jsonl*"))
		if err != nil {
			return err
		}
		for _, p := range paths {
			b, err := os.ReadFile(p)
			if err != nil {
				return err
			}
			for line := range strings.Lines(string(b)) {
				seen[line[:min(40, len(line))]]++
			}
		}
		for k, n := range seen {
			if n > 1 {
				return fmt.Errorf("%s is there %d times", k, n)
			}
		}
		if len(seen) != 2000 {
			return fmt.Errorf("%d of 2000 rows", len(seen))
		}
		return nil
	})
}

// A full disk under the node's data: requests that change something are refused with the reason, and all that was answered is still there when
// there is space again.
func TestFullDataDirectory(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("SKIP: needs root to mount a small file system")
	}
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=600k", "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("SKIP: can't mount a small file system here: %v %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() })
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir()}
	t.Cleanup(f.Close)
	n, err := f.Add("full", "--brokers", embeddedBroker(t), "--data", dir)
	if err == nil {
		err = n.Start()
	}
	if err == nil {
		err = n.WaitReady(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	c := api.NewClient(n.REST)
	if err := os.WriteFile(filepath.Join(dir, "fill"), make([]byte, 300<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	made := 0
	for ; made < 400; made++ {
		_, err = c.Create(t.Context(), fmt.Sprintf("c%d", made), map[string]string{"connector.class": "file", "topics": strings.Repeat("t", 3000), "file.path": "/tmp", "placement.labels": "nowhere=1"})
		if err != nil {
			break
		}
	}
	if err == nil {
		t.Fatalf("%d connectors did not fill the disk", made)
	}
	t.Logf("refused after %d connectors: %v", made, err)
	more := 0
	testkit.Eventually(t, 20*time.Second, "the reason is told", func() error {
		more++ // a smaller one could still fit
		_, err := c.Create(t.Context(), fmt.Sprint("again", more), map[string]string{"connector.class": "file", "topics": strings.Repeat("t", 3000), "file.path": "/tmp", "placement.labels": "nowhere=1"})
		if err == nil || !strings.Contains(err.Error(), "no space left") {
			return fmt.Errorf("told: %w", err)
		}
		return nil
	})
	if err := os.Remove(filepath.Join(dir, "fill")); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, "it goes on", func() error {
		_, err := c.Connectors(t.Context())
		return err
	})
	n.Kill()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	if err := n.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	names, err := c.Connectors(t.Context())
	if err != nil || len(names) < made {
		t.Errorf("%d connectors after the restart, %d were answered: %v", len(names), made, err)
	}
}

// A port that is taken is named, with the flag that sets it.
func TestPortTaken(t *testing.T) {
	t.Parallel()
	f := &fleet.Fleet{Bin: bin, Dir: t.TempDir()}
	t.Cleanup(f.Close)
	a, err := f.Add("a", "--embedded-kafka", "127.0.0.1:0")
	if err == nil {
		err = a.Start()
	}
	if err == nil {
		err = a.WaitREST(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(bin, "node", "--data", t.TempDir(), "--rest", strings.TrimPrefix(a.REST, "http://"), "--embedded-kafka", "127.0.0.1:0").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--rest") ||
		!strings.Contains(string(out), "another process uses this port") {
		t.Errorf("second node: %v\n%s", err, out)
	}
	out, err = exec.Command(bin, "node", "--rset", ":1").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "rset") {
		t.Errorf("unknown flag: %v\n%s", err, out)
	}
	out, err = exec.Command(bin, "node", "--roles", "boss", "--lease-ms", "x").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "roles") || !strings.Contains(string(out), "lease-ms") {
		t.Errorf("two bad settings: %v\n%s", err, out)
	}
	out, err = exec.Command(bin, "connector", "list", "--url", "http://127.0.0.1:1").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--url") {
		t.Errorf("no node: %v\n%s", err, out)
	}
}

// Every node answers what only the leader knows.
func TestAnyNodeAnswers(t *testing.T) {
	t.Parallel()
	f, c := nodes(t, 3, "--brokers", embeddedBroker(t))
	create(t.Context(), t, c, "archive", map[string]string{"connector.class": "file", "topics": "orders", "file.path": t.TempDir()})
	running(t.Context(), t, c)
	for _, n := range f.Nodes {
		cl := api.NewClient(n.REST)
		st, err := cl.Status(t.Context(), "archive")
		if err != nil || st.Tasks[0].State != "RUNNING" {
			t.Errorf("%s: %+v, %v", n.ID, st, err)
		}
	}
	for _, do := range []struct {
		what string
		f    func(*api.Client) error
		want string
	}{
		{"pause", func(c *api.Client) error { return c.Pause(t.Context(), "archive") }, "PAUSED"},
		{"resume", func(c *api.Client) error { return c.Resume(t.Context(), "archive") }, "RUNNING"},
		{"stop", func(c *api.Client) error { return c.Stop(t.Context(), "archive") }, "STOPPED"},
	} {
		if err := do.f(api.NewClient(f.Nodes[2].REST)); err != nil {
			t.Fatalf("%s: %v", do.what, err)
		}
		testkit.Eventually(t, 10*time.Second, do.what, func() error {
			st, err := c.Status(t.Context(), "archive")
			if err != nil {
				return err
			}
			if st.Connector.State != do.want || do.want == "STOPPED" != (len(st.Tasks) == 0) || len(st.Tasks) > 0 && st.Tasks[0].State != do.want {
				return fmt.Errorf("%+v", st)
			}
			return nil
		})
	}
	if err := c.Delete(t.Context(), "archive"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.Get(f.Nodes[1].REST + "/connectors/archive/status")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNotFound {
		t.Errorf("status of a deleted connector: %s", resp.Status)
	}
}
