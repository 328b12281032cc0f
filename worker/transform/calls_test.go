package transform

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	millrace "github.com/millrace/millrace/sdk/go"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/plugin"
	"github.com/millrace/millrace/worker/runner"
)

// playCalls is testdata/calls.py in Go. It notes each call in a file, and obeys the column "do".
func playCalls() {
	calls, _ := os.OpenFile(os.Getenv("MARK"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	earlier, _ := os.ReadFile(calls.Name())
	gate := make(chan struct{})
	handle := func(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
		if c.Row["do"] != "sleep" {
			fmt.Fprintln(calls, c.Row["id"])
		}
		switch c.Row["do"] {
		case "sleep":
			time.Sleep(50 * time.Millisecond)
		case "later":
			return nil, millrace.RetryAfter(errors.New("away"), 2*time.Minute)
		case "open":
			close(gate)
		case "wait":
			select {
			case <-gate:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case "wait for a restart":
			if len(earlier) == 0 {
				<-gate
			}
		case "wait for a file":
			for _, err := os.Stat(calls.Name() + ".go"); err != nil; _, err = os.Stat(calls.Name() + ".go") {
				time.Sleep(10 * time.Millisecond)
			}
		case "ignore":
			select {}
		case "die":
			os.Exit(7)
		}
		return []millrace.RowChange{c}, nil
	}
	concurrency, _ := strconv.Atoi(os.Getenv("CONCURRENCY"))
	millrace.Serve(millrace.Function{Name: "calls", Concurrency: concurrency, OnChange: handle})
}

var languages = []string{"go", "python", "typescript"}

func callOptions(t testing.TB, language string, concurrency int) Options {
	o := options(t, "calls")
	switch language {
	case "python":
		o = interpreted(t, language, "calls.py")
	case "plain python":
		o = interpreted(t, "python", "calls.py", "plain")
	case "typescript":
		o = interpreted(t, language, "calls.mjs")
	}
	o.Env["CONCURRENCY"], o.Usage = strconv.Itoa(concurrency), &runner.Usage{}
	return o
}

func forLanguages(t *testing.T, names []string, test func(t *testing.T, language string)) {
	for _, language := range names {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			test(t, language)
		})
	}
}

func rowDoing(id int, do string, headers ...string) kafka.Fetched {
	m := canalMessage("orders", "INSERT", fmt.Sprintf(`"data":[{"id":"%d","do":%q}]`, id, do), headers...)
	m.Key = fmt.Appendf(nil, `{"id":%d}`, id)
	return m
}

// callsOf returns the sorted ids of the handler's calls.
func callsOf(o Options) string {
	text, _ := os.ReadFile(o.Env["MARK"])
	return strings.Join(slices.Sorted(strings.FieldsSeq(string(text))), " ")
}

func awaitCalls(t *testing.T, o Options, want string) {
	t.Helper()
	testkit.Eventually(t, ample, "the calls", func() error {
		if got := callsOf(o); got != want {
			return fmt.Errorf("they are %q, want %q", got, want)
		}
		return nil
	})
}

// startCall returns a function that waits for the outcome.
func startCall(t *testing.T, f pipe.Function, m kafka.Fetched) func() pipe.Outcome {
	var call errgroup.Group
	var out []pipe.Outcome
	call.Go(func() (err error) {
		out, err = f.Apply(t.Context(), []kafka.Fetched{m})
		return err
	})
	return func() pipe.Outcome {
		t.Helper()
		if err := call.Wait(); err != nil {
			t.Fatal(err)
		}
		return out[0]
	}
}

func TestConcurrentCalls(t *testing.T) {
	t.Parallel()
	forLanguages(t, languages, func(t *testing.T, language string) {
		o := callOptions(t, language, 16)
		f := opened(t, forTables("orders", opener(o)))
		results(t, f, rowDoing(0, "sleep", tableevent.SampleMark, "true"))
		if p := pipe.ProfileOf(f); p != (pipe.Profile{Concurrency: 16, Spare: 8}) {
			t.Errorf("after a sample, the profile is %+v", p)
		}
		group := loadedRows(2)
		group.Value = []byte(strings.NewReplacer("note", "do", `a},{\"b`, "wait").Replace(string(group.Value)))
		waiting := startCall(t, f, group)
		awaitCalls(t, o, "1 2")
		var calls []func() pipe.Outcome
		for id := range 200 {
			calls = append(calls, startCall(t, f, rowDoing(100+id, "sleep")))
		}
		for id, outcome := range calls {
			hasInOrder(t, string(outcome().Records[0].Value), fmt.Sprintf(`"id":"%d"`, 100+id))
		}
		if p := pipe.ProfileOf(f); p.ChangeTime < 5*time.Millisecond {
			t.Errorf("the profile is %+v", p)
		}
		if got := startCall(t, f, rowDoing(3, "later"))(); !got.Retriable || got.RetryAfter != 2*time.Minute {
			t.Errorf("the retry is %+v", got)
		}
		results(t, f, rowDoing(4, "open"))
		if got := waiting(); len(got.Records) != 2 || !strings.Contains(string(got.Records[1].Value), `"id":"2"`) {
			t.Errorf("the overtaken call gives %+v", got)
		}
	})
}

// The first batch takes both lanes, so the handler that would release them starts only when one is late.
func TestConcurrencyCoversAllBatches(t *testing.T) {
	t.Parallel()
	forLanguages(t, languages, func(t *testing.T, language string) {
		o := callOptions(t, language, 2)
		o.ChangeTimeout = time.Second
		f := opened(t, opener(o))
		both := canalMessage("orders", "INSERT", `"data":[{"id":"1","do":"wait"},{"id":"2","do":"wait"}]`)
		waiting := startCall(t, f, both)
		awaitCalls(t, o, "1 2")
		results(t, f, rowDoing(3, "open"))
		hasInOrder(t, waiting().Reason, spec.ChangeTimeout)
	})
}

func TestLateChangeFailsAlone(t *testing.T) {
	t.Parallel()
	forLanguages(t, append([]string{"plain python"}, languages...), func(t *testing.T, language string) {
		for do, restarts := range map[string]uint64{"wait": 0, "ignore": 1} {
			if language == "plain python" && do == "wait" {
				continue
			}
			o := callOptions(t, language, 1)
			o.ChangeTimeout = 500 * time.Millisecond
			out := applyToRows(t, opened(t, opener(o)), rowDoing(1, ""), rowDoing(2, do), rowDoing(2, ""), rowDoing(3, ""))
			hasInOrder(t, out[1].Reason, spec.ChangeTimeout)
			if slices.ContainsFunc([]pipe.Outcome{out[0], out[3]}, isFailure) || !out[1].Retriable || !out[2].Skipped {
				t.Errorf("%s: %+v", do, out)
			}
			if got, used := callsOf(o), o.Usage.Message(); got != "1 2 3" || used.Restarts != restarts {
				t.Errorf("%s: the calls are %s, with %d restarts", do, got, used.Restarts)
			}
		}
	})
}

func TestStuckHandlerEndsBeforeItsRetry(t *testing.T) {
	t.Parallel()
	forLanguages(t, []string{"go", "typescript"}, func(t *testing.T, language string) {
		o := callOptions(t, language, 4)
		o.BatchTimeout = 200 * time.Millisecond
		f, _ := opened(t, opener(o)).(*Function)
		process := processOf(f)
		got := startCall(t, f, rowDoing(1, map[string]string{"go": "ignore", "typescript": "block"}[language]))()
		select {
		case <-process.Done():
		default:
			t.Error("the handler still runs")
		}
		if !got.Retriable || !strings.Contains(got.Reason, spec.ChangeTimeout) || callsOf(o) != "1" {
			t.Errorf("%+v after the calls %s", got, callsOf(o))
		}
	})
}

func TestCrashBlamesNoOtherCall(t *testing.T) {
	t.Parallel()
	o := callOptions(t, "go", 8)
	o.MaxCrashes = 1
	f := opened(t, opener(o))
	var others []func() pipe.Outcome
	for id := range 3 {
		others = append(others, startCall(t, f, rowDoing(id, "wait for a restart")))
	}
	awaitCalls(t, o, "0 1 2")
	hasInOrder(t, results(t, f, rowDoing(9, "die")), "failed", "exit status 7")
	for _, outcome := range others {
		if got := outcome(); isFailure(got) {
			t.Errorf("%+v", got)
		}
	}
	awaitCalls(t, o, "0 0 1 1 2 2 9 9")
}

func TestCrashRepeatsNeighboursOnce(t *testing.T) {
	t.Parallel()
	o := callOptions(t, "go", 1)
	o.Destination = true
	applyToRows(t, opened(t, opener(o)), rowDoing(1, ""), rowDoing(2, ""), rowDoing(3, ""),
		rowDoing(4, "die"), rowDoing(5, ""))
	if got := callsOf(o); got != "1 1 2 2 3 3 4 4 4 5" {
		t.Errorf("the calls are %s", got)
	}
}

// doomedProcess is a process whose end has a given cause.
type doomedProcess struct {
	*plugin.Process
	failure error
}

func (p doomedProcess) Failure() error { return p.failure }
func (doomedProcess) Worker() string   { return "other" }

func failingWith(t *testing.T, failure error) Options {
	o := callOptions(t, "go", 2)
	o.Launch = func(ctx context.Context) (Process, error) {
		p, err := startProcess(ctx, &o, meter(o.Usage))
		return doomedProcess{p, failure}, err
	}
	return o
}

func TestLostInstanceBlamesNoRecord(t *testing.T) {
	t.Parallel()
	o := failingWith(t, pipe.ErrInstanceLost)
	f := opened(t, opener(o))
	for range 2 {
		if out, err := f.Apply(t.Context(), []kafka.Fetched{rowDoing(1, "die")}); !errors.Is(err, pipe.ErrInstanceLost) {
			t.Errorf("%+v, %v", out, err)
		}
	}
	if got, worker := callsOf(o), pipe.ProfileOf(f).Worker; got != "1" || worker != "other" {
		t.Errorf("the calls are %s, on worker %q", got, worker)
	}
}

func TestMemoryLimitIsAFinding(t *testing.T) {
	t.Parallel()
	o := failingWith(t, plugin.ErrMemoryLimit)
	var findings []connectors.Finding
	o.SetFindings = func(_ string, now ...connectors.Finding) { findings = now }
	f := opened(t, opener(o))
	results(t, f, rowDoing(1, "die"), rowDoing(2, ""))
	hasInOrder(t, fmt.Sprint(findings), "memory limit", "--memory-max-mb")
	if err := f.Close(); err != nil || len(findings) > 0 {
		t.Errorf("after Close: %v, %v", findings, err)
	}
}

// BenchmarkConcurrentCalls measures the processor time of a call with one change, while 128 are open.
func BenchmarkConcurrentCalls(b *testing.B) {
	for _, language := range languages {
		b.Run(language, func(b *testing.B) {
			o := callOptions(b, language, 128)
			f, err := Open(b.Context(), o)
			if err != nil {
				b.Fatal(err)
			}
			var calls errgroup.Group
			calls.SetLimit(128)
			before := processor(b)
			for id := 0; b.Loop(); id++ {
				calls.Go(func() error {
					_, err := f.Apply(b.Context(), []kafka.Fetched{rowDoing(id, "sleep")})
					return err
				})
			}
			if err := errors.Join(calls.Wait(), f.Close()); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64((processor(b)-before).Microseconds())/float64(b.N), "worker-µs/call")
			b.ReportMetric(o.Usage.Message().GetCpuSeconds()*1e6/float64(b.N), "function-µs/call")
		})
	}
}
