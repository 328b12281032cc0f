package transform

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/plugin"
	"github.com/millrace/millrace/worker/runner"
)

// The test binary plays the function when EVIL says which.
func TestMain(m *testing.M) {
	if evil := os.Getenv("EVIL"); evil != "" {
		play(evil)
		return
	}
	os.Exit(m.Run())
}

func play(evil string) {
	switch evil {
	case "exits":
		fmt.Println("no licence found")
		os.Exit(3)
	case "silent":
		time.Sleep(time.Hour)
	case "mask-changes":
		mask := func(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
			c.Row.Replace("email", "***")
			return []millrace.RowChange{c}, nil
		}
		millrace.Serve(millrace.Function{Name: "mask", OnChange: mask})
		return
	case "calls":
		playCalls()
		return
	case "slow start":
		time.Sleep(time.Second)
	case "garbage":
		l, err := net.Listen("unix", strings.TrimPrefix(os.Getenv("MILLRACE_LISTEN"), "unix://"))
		if err != nil {
			os.Exit(1)
		}
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte("this is no gRPC at all\n"))
			_ = c.Close()
		}
	case "wrong count":
		l, err := net.Listen("unix", strings.TrimPrefix(os.Getenv("MILLRACE_LISTEN"), "unix://"))
		if err != nil {
			os.Exit(1)
		}
		s := grpc.NewServer()
		transformv1.RegisterTransformServer(s, miscount{})
		_ = s.Serve(l)
	}
	if evil == "child" {
		_ = exec.Command("sleep", "300").Start()
	}
	seen := 0
	var kept []*os.File // or the collector closes them
	millrace.Serve(millrace.Function{
		Name: "evil", Version: "1",
		Init: func(_ context.Context, c millrace.Config) error {
			if c["refuse"] != "" {
				return errors.New("refuse is set")
			}
			if evil == "slow init" {
				time.Sleep(time.Hour)
			}
			return nil
		},
		Handle: func(_ context.Context, r millrace.Record) ([]millrace.Record, error) {
			v := string(r.Value)
			if evil == "stamp" {
				r.Headers = append(r.Headers, millrace.Header{Key: "pid", Value: fmt.Append(nil, os.Getpid())})
			}
			switch {
			case v == "die":
				os.Exit(7)
			case strings.HasPrefix(v, "die once"):
				if _, err := os.Stat(os.Getenv("MARK")); err != nil {
					_ = os.WriteFile(os.Getenv("MARK"), nil, 0o600)
					os.Exit(7)
				}
			case v == "leak":
				for held := [][]byte{}; ; time.Sleep(20 * time.Millisecond) {
					held = append(held, bytes.Repeat([]byte{1}, 40<<20))
				}
			case v == "files":
				for range 500 {
					f, err := os.Open(os.DevNull)
					if err != nil {
						return nil, err
					}
					kept = append(kept, f)
				}
			case v == "fork":
				for range 500 { // no more, should the limit not hold
					if _, err := syscall.ForkExec("/bin/sleep", []string{"sleep", "300"}, nil); err != nil {
						return nil, err
					}
				}
			case evil == "lookup":
				var err error
				if r.Value, err = os.ReadFile(v); err != nil {
					return nil, err
				}
			case v == "hang":
				time.Sleep(time.Hour)
			case v == "panic":
				panic("oops")
			case v == "fail":
				return nil, errors.New("no good")
			case v == "later":
				return nil, millrace.Retry(errors.New("away"))
			case v == "drop":
				return nil, nil
			case v == "split":
				a, b := r, r
				a.Value, b.Value, b.Topic = []byte("1"), nil, "side"
				return []millrace.Record{a, b}, nil
			case evil == "mask":
				c, err := r.Change()
				if err != nil {
					return nil, err
				}
				c.Update("email", func(string) string { return "***" })
				return []millrace.Record{r.With(c)}, nil
			case evil == "flood" && seen%10 == 0:
				fmt.Println(strings.Repeat("x", 10000))
			}
			if seen == 0 && evil == "burn" {
				for range 4 {
					go func() {
						for i := 0; i >= 0; i = (i + 1) % 1000 {
						}
					}()
				}
			}
			if seen++; evil == "thousandth" && seen == 1000 {
				os.Exit(7)
			}
			return []millrace.Record{r}, nil
		},
	})
}

// miscount answers one result too few.
type miscount struct {
	transformv1.UnimplementedTransformServer
}

func (miscount) Describe(context.Context, *transformv1.DescribeRequest) (*transformv1.DescribeResponse, error) {
	return &transformv1.DescribeResponse{Name: "miscount"}, nil
}

func (miscount) Apply(s transformv1.Transform_ApplyServer) error {
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		if b := r.GetBatch(); b != nil {
			err = s.Send(&transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Result{Result: &transformv1.BatchResult{Id: b.Id, Results: make([]*transformv1.Result, len(b.Records)-1)}}})
		} else {
			err = s.Send(&transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Configured{Configured: &transformv1.Configured{}}})
		}
		if err != nil {
			return err
		}
	}
}

// ample is the timeout of a function that should answer. Functions have a low priority, so a busy machine delays them
// for seconds. Only a test that expects a timeout sets a shorter one.
const ample = time.Minute

func options(t testing.TB, evil string) Options {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return Options{
		Command: []string{self}, Env: map[string]string{"EVIL": evil, "MARK": filepath.Join(t.TempDir(), "mark")}, Config: map[string]string{},
		StartTimeout: ample, BatchTimeout: ample, MaxRecords: 1000, MaxCrashes: 2, Connector: "c",
		Logger: slog.New(slog.DiscardHandler),
	}
}

func records(values ...string) []kafka.Fetched {
	out := make([]kafka.Fetched, len(values))
	for i, v := range values {
		out[i] = kafka.Fetched{Topic: "in", Offset: int64(i), Key: []byte("k"), Value: []byte(v)}
	}
	return out
}

func processOf(f *Function) *plugin.Process {
	p, _ := f.sessions.latest().proc.(*plugin.Process)
	return p
}

// seemFast lets the next call have whole groups, however busy the machine is.
func seemFast(f *Function) {
	f.rowTime.Store(int64(time.Microsecond))
	f.changeTime = recentMean{mean: time.Microsecond}
}

func actions(out []pipe.Outcome) (s []pipe.Action) {
	for _, o := range out {
		s = append(s, o.Action)
	}
	return s
}

func TestOutcomes(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "none"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out, err := f.Apply(t.Context(), records("a", "drop", "split", "fail", "later", "panic", "b"))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(actions(out)), fmt.Sprint([]pipe.Action{pipe.Keep, pipe.Drop, pipe.Replace, pipe.Fail, pipe.Fail, pipe.Fail, pipe.Keep}); got != want {
		t.Errorf("actions %s, want %s", got, want)
	}
	if s := out[2].Records; len(s) != 2 || string(s[0].Value) != "1" || s[0].Topic != "" || s[1].Value != nil || s[1].Topic != "side" {
		t.Errorf("split: %+v", s)
	}
	if out[3].Reason != "no good" || out[3].Retriable || !out[4].Retriable || out[5].Reason != "panic: oops" {
		t.Errorf("reasons: %+v", out[3:6])
	}
}

// One record that crashes or hangs the function is found among the others, which all pass, in order.
func TestPoison(t *testing.T) {
	t.Parallel()
	for evil, timeout := range map[string]time.Duration{"die": ample, "hang": 2 * time.Second} {
		t.Run(evil, func(t *testing.T) {
			t.Parallel()
			o := options(t, "none")
			o.BatchTimeout = timeout
			f, err := Open(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			in := records("a", "b", "c", evil, "d")
			in[3].Key = []byte("poison")
			out, err := f.Apply(t.Context(), in)
			if err != nil {
				t.Fatal(err)
			}
			for i, o := range out {
				want := pipe.Keep
				if i == 3 {
					want = pipe.Fail
				}
				if o.Action != want {
					t.Errorf("record %d: %v, want %v", i, o.Action, want)
				}
			}
			if r := out[3].Reason; evil == "die" && !strings.Contains(r, "exit status 7") || evil == "hang" && !strings.Contains(r, "function.batch.timeout.ms") {
				t.Errorf("the reason does not say what happened: %s", r)
			}
		})
	}
}

func TestCrashOnceCostsARetry(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "none"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out, err := f.Apply(t.Context(), records("a", "die once", "b"))
	if err != nil {
		t.Fatal(err)
	}
	for i, o := range out {
		if o.Action != pipe.Keep {
			t.Errorf("record %d: %+v", i, o)
		}
	}
}

// A function that dies while it has nothing to do harms no record, however few crashes a record may cause.
func TestDeathBetweenBatches(t *testing.T) {
	t.Parallel()
	o := options(t, "none")
	o.MaxCrashes = 1
	f, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for range 3 {
		out, err := f.Apply(t.Context(), records("a"))
		if err != nil || out[0].Action != pipe.Keep {
			t.Fatalf("%+v, %v", out, err)
		}
		if err := syscall.Kill(processOf(f).PID(), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		<-processOf(f).Done()
		testkit.Eventually(t, 5*time.Second, "the connection ends", func() error {
			if s := f.sessions.latest().conn.GetState(); s == connectivity.Ready {
				return fmt.Errorf("it is %v", s)
			}
			return nil
		})
	}
}

// A call that is broken off leaves its answer behind: the next one must not meet it.
func TestCallAfterOneThatBrokeOff(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, breakOff := context.WithCancel(t.Context())
	server := grpc.NewServer()
	transformv1.RegisterTransformServer(server, sound{answer: func(r *transformv1.BatchResult) *transformv1.BatchResult {
		if ctx.Err() == nil {
			breakOff()
			return nil
		}
		return r
	}})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	o := options(t, "")
	o.Command, o.Env, o.Addresses, o.Usage = nil, nil, []string{l.Addr().String()}, &runner.Usage{}
	f, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Apply(ctx, records("a")); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if out, err := f.Apply(t.Context(), records("b")); err != nil || out[0].Action != pipe.Keep || o.Usage.Message().Crashes != 0 {
		t.Errorf("%+v, %v, %d crashes", out, err, o.Usage.Message().Crashes)
	}
}

func TestNonsense(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "wrong count"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	out, err := f.Apply(t.Context(), records("a", "b"))
	if err != nil || out[0].Action != pipe.Fail || !strings.Contains(out[0].Reason, "0 results for 1 records") {
		t.Errorf("%+v, %v", out, err)
	}
}

func TestWillNotStart(t *testing.T) {
	t.Parallel()
	for evil, want := range map[string][]string{
		"exits":     {"exit status 3", "no licence found"},
		"silent":    {"still starting", "function.start.timeout.ms", "--start-timeout"},
		"garbage":   {"function.start.timeout.ms"},
		"slow init": {"function.start.timeout.ms"},
	} {
		o := options(t, evil)
		if evil != "exits" {
			o.StartTimeout = time.Second
		}
		_, err := Open(t.Context(), o)
		if err == nil || !connectors.IsRetriable(err) {
			t.Errorf("%s: %v, want a retriable error", evil, err)
			continue
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: the error does not say %q: %v", evil, w, err)
			}
		}
	}
	o := options(t, "none")
	o.Config = map[string]string{"refuse": "1"}
	if _, err := Open(t.Context(), o); !errors.Is(err, errRefused) || connectors.IsRetriable(err) || !strings.Contains(err.Error(), "refuse is set") {
		t.Errorf("refused config: %v", err)
	}
	o.Command = []string{"/no/such/program"}
	if _, err := Open(t.Context(), o); err == nil || !strings.Contains(err.Error(), "/no/such/program") {
		t.Errorf("no program: %v", err)
	}
}

// Closing ends the process and what it started, and leaves no directory.
func TestCloseLeavesNothing(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "child"))
	if err != nil {
		t.Fatal(err)
	}
	pid, dir := processOf(f).PID(), filepath.Dir(strings.TrimPrefix(processOf(f).Addr(), "unix://"))
	_ = f.Close()
	testkit.Eventually(t, 10*time.Second, "the process group ends", func() error {
		if group(pid) {
			return errors.New("processes are left")
		}
		return nil
	})
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("its directory is left: %v", err)
	}
}

// group reports whether a live process is in the group.
func group(pgid int) bool {
	stats, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, p := range stats {
		f, err := os.Open(p)
		if err != nil {
			continue
		}
		line, _ := bufio.NewReader(f).ReadString('\n')
		_ = f.Close()
		fields := strings.Fields(line[strings.LastIndexByte(line, ')')+1:])
		if len(fields) > 2 && fields[2] == fmt.Sprint(pgid) && fields[0] != "Z" {
			return true
		}
	}
	return false
}

func TestFloodIsHarmless(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "flood"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	values := make([]string, 300)
	for i := range values {
		values[i] = "x"
	}
	if out, err := f.Apply(t.Context(), records(values...)); err != nil || len(out) != 300 {
		t.Errorf("%d outcomes, %v", len(out), err)
	}
}

func TestKilledFromOutside(t *testing.T) {
	t.Parallel()
	f, err := Open(t.Context(), options(t, "none"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_ = syscall.Kill(processOf(f).PID(), syscall.SIGKILL)
	if out, err := f.Apply(t.Context(), records("a")); err != nil || out[0].Action != pipe.Keep {
		t.Errorf("%+v, %v", out, err)
	}
}

// BenchmarkPassThrough says what a record costs on its way through a Go function by gRPC: processor time of the worker's side and of the function's process, for on a
// busy machine no other figure holds.
func BenchmarkPassThrough(b *testing.B) {
	self, err := os.Executable()
	if err != nil {
		b.Fatal(err)
	}
	used := &runner.Usage{}
	f, err := Open(b.Context(), Options{Command: []string{self}, Env: map[string]string{"EVIL": "none"}, StartTimeout: 5 * time.Second, BatchTimeout: 5 * time.Second, MaxRecords: 1000, MaxCrashes: 2, Logger: slog.New(slog.DiscardHandler), Usage: used})
	if err != nil {
		b.Fatal(err)
	}
	in := make([]kafka.Fetched, 1000)
	for i := range in {
		in[i] = kafka.Fetched{Topic: "in", Key: []byte("k"), Value: make([]byte, 550)}
	}
	before := processor(b)
	for b.Loop() {
		if _, err := f.Apply(b.Context(), in); err != nil {
			b.Fatal(err)
		}
	}
	records := float64(len(in) * b.N)
	b.ReportMetric(records/b.Elapsed().Seconds(), "records/s")
	b.ReportMetric(float64((processor(b)-before).Nanoseconds())/records, "worker-ns/record")
	if err := f.Close(); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(used.Message().GetCpuSeconds()*1e9/records, "function-ns/record")
}

// processor is the time that this process had.
func processor(b *testing.B) time.Duration {
	b.Helper()
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
