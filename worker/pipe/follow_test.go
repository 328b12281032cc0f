package pipe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
	"github.com/millrace/millrace/worker/runner"
)

// versions is a pool whose function has versions: it looks that keys keep their order, and never go back to a version that was replaced.
type versions struct {
	t   *testing.T
	rnd *rand.Rand

	mu   sync.Mutex // guards: the rest
	last map[string]int64
	made map[string]int
	held map[string]bool
	open atomic.Int64
}

func (v *versions) plan(version int, s Scale, start func() error) Plan {
	return Plan{Scale: s, Function: "f", Version: fmt.Sprint(version), Digest: fmt.Sprint(version), Open: func(context.Context) (Function, error) {
		if err := start(); err != nil {
			return nil, err
		}
		v.open.Add(1)
		return inner{func(_ context.Context, in []kafka.Fetched) ([]Outcome, error) { return v.apply(version, in) }, func() { v.open.Add(-1) }}, nil
	}}
}

func (v *versions) apply(version int, in []kafka.Fetched) ([]Outcome, error) {
	v.mu.Lock()
	mine := map[string]bool{}
	for _, m := range in {
		k := string(m.Key)
		switch {
		case v.held[k] && !mine[k]:
			v.t.Errorf("two instances hold %s", k)
		case m.Offset <= v.last[k]:
			v.t.Errorf("%s: offset %d after %d", k, m.Offset, v.last[k])
		case version < v.made[k]:
			v.t.Errorf("%s: version %d after %d", k, version, v.made[k])
		}
		v.held[k], mine[k], v.last[k], v.made[k] = true, true, m.Offset, version
	}
	wait := rand.N(time.Duration(len(in)) * 200 * time.Microsecond)
	v.mu.Unlock()
	time.Sleep(wait)
	v.mu.Lock()
	defer v.mu.Unlock()
	out := make([]Outcome, len(in))
	for i, m := range in {
		delete(v.held, string(m.Key))
		out[i] = Outcome{Action: Keep, Reason: fmt.Sprint(m.Offset)}
	}
	return out, nil
}

// deployment is a function that a crew follows.
type deployment struct {
	deployed runner.Deployed
	mu       sync.Mutex // guards: the rest
	plan     Plan
	canary   Canary
}

func (d *deployment) options() *Options {
	return &Options{
		Plan: d.plan, Deployed: &d.deployed,
		Now:    func() (Plan, error) { d.mu.Lock(); defer d.mu.Unlock(); return d.plan, nil },
		Canary: func() Canary { d.mu.Lock(); defer d.mu.Unlock(); return d.canary },
		Shadow: func() (Plan, int64, error) { return Plan{}, 0, nil },
	}
}

func (d *deployment) change(f func()) {
	d.mu.Lock()
	f()
	d.mu.Unlock()
	d.deployed.Set(nil)
}

// always is a function's version that makes the same of all records.
func always(version string, o Outcome) Plan {
	return Plan{Scale: Scale{Min: 1, Max: 2, Idle: time.Hour, Drain: time.Second}, Function: "f", Version: version, Digest: version, Open: func(context.Context) (Function, error) {
		return inner{func(_ context.Context, in []kafka.Fetched) ([]Outcome, error) {
			return slices.Repeat([]Outcome{o}, len(in)), nil
		}, func() {}}, nil
	}}
}

// away is a function's version that fails all records, which may pass.
func away(version string) Plan {
	return always(version, Outcome{Action: Fail, Reason: "away", Retriable: true})
}

// inline runs what is deployed until the test ends.
func (d *deployment) inline(t *testing.T, deps runner.Deps) *Inline {
	t.Helper()
	deps.Logger, deps.Progress = slog.New(slog.DiscardHandler), runner.NewProgress()
	f, err := NewInline(t.Context(), deps, d.options())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	g, run := errgroup.WithContext(ctx)
	f.Run(run, g)
	t.Cleanup(func() {
		cancel()
		_ = g.Wait()
		f.Close()
	})
	return f
}

// Another name for what works already is the version that works, and no instance starts for it.
func TestSameUnderAnotherName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &deployment{plan: always("1", Outcome{Action: Keep})}
		f := d.inline(t, runner.Deps{})
		d.change(func() {
			d.plan.Version = "again"
			d.plan.Open = func(context.Context) (Function, error) { return nil, errors.New("it is started") }
		})
		synctest.Wait()
		m, used := d.deployed.Message(), f.main.Progress.Usage.Message()
		if m.Version != "again" || m.Error != "" || used.Version != "again" {
			t.Errorf("it works as %v, and is metered as %v", m, used)
		}
		if out, err := f.Apply(t.Context(), input(100, someKey).in); err != nil || out[99].Action != Keep {
			t.Error(err)
		}
	})
}

// Endless retries do not hold up a change of the canary: the task restarts with that change.
func TestChangesEndRetries(t *testing.T) {
	t.Parallel()
	canary := Canary{Version: "2", Digest: "2", Share: Whole / 2, Began: 1, Plan: func(*runner.Usage) (Plan, error) { return away("2"), nil }}
	for name, x := range map[string]struct {
		before Canary
		change func(*deployment)
	}{
		"canary":         {Canary{}, func(d *deployment) { d.canary = canary }},
		"canary's share": {canary, func(d *deployment) { d.canary.Share++ }},
		"canary's end":   {canary, func(d *deployment) { d.canary = Canary{} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := &deployment{plan: away("1"), canary: x.before}
				deps := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}
				deps.Settings.Retry = deadletter.Retry{For: 24 * time.Hour, MaxDelay: time.Hour}
				f, err := NewInline(t.Context(), deps, d.options())
				if err != nil {
					t.Fatal(err)
				}
				defer f.Close()
				ctx, cancel := context.WithCancel(t.Context())
				g, run := errgroup.WithContext(ctx)
				defer func() { cancel(); _ = g.Wait() }()
				f.Run(run, g)
				began := time.Now()
				time.AfterFunc(time.Hour, func() { d.change(func() { x.change(d) }) })
				_, err = f.Apply(run, input(100, someKey).in)
				if took := time.Since(began); !errors.Is(err, runner.ErrAgain) || took < time.Hour || took > time.Hour+time.Minute {
					t.Errorf("%v after %v, want the task to begin anew after an hour", err, took)
				}
			})
		})
	}
}

// I4: while versions take over, some in vain, and the scale changes, each key keeps its order and goes from one version to the next only; every batch is
// done, no sooner or later than the work takes, and nothing of an older version is left.
func TestSwitch(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 2))
				v := &versions{t: t, rnd: rnd, last: map[string]int64{}, made: map[string]int{}, held: map[string]bool{}}
				scale := func() Scale {
					s := Scale{Min: rnd.IntN(3), Max: 1 + rnd.IntN(6), Idle: time.Duration(10+rnd.IntN(90)) * time.Millisecond, Drain: 10 * time.Millisecond}
					s.Min = min(s.Min, s.Max)
					return s
				}
				start := func() error { time.Sleep(20 * time.Millisecond); return nil }
				p, err := newPool(t.Context(), v.plan(0, scale(), start), plainPool())
				if err != nil {
					t.Fatal(err)
				}
				defer p.close()
				changed := make(chan int)
				changes := rand.New(rand.NewPCG(seed, 3))
				go func() {
					version := 0
					for range 12 {
						time.Sleep(time.Duration(changes.IntN(80)) * time.Millisecond)
						switch changes.IntN(4) {
						case 0:
							s := Scale{Min: changes.IntN(3), Max: 3 + changes.IntN(6), Idle: 20 * time.Millisecond, Drain: 10 * time.Millisecond}
							p.rescale(s)
						case 1:
							bad := v.plan(99, p.scale, func() error { time.Sleep(5 * time.Millisecond); return errors.New("no") })
							if err := p.switchTo(t.Context(), bad, func() bool { return true }); err == nil {
								t.Error("a version that does not start took over")
							}
						default:
							version++
							if err := p.switchTo(t.Context(), v.plan(version, p.scale, start), func() bool { return true }); err != nil {
								t.Error(err)
							}
						}
					}
					changed <- version
				}()
				var all []*batch
				offset := int64(1)
				for range 60 {
					b := input(1+rnd.IntN(300), func(int) []byte { return someKey(rnd.IntN(40)) })
					for i := range b.in {
						b.in[i].Offset = offset
						offset++
					}
					p.submit(b, 0)
					all = append(all, b)
					time.Sleep(time.Duration(rnd.IntN(30)) * time.Millisecond)
				}
				version := <-changed
				b := input(100, someKey)
				for i := range b.in {
					b.in[i].Offset = offset
				}
				p.submit(b, 0)
				limit, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				for _, b := range append(all, b) {
					if err := p.wait(limit, b); err != nil {
						t.Fatal(err)
					}
				}
				for k, made := range v.made {
					if made != version {
						t.Errorf("%s is with version %d at last, want %d", k, made, version)
						break
					}
				}
				time.Sleep(time.Second)
				p.mu.Lock()
				count, least := p.instances.count(), p.scale.Min
				p.mu.Unlock()
				if open := v.open.Load(); int(open) != count || count != least {
					t.Errorf("%d instances are open and %d count, want %d", open, count, least)
				}
			})
		})
	}
}
