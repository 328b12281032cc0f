package cdc

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/network/backoff"
)

// Guard makes a panic an error of the task: the worker can't see into its goroutines (I9).
func Guard(f func() error) func() error {
	return func() (err error) {
		defer func() {
			if r := recover(); r != nil {
				err = fmt.Errorf("panic: %v\n%s", r, debug.Stack())
			}
		}()
		return f()
	}
}

// ErrComplete is what a goroutine of a Task ends with when all is done that there was to do. The task then rests until it is closed.
var ErrComplete = configdef.Errorf("the initial snapshot is complete, and %s=initial_only reads nothing else",
	configdef.Ref("snapshot.mode"))

// Task is a source's goroutines, and the batches that they make.
type Task struct {
	// BatchRows is the largest batch that Poll may make by merging. With 0, it merges none.
	BatchRows int
	// Rest, if set, runs when the task is complete and its other goroutines have ended.
	Rest     func(context.Context) error
	report   func(map[string]string)
	complete atomic.Bool

	cancel context.CancelFunc
	ended  chan struct{}
	err    error // why it ended; read after ended is closed
	out    <-chan *connectors.Batch
	// ahead is a batch that Poll has received from out, but has not returned yet.
	ahead *connectors.Batch
	first []connectors.Offset // notes that go with the first batch
}

// Outlive returns the context for the goroutines: the task outlives Open's ctx, and Close ends it.
func (t *Task) Outlive(ctx context.Context) context.Context {
	run, cancel := context.WithCancel(context.WithoutCancel(ctx))
	t.cancel = cancel
	return run
}

// Start begins them, with what Outlive has returned; batches come through out. They end with the first of them that returns, or with Close.
func (t *Task) Start(ctx context.Context, out <-chan *connectors.Batch, run ...func(context.Context) error) {
	t.ended, t.out = make(chan struct{}), out
	work, stop := context.WithCancel(ctx)
	var g errgroup.Group
	first := make(chan error, len(run))
	for _, f := range run {
		g.Go(func() error {
			first <- Guard(func() error { return f(work) })()
			return nil
		})
	}
	go func() { // ends when the task's goroutines have ended, which cancel makes them do
		t.err = <-first
		complete := errors.Is(t.err, ErrComplete)
		if stop(); !complete {
			t.cancel()
		}
		_ = g.Wait()
		if complete {
			t.err = Guard(func() error { return t.rest(ctx) })()
		}
		t.cancel()
		close(t.ended)
	}()
}

func (t *Task) rest(ctx context.Context) error {
	t.complete.Store(true)
	if t.report != nil {
		t.report(map[string]string{"phase": "complete"})
	}
	if t.Rest != nil {
		if err := t.Rest(ctx); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

// Complete reports whether all is done that there was to do.
func (t *Task) Complete() bool { return t.complete.Load() }

// InitialOnly is the value of snapshot.mode where nothing is to follow the initial snapshot.
const InitialOnly = "initial_only"

// AtRest is for a task of the mode InitialOnly, before it does anything else. Where the stored offset says that the snapshot is complete, the task begins at rest, and
// AtRest returns that offset; nil: there is something to do.
func (t *Task) AtRest(ctx context.Context, tc connectors.SourceContext, partition map[string]any) (map[string]any, error) {
	t.report = tc.Report
	stored, err := tc.Offset(ctx, partition)
	if err != nil {
		return nil, fmt.Errorf("cannot read the stored offset: %w", err)
	}
	if !AllRead(stored) {
		return nil, nil
	}
	tc.Logger.Info("the initial snapshot is complete, and snapshot.mode=initial_only reads nothing else; to read all tables again, reset the connector's offsets")
	t.complete.Store(true)
	t.Start(t.Outlive(ctx), nil, func(context.Context) error { return ErrComplete })
	return stored, nil
}

// AllRead reports whether an offset says that the initial snapshot is complete, and that no table waits to be read.
func AllRead(offset map[string]any) bool {
	complete, _ := offset["snapshot_completed"].(bool)
	_, more := offset["snapshot_requested"]
	return complete && !more
}

// Poll implements connectors.SourceTask.
func (t *Task) Poll(ctx context.Context) (*connectors.Batch, error) {
	b, err := t.next(ctx)
	if b != nil {
		t.ahead = mergeWaiting(b, t.out, t.BatchRows)
	}
	if b != nil && t.first != nil {
		b.Notes, t.first = append(b.Notes, t.first...), nil
	}
	return b, err
}

func (t *Task) next(ctx context.Context) (*connectors.Batch, error) {
	if t.ahead != nil {
		return t.ahead, nil
	}
	select {
	case b := <-t.out:
		return b, nil
	default:
	}
	select {
	case b := <-t.out:
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.ended:
		select { // what was made before the end is good
		case b := <-t.out:
			return b, nil
		default:
			return nil, t.err
		}
	}
}

// Close implements connectors.SourceTask: it ends the goroutines, if they have begun.
func (t *Task) Close() error {
	if t.cancel != nil {
		t.cancel()
	}
	if t.ended != nil {
		<-t.ended
	}
	return nil
}

// Reconnects is how often a stream tries by itself to connect again before it hands the error to the worker.
const Reconnects = 6

// Backoff waits before a stream connects again; attempt counts from 0.
func Backoff(ctx context.Context, attempt int) error {
	return backoff.Policy{Min: 150 * time.Millisecond, Max: 10 * time.Second}.Wait(ctx, attempt)
}

// settleFor is how long a stream gets to read what the log had a moment ago.
const settleFor = 2 * time.Second

// StandsStill reports whether a stream does though the server's log goes on. To be behind is no sign: a busy log always
// is a little ahead. place is where the stream is, end where the log ends.
func StandsStill[P interface {
	comparable
	Compare(other P) int
}](ctx context.Context, place, end func(context.Context) (P, error)) (bool, error) {
	before, err := place(ctx)
	if err != nil {
		return false, err
	}
	last, err := end(ctx)
	if err != nil || before.Compare(last) >= 0 {
		return false, err
	}
	if err := backoff.Sleep(ctx, settleFor); err != nil {
		return false, err
	}
	now, err := place(ctx)
	return now == before, err
}
