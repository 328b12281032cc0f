package connect_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/sdk/go/connector"
	"github.com/millrace/millrace/worker/connect"
)

// TestMain makes the test binary a connector program where a node launches it.
func TestMain(m *testing.M) {
	if os.Getenv("MILLRACE_LISTEN") != "" {
		connectors.Register(connectors.Plugin{
			Class: "test-numbers", Version: "1.2.3", Kind: connectors.KindSource, Doc: "Counts.", Spec: spec,
			NewSource: func() connectors.SourceTask { return &numbers{} },
			Plan: func(_ context.Context, q connectors.PlanRequest) (out []map[string]string, err error) {
				for i := range q.MaxTasks {
					out = append(out, map[string]string{"first": strconv.Itoa(i)})
				}
				return out, nil
			},
		})
		connectors.Register(connectors.Plugin{
			Class: "test-file", Version: "1.2.3", Kind: connectors.KindSink, Doc: "Writes.", Spec: spec, Rows: true,
			NewSink: func() connectors.SinkTask { return &rows{} },
			Validate: func(_ context.Context, config map[string]string) []configdef.Problem {
				if config["file"] == "/" {
					return []configdef.Problem{{Key: "file", Message: "file is a folder."}}
				}
				return nil
			},
		})
		connectors.Register(connectors.Plugin{
			Class: "bench-source", Version: "1", Kind: connectors.KindSource, Doc: "Benchmark.", Spec: spec,
			NewSource: func() connectors.SourceTask { return &benchSource{} },
		})
		connectors.Register(connectors.Plugin{
			Class: "bench-sink", Version: "1", Kind: connectors.KindSink, Doc: "Benchmark.", Spec: spec, Rows: true,
			NewSink: func() connectors.SinkTask { return &benchSink{} },
		})
		connectors.Register(connectors.Plugin{
			Class: "test-tables", Version: "1", Kind: connectors.KindSink, Doc: "Follows.", Spec: spec, Rows: true,
			NewSink: func() connectors.SinkTask { return &tableSink{} },
		})
		if os.Getenv("TEST_MODE") == "late" {
			serveLate()
		}
		connector.Serve()
	}
	os.Exit(m.Run())
}

var spec = configdef.New(
	configdef.Key{Name: "file", Type: configdef.String, NoDefault: true, Doc: "File."},
	configdef.Key{Name: "mode", Type: configdef.String, Default: "fast", OneOf: []string{"fast", "slow"}, Doc: "Mode."},
	configdef.Key{Name: "first", Type: configdef.Int, Default: "0", HasMin: true, Doc: "First number."},
)

var finding = connectors.Finding{Table: "shop.orders", Message: "the user cannot read shop.orders", Fix: "grant it"}

// testFindings checks that findings arrive while the worker makes no call, and that a task can withdraw them.
func testFindings(t *testing.T, source, sink *connectors.Plugin, file string) {
	got := make(chan []connectors.Finding, 10)
	expect := func(want ...connectors.Finding) {
		t.Helper()
		testkit.Eventually(t, 10*time.Second, "the findings arrive", func() error {
			if len(got) == 0 {
				return errors.New("there are none")
			}
			return nil
		})
		if list := <-got; !slices.Equal(list, want) {
			t.Errorf("got the findings %v, want %v", list, want)
		}
	}
	tc := connectors.TaskContext{
		Connector: "z", Tasks: 1, Logger: slog.New(slog.DiscardHandler),
		Config: map[string]string{"name": "z", "connector.class": source.Class, "file": file},
		Findings: func(check string, list []connectors.Finding) {
			if check == "grants" {
				got <- list
			}
		},
	}
	reader := source.NewSource()
	defer reader.Close()
	none := func(context.Context, map[string]any) (map[string]any, error) { return nil, nil }
	if err := reader.Open(t.Context(), connectors.SourceContext{TaskContext: tc, Offset: none}); err != nil {
		t.Fatal(err)
	}
	expect(finding)

	tc.Config = map[string]string{"name": "z", "connector.class": sink.Class, "file": file}
	writer := sink.NewSink()
	defer writer.Close()
	if err := writer.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	expect(finding)
	if err := writer.Put(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	expect()
}

// numbers counts from its stored offset on.
type numbers struct {
	next int64
	file string
}

var partition = map[string]any{"counter": "up"}

func (n *numbers) Open(ctx context.Context, sc connectors.SourceContext) error {
	n.file = sc.Config["file"]
	sc.SetFindings("grants", finding)
	at, err := sc.Offset(ctx, partition)
	if err == nil && at != nil {
		n.next, err = strconv.ParseInt(fmt.Sprint(at["next"]), 10, 64)
	}
	return err
}

func (n *numbers) Poll(ctx context.Context) (*connectors.Batch, error) {
	if n.next == 20 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	r := record.Record{Topic: "numbers", Partition: record.AnyPartition, Key: strconv.FormatInt(n.next, 10), Value: map[string]any{"n": n.next}}
	n.next++
	return &connectors.Batch{
		Records: []record.Record{r}, Offset: connectors.Offset{
			Partition: partition,
			Position:  map[string]any{"next": n.next},
		},
	}, nil
}

func (n *numbers) Committed(_ context.Context, o connectors.Offset) error {
	return os.WriteFile(n.file, []byte(fmt.Sprint(o.Position["next"])), 0o600)
}

func (*numbers) Close() error { return nil }

// rows appends the rows that it gets to a file, one a line.
type rows struct {
	file string
	tc   connectors.TaskContext
}

func (r *rows) Open(_ context.Context, tc connectors.TaskContext) error {
	r.file, r.tc = tc.Config["file"], tc
	tc.SetFindings("grants", finding)
	tc.Logger.Warn("opened", "file", r.file)
	tc.Report(map[string]string{"phase": "open"})
	return nil
}

func (r *rows) Put(_ context.Context, records []record.Record) error {
	r.tc.SetFindings("grants")
	var lines []string
	var bad []error
	for i, x := range records {
		c := x.Value.(*record.ChangeEvent) //nolint:forcetypeassert // its class has rows
		text := string(c.After[1].B)
		if key, ok := x.Key.(string); ok {
			text = key
		}
		switch text {
		case "bad":
			bad = append(bad, &connectors.RecordError{Index: i, Err: errors.New("it is bad")})
		case "crash":
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		case "away":
			return connectors.Retriable(errors.New("the server is away"))
		default:
			lines = append(lines, fmt.Sprintf("%s.%s %d %s\n", c.Table.Name, c.Table.Columns[1].Type, c.After[0].Int(), text))
		}
	}
	if len(bad) > 0 {
		return errors.Join(bad...)
	}
	f, err := os.OpenFile(r.file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(lines, ""))
	return errors.Join(err, f.Close())
}

func (*rows) Flush(context.Context) error { return nil }
func (*rows) Close() error                { return nil }

// register installs the test binary as a program, and returns a folder of the test's own.
func register(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(dir, "millrace-test")); err != nil {
		t.Fatal(err)
	}
	hosts, err := connect.RegisterPrograms(connect.ProgramOptions{
		Beside: dir, Data: filepath.Join(dir, "data"),
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(hosts.Close)
	return dir
}

// TestProgram runs a program's source and sink as the worker does.
func TestProgram(t *testing.T) {
	dir := register(t)
	numbers, ok := connectors.Lookup("test-numbers")
	rows, also := connectors.Lookup("test-file")
	if !ok || !also || numbers.Version != "1.2.3" || !rows.Rows {
		t.Fatalf("registered: %+v, %+v", numbers, rows)
	}
	if pids := processesIn(t, dir); len(pids) > 0 {
		t.Errorf("the processes %v still run, and no connector uses them", pids)
	}
	if k, _ := rows.Spec.Lookup("mode"); k.Default != "fast" || !slices.Equal(k.OneOf, []string{"fast", "slow"}) {
		t.Errorf("mode: %+v", k)
	}
	if p := rows.Validate(t.Context(), map[string]string{"connector.class": "test-file", "file": "/"}); len(p) != 1 ||
		p[0].Key != "file" {
		t.Errorf("problems: %v", p)
	}
	config := map[string]string{"name": "x", "connector.class": "test-numbers", "file": filepath.Join(dir, "committed")}
	plan, err := numbers.Plan(t.Context(), connectors.PlanRequest{Config: config, Raw: config, MaxTasks: 2})
	if err != nil || len(plan) != 2 || plan[1]["first"] != "1" || plan[1]["name"] != "x" {
		t.Fatalf("plan: %v, %v", plan, err)
	}
	t.Run("source", func(t *testing.T) { testSource(t, numbers, config) })
	t.Run("findings", func(t *testing.T) { testFindings(t, numbers, rows, filepath.Join(dir, "findings")) })
	t.Run("tables", func(t *testing.T) { testTables(t, rows) })
	t.Run("sink", func(t *testing.T) { testSink(t, rows, filepath.Join(dir, "rows")) })
}

// requireWorkerPriority checks that a program in dir runs, and has this process's priority.
func requireWorkerPriority(t *testing.T, dir string) {
	t.Helper()
	pids := processesIn(t, dir)
	if len(pids) == 0 && runtime.GOOS == "linux" {
		t.Error("the program does not run")
	}
	own, errOwn := syscall.Getpriority(syscall.PRIO_PROCESS, 0)
	for _, pid := range pids {
		if got, err := syscall.Getpriority(syscall.PRIO_PROCESS, pid); err != nil || errOwn != nil || got != own {
			t.Errorf("the program has priority %d (%v), and the worker %d (%v)", got, err, own, errOwn)
		}
	}
}

// processesIn returns the processes whose program is in dir.
func processesIn(t *testing.T, dir string) (pids []int) {
	t.Helper()
	all, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range all {
		if b, _ := os.ReadFile(path); strings.HasPrefix(string(b), dir) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			pids = append(pids, pid)
		}
	}
	return pids
}

func testSource(t *testing.T, p *connectors.Plugin, config map[string]string) {
	var stored map[string]any
	want := int64(0)
	for range 2 {
		task := p.NewSource()
		err := task.Open(t.Context(), connectors.SourceContext{
			Connector: "x", Tasks: 1, Config: config, Logger: slog.New(slog.DiscardHandler),
			Offset: func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
		})
		if err != nil {
			t.Fatal(err)
		}
		for range 10 {
			b, err := task.Poll(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprintf("%s %s", b.Records[0].Key, b.Records[0].Value); got != fmt.Sprintf(`%d {"n":%d}`, want, want) {
				t.Errorf("got %s, want number %d", got, want)
			}
			want++
			stored = b.Offsets[0].Position
			b.Durable()
		}
		requireWorkerPriority(t, filepath.Dir(config["file"]))
		testkit.Eventually(t, 5*time.Second, "the task hears of the commit", func() error {
			if b, _ := os.ReadFile(config["file"]); string(b) != strconv.FormatInt(want, 10) {
				return fmt.Errorf("it heard %q, want %d", b, want)
			}
			return nil
		})
		if err := task.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func testSink(t *testing.T, p *connectors.Plugin, file string) {
	open := func() connectors.SinkTask {
		t.Helper()
		task := p.NewSink()
		if err := task.Open(t.Context(), connectors.TaskContext{
			Connector: "y", Tasks: 1, Config: map[string]string{"name": "y", "connector.class": "test-file", "file": file},
			Logger: slog.New(slog.DiscardHandler),
		}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = task.Close() })
		return task
	}
	table := &record.Table{
		Name: "t", Key: []int{0},
		Columns: []record.Column{{Name: "id", Type: "int"}, {Name: "v", Type: "text"}},
	}
	made := func(texts ...string) (out []record.Record) {
		for i, text := range texts {
			out = append(out, record.Record{Topic: "t", Offset: int64(i), Value: &record.ChangeEvent{
				Table: table, Op: record.OpCreate, After: record.Row{record.Int(int64(i)), record.Text([]byte(text))},
			}})
		}
		return out
	}
	task := open()
	err := task.Put(t.Context(), made("a", "bad", "b", "bad"))
	if bad := connectors.Blamed(err); len(bad) != 2 || bad[1].Index != 3 || bad[1].Err.Error() != "it is bad" {
		t.Errorf("blamed: %v", err)
	}
	keyless := &record.ChangeEvent{
		Table: &record.Table{Name: "t", Columns: table.Columns}, Op: record.OpCreate,
		After: record.Row{record.Int(1), record.Null()},
	}
	if err := task.Put(t.Context(), []record.Record{{Key: "bad", Value: keyless}}); connectors.Blamed(err) == nil {
		t.Errorf("the program did not get the record's key of a row without a key: %v", err)
	}
	if err := task.Put(t.Context(), made("away")); !connectors.IsRetriable(err) {
		t.Errorf("a failure that may pass: %v", err)
	}
	many := slices.Repeat([]string{strings.Repeat("x", 5000)}, 200) // several messages
	if err := errors.Join(task.Put(t.Context(), made(many...)), task.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(file)
	if lines := strings.Split(string(b), "\n"); err != nil || len(lines) != 201 || lines[199] != "t.text 199 "+many[0] {
		t.Fatalf("%d lines, %v", len(lines), err)
	}
	if err := task.Put(t.Context(), made("crash")); !connectors.WantsRestart(err) || !strings.Contains(err.Error(), "killed") {
		t.Errorf("a crash: %v", err)
	}
	if err := open().Put(t.Context(), made("again")); err != nil { // in a new process
		t.Error(err)
	}
}
