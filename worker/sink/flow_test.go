package sink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// A sink with a slowStep gets each value in a row, whose key is the same for a whole table.
const (
	rowStart = `{"data":[{"id":"1","v":"`
	rowEnd   = `"}],"database":"d","table":"t","mysqlType":{"id":"int","v":"text"},
		"pkNames":["id"],"isDdl":false,"type":"INSERT"}`
)

// slowStep is a concurrent function that notes its calls. It waits for release at the value "hang",
// and fails at "bad". At "flaky" it fails once, and then waits.
type slowStep struct {
	release chan struct{}
	flaked  atomic.Bool

	mu    sync.Mutex // guards: calls
	calls []string
}

func (*slowStep) Close() error { return nil }

func (*slowStep) Profile() pipe.Profile {
	return pipe.Profile{Concurrency: 8, ChangeTime: 50 * time.Millisecond}
}

func (s *slowStep) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i := range in {
		value := strings.TrimSuffix(strings.TrimPrefix(string(in[i].Value), rowStart), rowEnd)
		out[i] = pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Value: []byte(value), Headers: in[i].Headers}}}
		s.mu.Lock()
		s.calls = append(s.calls, value)
		s.mu.Unlock()
		switch {
		case value == "bad", value == "flaky" && !s.flaked.Swap(true):
			out[i] = pipe.Outcome{Action: pipe.Fail, Reason: "rejected"}
		case value == "hang", value == "flaky":
			select {
			case <-s.release:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
	return out, nil
}

func (s *slowStep) called() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(slices.Values(s.calls))
}

func newStepRig(t *testing.T) (*rig, *slowStep) {
	r, s := newRig(t), &slowStep{release: make(chan struct{})}
	r.step = &pipe.Options{Program: true, Plan: pipe.Plan{
		Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second},
		Open:  func(context.Context) (pipe.Function, error) { return s, nil },
	}}
	return r, s
}

func withAndWithoutStep(t *testing.T, test func(*testing.T, *rig)) {
	t.Run("plain", func(t *testing.T) { test(t, newRig(t)) })
	t.Run("step", func(t *testing.T) {
		r, _ := newStepRig(t)
		test(t, r)
	})
}

func TestCallsContinueBehindHangingKey(t *testing.T) {
	r, s := newStepRig(t)
	r.deps.Settings.Events, r.deps.Converters.DefaultValue = true, "bytes" // as in a function target
	r.start()
	r.send("s1", "b:1 . a:hang .")
	sent := time.Now()
	r.has("ab", "b:1")
	r.send("s1", "a:9 b:2 .")
	r.await("calls", "1 2 hang", s.called)
	r.send("s1", "b:3 . :synced")
	r.await("calls", "1 2 3 hang", s.called)
	age := time.Since(sent).Milliseconds()
	if p := r.deps.Progress.Message(); p.LagMs < age || p.LagRecords < 4 || len(p.Streams.GetMarkers()) > 0 {
		t.Errorf("a change has waited for %d ms, but the progress is %v", age, p)
	}
	r.deps.Gate.Set(true)
	if r.deps.Gate.Resting() {
		t.Error("the task rests with an open call")
	}
	close(s.release)
	r.await("the rest", "true", func() []string { return []string{fmt.Sprint(r.deps.Gate.Resting())} })
	r.stop()
	r.has("ab", "b:1 a:hang a:9 b:2 b:3")
	r.await("calls", "1 2 3 9 hang", s.called)
}

func TestPauseFinishesOnlyStartedCalls(t *testing.T) {
	r, s := newStepRig(t)
	inline, err := pipe.NewInline(t.Context(), r.deps, r.step)
	r.must(err)
	defer inline.Close()
	q, in := &callQueue{window: inline.NewWindow(), leavesOut: func(*kafka.Fetched) bool { return false }}, &input{}
	for entry := range strings.FieldsSeq("a:hang a:1 b:2 a:3 a:4") {
		in.msgs = append(in.msgs, kafka.Fetched{Key: []byte(entry[:1]), Value: []byte(entry[2:])})
	}
	q.push(in)
	r.must(q.start(t.Context(), q.pick(callLimits{calls: 5, end: 5})))
	r.await("calls", "2 hang", s.called)
	q.windDown(true)
	close(s.release)
	r.must(q.collect(t.Context(), time.Minute))
	r.await("calls", "1 2 hang", s.called)
	if rest := q.begun; rest != 3 || len(q.pick(callLimits{calls: 5, end: 5})) != 2 {
		t.Errorf("the pause ends after %d messages, and their states are %v", rest, q.states)
	}
}

func TestQueueCountsRowsOfGroups(t *testing.T) {
	q := &callQueue{leavesOut: func(*kafka.Fetched) bool { return false }}
	q.push(&input{msgs: slices.Repeat([]kafka.Fetched{{Value: []byte(strings.Repeat(`},{"`, 999))}}, 40)})
	if n := len(q.pick(callLimits{calls: 1500, end: 40})); n != 2 {
		t.Errorf("room for 1,500 rows has started %d messages of 1,000", n)
	}
	q.pick(callLimits{calls: q.room(), end: 40})
	if q.wantsInput(1 << 30) {
		t.Error("a queue with 40,000 rows wants more")
	}
}

func TestHangingRetryStopsNoOtherTable(t *testing.T) {
	r, s := newStepRig(t)
	r.start()
	r.send("s1", "a:flaky .")
	r.await("the retry", "flaky flaky", s.called)
	r.send("s1", "a:1 b:2 .")
	r.has("ab", "b:2")
	// The hold ends while the normal reading has left out a:3, and has not passed it.
	r.send("s1", "b:hang . a:3 c:4 .")
	r.await("calls", "2 4 flaky flaky hang", s.called)
	s.release <- struct{}{} // the retry has waited longest
	r.has("a", "a:flaky a:1")
	r.await("calls", "1 2 3 4 flaky flaky hang", s.called)
	close(s.release)
	r.has("abc", "b:2 a:flaky a:1 b:hang a:3 c:4")
}

func TestHangingCatchUpStopsNoOtherTable(t *testing.T) {
	r, s := newStepRig(t)
	r.start("a")
	r.send("s1", "a:hang b:1 .")
	r.has("ab", "b:1")
	r.start()
	r.await("the catch-up", "1 hang", s.called)
	r.send("s1", "a:3 b:2 .")
	r.has("ab", "b:1 b:2")
	close(s.release)
	r.has("a", "a:hang a:3")
	r.shows("a=streaming b=streaming")
}

func TestChangesBehindFailureAreKept(t *testing.T) {
	for _, way := range []string{"tolerance", "tolerance without a window", "skip"} {
		t.Run(way, func(t *testing.T) {
			r, _ := newStepRig(t)
			r.step.Destination, r.step.Program = true, !strings.Contains(way, "without")
			r.deps.Settings.Dead.TolerateAll = way != "skip"
			r.deps.Settings.StepRetry, r.deps.Signals = time.Millisecond, &runner.Signals{Logger: r.deps.Logger}
			r.start()
			r.send("s1", "a:1 a:bad a:2 b:1 . a:3 .")
			r.has("b", "b:1")
			if way == "skip" {
				r.shows("a=suspended b=streaming")
				testkit.Eventually(t, time.Minute, "the signal", func() error {
					return r.deps.Signals.Send(t.Context(), parked.RetrySignal, `{"action": "skip", "table": "a"}`)
				})
			}
			r.has("a", "a:1 a:2 a:3")
		})
	}
}
