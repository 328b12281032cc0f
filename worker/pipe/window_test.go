package pipe

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// waiter is a function that waits for a service, with one message in each call.
type waiter struct {
	concurrency int
	handle      func(context.Context, *kafka.Fetched) (Outcome, error)
}

func (waiter) Close() error { return nil }

func (f waiter) Profile() Profile {
	return Profile{Concurrency: f.concurrency, ChangeTime: 50 * time.Millisecond}
}

func (f waiter) Apply(ctx context.Context, in []kafka.Fetched) (out []Outcome, _ error) {
	for i := range in {
		o, err := f.handle(ctx, &in[i])
		if err != nil {
			return nil, err
		}
		out = append(out, o)
	}
	return out, nil
}

func (f waiter) plan() Plan {
	return Plan{
		Scale: Scale{Min: 1, Max: 1, Idle: time.Minute, Drain: 250 * time.Millisecond}, Function: "f", Version: "1",
		Digest: "1", Open: func(context.Context) (Function, error) { return f, nil },
	}
}

func windowDeps() runner.Deps {
	retry := deadletter.Retry{For: -1, MaxDelay: time.Hour}
	return runner.Deps{Settings: runner.Settings{MaxBytes: 1 << 20, Retry: retry}}
}

// pump passes messages through a window, as a sink does.
func pump(t *testing.T, f *Inline, in []kafka.Fetched) (all []Outcome) {
	t.Helper()
	for w := f.NewWindow(); len(in)+w.Len() > 0; {
		n := min(w.Room(), len(in))
		f.Expect(int64(len(in) - n))
		err := w.Add(t.Context(), in[:n])
		if in = in[n:]; err == nil {
			err = w.Wait(t.Context(), 100*time.Millisecond)
		}
		if err != nil {
			t.Fatal(err)
		}
		out, err := w.Take(t.Context(), w.Len())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, out...)
	}
	return all
}

func TestWindowKeepsAllSlotsBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var busy atomic.Int64
		d := &deployment{plan: waiter{128, func(_ context.Context, m *kafka.Fetched) (Outcome, error) {
			took := 50 * time.Millisecond
			if m.Offset%100 == 0 {
				took = 2 * time.Second
			}
			busy.Add(int64(took))
			time.Sleep(took)
			return Outcome{Action: Keep}, nil
		}}.plan()}
		began := time.Now()
		pump(t, d.inline(t, windowDeps()), input(20_000, func(i int) []byte { return someKey(i / 2) }).in)
		if took, ideal := time.Since(began), time.Duration(busy.Load()/128); took > ideal+3*time.Second {
			t.Errorf("the calls took %v, but the waiting alone takes %v", took, ideal)
		}
	})
}

// Instances grow from zero to the fleet's capacity. Lost ones are replaced, and keys keep their order (I4).
func TestAutoScaleFillsTheFleet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const total, keys, capacity = 20_000, 500, 5
		var mu sync.Mutex
		next, extras := map[string]int64{}, 0
		serve := func(_ context.Context, m *kafka.Fetched) (Outcome, error) {
			time.Sleep(50 * time.Millisecond)
			mu.Lock()
			defer mu.Unlock()
			if m.Offset/keys != next[string(m.Key)] {
				t.Errorf("message %d is out of order", m.Offset)
			}
			next[string(m.Key)]++
			return Outcome{Action: Keep}, nil
		}
		plan := waiter{8, serve}.plan()
		plan.Scale.Min, plan.Scale.Max, plan.Scale.Auto = 0, 256, true
		plan.OpenExtra = func(context.Context) (Function, error) {
			mu.Lock()
			defer mu.Unlock()
			if extras == capacity {
				return nil, ErrNoCapacity
			}
			extras++
			lostAt, free := time.Now().Add(12*time.Second), sync.OnceFunc(func() { mu.Lock(); extras--; mu.Unlock() })
			return waiter{8, func(ctx context.Context, m *kafka.Fetched) (Outcome, error) {
				if time.Now().After(lostAt) {
					free()
					return Outcome{}, ErrInstanceLost
				}
				return serve(ctx, m)
			}}, nil
		}
		f := (&deployment{plan: plan}).inline(t, windowDeps())
		for _, at := range []time.Duration{3 * time.Second, 20 * time.Second} {
			time.AfterFunc(at, func() {
				load := f.main.pool.load(0)
				isFull := load.Instances[""] == capacity+1 && load.InstancesWanted > capacity+1
				if !isFull || load.Limit != string(dispatch.LimitWorkers) {
					t.Errorf("after %v, the load is %v", at, load)
				}
			})
		}
		if out := pump(t, f, input(total, func(i int) []byte { return someKey(i % keys) }).in); len(out) != total {
			t.Errorf("%d of %d messages have passed", len(out), total)
		}
		time.Sleep(2 * time.Minute)
		if load := f.main.pool.load(0); len(load.Instances) > 0 {
			t.Errorf("the idle function has the load %v", load)
		}
	})
}

func TestNewVersionGetsRetriesAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &deployment{plan: away("1")}
		f, began := d.inline(t, windowDeps()), time.Now()
		time.AfterFunc(time.Hour, func() { d.change(func() { d.plan = always("2", Outcome{Action: Keep}) }) })
		out, err := f.Apply(t.Context(), input(100, someKey).in)
		if took := time.Since(began); err != nil || out[99].Action != Keep || took > time.Hour+time.Minute {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

// The second message has the failed row and another one. That row's later change must not overtake it.
func TestSkippedMessageBlocksItsOtherKeys(t *testing.T) {
	t.Parallel()
	plan := waiter{8, func(_ context.Context, m *kafka.Fetched) (Outcome, error) {
		if rowsIn(m)[0].N == 1 {
			return Outcome{Action: Fail, Reason: "bad"}, nil
		}
		return Outcome{Action: Keep}, nil
	}}.plan()
	deps := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}
	f, err := NewInline(t.Context(), deps, &Options{Plan: plan, Destination: true})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var in []kafka.Fetched
	for _, rows := range [][]testRow{{{ID: 1, N: 1}}, {{ID: 1}, {ID: 2}}, {{ID: 2}}, {{ID: 3}}} {
		m := streamMessage("t", rows...)
		in = append(in, kafka.Fetched{Topic: m.Topic, Value: m.Value, Headers: m.Headers})
	}
	if out, err := f.Apply(t.Context(), in); err != nil || !out[2].Skipped || out[3].Action != Keep {
		t.Errorf("got %+v, %v", out, err)
	}
}
