package pipe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// cage is a crew whose function has versions: the canary is of a kind that fails, crashes, hangs or does not start.
type cage struct {
	t *testing.T

	mu      sync.Mutex // guards: the rest
	rnd     *rand.Rand
	current int
	want    Canary
	last    map[string]int64
	held    map[string]bool
	open    int
}

// illnesses are what can be wrong with a canary.
var illnesses = []string{"none", "fails", "routes", "crashes", "hangs", "does not start", "dies"}

func (g *cage) plan(version int, ill string) Plan {
	return Plan{Scale: Scale{Min: 1, Max: 3, Idle: time.Second, Drain: 10 * time.Millisecond}, Function: "f", Version: fmt.Sprint(version), Digest: fmt.Sprint(version), Open: func(context.Context) (Function, error) {
		time.Sleep(10 * time.Millisecond)
		if ill == "does not start" {
			return nil, errors.New("no")
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.open++
		return inner{func(ctx context.Context, in []kafka.Fetched) ([]Outcome, error) {
			return g.apply(ctx, version, ill, in)
		}, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.open--
		}}, nil
	}}
}

func (g *cage) apply(ctx context.Context, version int, ill string, in []kafka.Fetched) ([]Outcome, error) {
	g.mu.Lock()
	mine := map[string]bool{}
	for _, m := range in {
		k := string(m.Key)
		if g.held[k] && !mine[k] {
			g.t.Errorf("two instances hold %s", k)
		}
		g.held[k], mine[k] = true, true
	}
	wait, chance := time.Duration(g.rnd.IntN(len(in)*100))*time.Microsecond, g.rnd.IntN(4)
	g.mu.Unlock()
	time.Sleep(wait)
	if ill == "hangs" && chance == 0 {
		select { // until function.batch.timeout.ms, or until it is taken back
		case <-ctx.Done():
		case <-time.After(3 * time.Second):
			ill, chance = "crashes", 0
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for k := range mine {
		delete(g.held, k)
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case ill == "crashes" && chance == 0:
		return nil, fmt.Errorf("%w: it crashed", ErrBroken)
	case ill == "dies" && chance == 0:
		return nil, errors.New("it does not start any more")
	}
	out := make([]Outcome, len(in))
	for i, m := range in {
		switch {
		case ill == "fails" && m.Offset%7 == 0:
			out[i] = Outcome{Action: Fail, Reason: "by the canary"}
			continue
		case ill == "routes" && m.Offset%7 == 0:
			out[i] = Outcome{Action: Replace, Records: []kafka.Message{{Topic: "elsewhere"}}}
			continue
		}
		seen := fmt.Sprint(version, " ", ill, " ", string(m.Key)) // of the canary or of who does what it fails
		if m.Offset <= g.last[seen] {
			g.t.Errorf("%s: offset %d after %d", seen, m.Offset, g.last[seen])
		}
		g.last[seen] = m.Offset
		out[i] = Outcome{Action: Keep, Reason: fmt.Sprint(version)}
	}
	return out, nil
}

// I1, I4, I5: whatever a canary does, and however its share changes, is promoted or taken back, each key keeps its order, is in one hand at a time, and each record is done by a version
// that can do it. Nothing of it is left.
func TestCanary(t *testing.T) {
	t.Parallel()
	for seed := range uint64(21) {
		ill := illnesses[int(seed)%len(illnesses)]
		t.Run(fmt.Sprint(ill, " ", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { keepCanary(t, seed, ill) })
		})
	}
}

func keepCanary(t *testing.T, seed uint64, ill string) {
	g := &cage{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), last: map[string]int64{}, held: map[string]bool{}, current: 1}
	rnd := rand.New(rand.NewPCG(seed, 2))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	changed, deployed := make(chan struct{}, 1), &runner.Deployed{}
	c := &crew{
		door: make(chan struct{}, 1),
		Deps: runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}, routes: map[string]bool{"out": true},
		opts: Options{
			Deployed: deployed,
			Now: func() (Plan, error) {
				g.mu.Lock()
				defer g.mu.Unlock()
				return g.plan(g.current, ""), nil
			},
			Canary: func() Canary {
				g.mu.Lock()
				defer g.mu.Unlock()
				return g.want
			},
		},
	}
	var err error
	c.pool, err = newPool(ctx, g.plan(1, ""), plainPool())
	if err != nil {
		t.Fatal(err)
	}
	deployed.Works("f", "1")
	followed := make(chan error, 1)
	go func() { followed <- c.follow(ctx, changed) }()
	tell := func(change func()) {
		g.mu.Lock()
		change()
		g.mu.Unlock()
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	version := 1
	var all []*batch
	offset := int64(1)
	for i := range 80 {
		switch rnd.IntN(8) {
		case 0, 1, 2:
			tell(func() {
				if g.want.Share == 0 {
					version++
					v := version
					g.want = Canary{Version: fmt.Sprint(v), Digest: fmt.Sprint(v), Began: int64(i), Plan: func(*runner.Usage) (Plan, error) {
						return g.plan(v, ill), nil
					}}
				}
				g.want.Share = 1 + uint32(rnd.IntN(Whole-1))
			})
		case 3:
			tell(func() { g.want = Canary{} })
		case 4:
			tell(func() {
				if g.want.Share > 0 {
					g.current, g.want = version, Canary{}
				}
			})
		}
		b := input(1+rnd.IntN(200), func(int) []byte { return someKey(rnd.IntN(40)) })
		for i := range b.in {
			b.in[i].Offset = offset
			offset++
		}
		if err := c.submit(t.Context(), b, 0); err != nil {
			t.Error(err)
		}
		all = append(all, b)
		time.Sleep(time.Duration(rnd.IntN(30)) * time.Millisecond)
	}
	limit, stop := context.WithTimeout(ctx, 10*time.Minute)
	defer stop()
	for _, b := range all {
		if err := c.wait(limit, b); err != nil {
			t.Fatal(err)
		}
		for i := range b.outcomes {
			if !c.fits(&b.outcomes[i]) {
				t.Fatalf("record %d: %+v", b.in[i].Offset, b.outcomes[i])
			}
		}
	}
	// At last one that is well has exactly its share, and is counted.
	tell(func() {
		g.want = Canary{Version: "99", Digest: "99", Began: 99, Share: 3000, Plan: func(*runner.Usage) (Plan, error) { return g.plan(99, ""), nil }}
	})
	time.Sleep(time.Second)
	b := input(1000, someKey)
	for i := range b.in {
		b.in[i].Offset = offset
	}
	if err := c.submit(t.Context(), b, 0); err != nil {
		t.Error(err)
	}
	if err := c.wait(limit, b); err != nil {
		t.Fatal(err)
	}
	n := uint64(0)
	for i := range b.in {
		own := b.outcomes[i].Reason == "99"
		if own != inShare(&b.in[i], 3000) {
			t.Fatalf("key %s went through %s", b.in[i].Key, b.outcomes[i].Reason)
		}
		if own {
			n++
		}
	}
	if m := deployed.Message().Canary; m.Records != n || m.Worse != 0 || m.Error != "" || m.Share != 3000 || n < 250 || n > 350 {
		t.Errorf("%d records went through it: %v", n, m)
	}
	cancel()
	if err := <-followed; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	c.close()
	if g.open != 0 {
		t.Errorf("%d instances are left", g.open)
	}
}

// A canary is promoted while the task starts. The first record already goes through it.
func TestCanaryPromotedDuringStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &deployment{plan: always("1", Outcome{Action: Keep, Reason: "old"})}
		options := d.options()
		d.change(func() { d.plan = always("2", Outcome{Action: Keep, Reason: "promoted"}) })
		deps := runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}
		f, err := NewInline(t.Context(), deps, options)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if out, err := f.Apply(t.Context(), input(1, someKey).in); err != nil || out[0].Reason != "promoted" {
			t.Errorf("got %v, %v", out, err)
		}
	})
}

// A canary that hangs is taken back, and its function is not asked again: the answer to what was broken off may still come.
func TestCanaryIsCutOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hangs := away("2")
		hangs.Open = func(context.Context) (Function, error) {
			return inner{func(ctx context.Context, _ []kafka.Fetched) ([]Outcome, error) {
				if ctx.Err() != nil {
					t.Error("it is asked after it was taken back")
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}, func() {}}, nil
		}
		canary := Canary{Version: "2", Digest: "2", Share: Whole, Began: 1}
		canary.Plan = func(*runner.Usage) (Plan, error) { return hangs, nil }
		d := &deployment{plan: always("1", Outcome{Action: Keep, Reason: "current"}), canary: canary}
		f, err := NewInline(t.Context(), runner.Deps{Logger: slog.New(slog.DiscardHandler), Progress: runner.NewProgress()}, d.options())
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		ctx, cancel := context.WithCancel(t.Context())
		g, run := errgroup.WithContext(ctx)
		defer func() { cancel(); _ = g.Wait() }()
		f.Run(run, g)
		time.AfterFunc(time.Minute, func() { d.change(func() { d.canary = Canary{} }) })
		if out, err := f.Apply(run, input(1000, someKey).in); err != nil || out[999].Reason != "current" {
			t.Error(err)
		}
	})
}

// A canary answers for what it fails and the current version can do, but not for what may pass later: a service was away, and is there again.
func TestCanaryIsNotToBlame(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		retriable bool
		worse     uint64
	}{"fails": {false, 100}, "a service is away": {true, 0}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := &deployment{plan: always("1", Outcome{Action: Keep}), canary: Canary{Version: "2", Digest: "2", Share: Whole, Began: 1, Plan: func(*runner.Usage) (Plan, error) {
					return always("2", Outcome{Action: Fail, Reason: "no", Retriable: x.retriable}), nil
				}}}
				if out, err := d.inline(t, runner.Deps{}).Apply(t.Context(), input(100, someKey).in); err != nil || out[99].Action != Keep {
					t.Error(err)
				}
				if m := d.deployed.Message().Canary; m.Records != 100 || m.Worse != x.worse {
					t.Errorf("of %d records %d count against it, want %d of 100", m.Records, m.Worse, x.worse)
				}
			})
		})
	}
}

// The function's scale is the canary's, too, also while it runs.
func TestCanaryScales(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &deployment{plan: always("1", Outcome{Action: Keep}), canary: Canary{Version: "2", Digest: "2", Share: Whole / 2, Began: 1, Plan: func(*runner.Usage) (Plan, error) {
			return always("2", Outcome{Action: Keep}), nil
		}}}
		f := d.inline(t, runner.Deps{})
		for _, s := range []Scale{{Min: 3, Max: 5}, {Min: 1, Max: 1}} {
			s.Idle, s.Drain = time.Hour, time.Second
			d.change(func() { d.plan.Scale = s })
			synctest.Wait()
			if n := d.deployed.Message().Canary.Usage.Instances; n != int32(s.Min) {
				t.Errorf("the canary has %d instances, want %d", n, s.Min)
			}
			if _, err := f.Apply(t.Context(), input(1000, someKey).in); err != nil {
				t.Error(err)
			}
		}
	})
}
