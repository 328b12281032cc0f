package source

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// away is a function that can do nothing for now.
type away struct{}

func (away) Close() error { return nil }
func (away) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i := range out {
		out[i] = pipe.Outcome{Action: pipe.Fail, Reason: "away", Retriable: true}
	}
	return out, nil
}

// A record that the function may do later ends the task for a while only, and errors.tolerance=all passes over it as over any other.
func TestFunctionFailureThatMayPass(t *testing.T) {
	b := newBench(t)
	open := func(context.Context) (pipe.Function, error) { return away{}, nil }
	b.function = &pipe.Options{Plan: pipe.Plan{Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}, Open: open}}
	s := runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20}
	if err := b.run(t, &counter{topic: "numbers", widths: [][]int{{1}}}, s); !runner.Retriable(err) || !strings.Contains(err.Error(), "record for topic numbers: away") {
		t.Errorf("%v is not tried again", err)
	}
	s.Dead = deadletter.Policy{TolerateAll: true}
	if err := b.run(t, &counter{topic: "numbers", widths: [][]int{{1}}}, s); err != nil {
		t.Error(err)
	}
}

// route sends all to another topic.
type route struct{ away }

func (route) Apply(_ context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := make([]pipe.Outcome, len(in))
	for i := range out {
		out[i] = pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Topic: "elsewhere", Value: in[i].Value}}}
	}
	return out, nil
}

// What goes to another topic than the source said can't count on that one's partitions.
func TestOtherTopicIsSmaller(t *testing.T) {
	t.Parallel()
	for name, moves := range map[string]func(*bench, *runner.Settings){
		"transform": func(_ *bench, s *runner.Settings) {
			s.Transform = func(r *record.Record) (bool, error) { r.Topic = "elsewhere"; return true, nil }
		},
		"function": func(b *bench, _ *runner.Settings) {
			open := func(context.Context) (pipe.Function, error) { return route{}, nil }
			b.function = &pipe.Options{Plan: pipe.Plan{Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second}, Open: open}}
		},
	} {
		b, s := newBench(t), runner.Settings{MaxRecords: 100, MaxBytes: 1 << 20}
		moves(&b, &s)
		err := b.run(t, &counter{topic: "numbers", widths: [][]int{{1, 1}}, each: func(r *record.Record) { r.Partition = 7 }}, s)
		if got := b.read(t, "elsewhere"); err != nil || len(got) != 2 {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// stalling keeps all messages. It holds those after the first batch until released is closed.
type stalling struct {
	away
	released <-chan struct{}
}

func (s stalling) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	if first, _ := strconv.Atoi(string(in[0].Key)); first > backlogRecords {
		select {
		case <-s.released:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return slices.Repeat([]pipe.Outcome{{Action: pipe.Keep}}, len(in)), nil
}

func TestStalledStepDoesNotHoldEarlierBatches(t *testing.T) {
	t.Parallel()
	b, released := newBench(t), make(chan struct{})
	b.function = &pipe.Options{Plan: pipe.Plan{
		Scale: pipe.Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: time.Second},
		Open:  func(context.Context) (pipe.Function, error) { return stalling{released: released}, nil },
	}}
	const batches = 4
	release := sync.OnceFunc(func() { close(released) })
	task := &counter{
		topic: "numbers", widths: slices.Repeat([][]int{make([]int, backlogRecords)}, batches),
		committed: func(int) { release() },
	}
	if err := b.run(t, task, runner.Settings{MaxRecords: 10_000, MaxBytes: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	if got := b.read(t, "numbers"); len(got) != batches*backlogRecords {
		t.Errorf("the topic has %d records, want %d", len(got), batches*backlogRecords)
	}
}
