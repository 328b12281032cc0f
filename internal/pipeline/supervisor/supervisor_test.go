package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/internal/pipeline/control"
)

var orders = control.ID{Source: "db", Target: "copy", Table: "orders"}

// world is a pipeline in memory, with one copy of 1,000 rows.
type world struct {
	sync.Mutex
	stream   control.Stream
	revision string
	// wrong has the rows that differ.
	wrong                       control.Counts
	comparisons, repairs, loads int
	served                      uint64
	deaf, hangs, panics         bool
	stored                      map[control.ID]control.Copy
	// storeTime is how long a state takes to become durable, and durableAt when the last one does.
	storeTime time.Duration
	durableAt time.Time
}

func newWorld() *world {
	return &world{stored: map[control.ID]control.Copy{}, stream: control.Stream{
		Source: orders.Source, Target: orders.Target, Connectors: control.Connectors{Source: "a", Sink: "b"},
		Running: true, Tables: map[string]control.TableFacts{orders.Table: {State: control.TableStreaming}},
	}}
}

func (w *world) locked(f func()) {
	w.Lock()
	defer w.Unlock()
	f()
}

func (w *world) Observe() (view control.View, revision string, exists bool) {
	w.locked(func() { view.Streams, revision = []control.Stream{w.stream}, w.revision })
	policy := control.Policy{Every: 10 * time.Minute, Compares: true, Repairs: true}
	view.Every, view.Describe = policy.Every, func(control.ID) (control.Policy, string, bool) { return policy, "", true }
	return view, revision, true
}

func (w *world) Record([]control.Transition) {}

func (w *world) Put(id control.ID, c control.Copy) {
	w.locked(func() { w.stored[id], w.durableAt = c, time.Now().Add(w.storeTime) })
}

func (w *world) IsStored(control.ID) (is bool) {
	w.locked(func() { is = !time.Now().Before(w.durableAt) })
	return is
}

func (w *world) Send(_ context.Context, m control.Message) error {
	w.Lock()
	defer w.Unlock()
	if w.deaf {
		return errors.New("no answer")
	}
	for _, task := range m.Reloads {
		if task.Order.ID > w.served {
			w.served, w.loads, w.wrong = task.Order.ID, w.loads+1, control.Counts{}
		}
	}
	if m.CloseGap != "" {
		w.stream.Gap = control.Gap{}
	}
	if m.Token != 0 {
		w.stream.Marker = control.Marker{Passed: m.Token, Checked: m.Token, Order: w.served}
	}
	return nil
}

func (w *world) compare() control.Outcome {
	w.Lock()
	defer w.Unlock()
	w.comparisons++
	if w.panics {
		panic("a bug")
	}
	if w.wrong.Total() == 0 {
		return control.Outcome{Verdict: control.Equal, Complete: true}
	}
	found := control.Difference{Counts: w.wrong, CopyRows: 1000, ByKeys: true, Summary: "differs"}
	return control.Outcome{Verdict: control.Different, Found: found}
}

func (w *world) Work(ctx context.Context, job *Job, batch control.Batch) {
	var hangs bool
	if w.locked(func() { hangs, w.hangs = w.hangs, false }); hangs {
		<-ctx.Done()
		return
	}
	if repair, follows := job.Report(batch.Tasks[0], w.compare()); follows && job.Clear(ctx, repair) {
		w.locked(func() { w.repairs, w.wrong = w.repairs+1, control.Counts{} })
		job.Report(repair, w.compare())
	}
}

func (w *world) config() Config {
	c := Config{Pipeline: w, States: w, Log: slog.New(slog.DiscardHandler)}
	c.NewToken = func(passed int64) int64 { return control.NextToken(passed, time.Now()) }
	w.locked(func() { c.Copies = maps.Clone(w.stored) })
	return c
}

// expect lets time pass, and then checks the copy's phase and the work so far.
func (w *world) expect(t *testing.T, after time.Duration, phase control.Phase, comparisons, repairs, loads int) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	w.Lock()
	defer w.Unlock()
	got := []any{w.stored[orders].Phase, w.comparisons, w.repairs, w.loads}
	want := []any{phase, comparisons, repairs, loads}
	if !slices.Equal(got, want) {
		t.Fatalf("phase, comparisons, repairs and loads are %v, want %v", got, want)
	}
}

func (w *world) loseLog(wrong control.Counts) {
	w.locked(func() { w.wrong, w.stream.Gap = wrong, control.Gap{ID: time.Now().String(), LostLog: true} })
}

// supervised runs a test with a supervisor that has compared the copy once.
func supervised(t *testing.T, test func(*testing.T, *world, *Supervisor)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		s := Start(t.Context(), w.config())
		t.Cleanup(s.Wait)
		w.expect(t, time.Second, control.Streaming, 1, 0, 0)
		test(t, w, s)
	})
}

func theCopy(*control.Pipeline) ([]control.ID, error) { return []control.ID{orders}, nil }

func TestComparisonsFollowTheirPauseAndDoubts(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, s *Supervisor) {
		w.expect(t, 9*time.Minute, control.Streaming, 1, 0, 0)
		w.expect(t, 2*time.Minute, control.Streaming, 2, 0, 0)
		s.Tell(orders, control.Input{Doubted: time.Now()})
		w.expect(t, 2*time.Second, control.Streaming, 3, 0, 0)
	})
}

func TestRepairWaitsUntilItsOrderIsDurable(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, _ *Supervisor) {
		w.locked(func() { w.storeTime = 5 * time.Second })
		w.loseLog(control.Counts{Missing: 1})
		w.expect(t, 4*time.Second, control.Repairing, 2, 0, 0)
		w.expect(t, 4*time.Second, control.Streaming, 3, 1, 0)
		if view, _, _ := w.Observe(); view.Streams[0].Gap.ID != "" {
			t.Error("the gap is still open")
		}
	})
}

func TestNewGapWithdrawsARepair(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, _ *Supervisor) {
		w.locked(func() { w.storeTime = 5 * time.Second })
		w.loseLog(control.Counts{Missing: 1})
		w.expect(t, 2*time.Second, control.Repairing, 2, 0, 0)
		w.loseLog(control.Counts{Extra: 1000})
		w.expect(t, 30*time.Second, control.NeedsConfirmation, 3, 0, 0)
	})
}

func TestNewLeaderFinishesAReload(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, s *Supervisor) {
		w.locked(func() { w.deaf, w.storeTime = true, time.Second })
		if err := s.Request(t.Context(), control.ReloadTable, theCopy); err != nil || !w.IsStored(orders) {
			t.Fatal("the request is not stored:", err)
		}
		s.Stop()
		if err := s.Request(t.Context(), control.ReloadTable, theCopy); !errors.Is(err, ErrStopped) {
			t.Fatal(err)
		}
		t.Cleanup(Start(t.Context(), w.config()).Wait)
		w.expect(t, time.Minute, control.Reloading, 1, 0, 0)
		w.locked(func() { w.deaf = false })
		w.expect(t, time.Minute, control.Streaming, 1, 0, 1)
	})
}

func TestBarrierPassesOnlyAfterTheUsersRepair(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, s *Supervisor) {
		barrier := control.Barrier{Token: 1, Level: control.CopiesRight}
		w.loseLog(control.Counts{Extra: 1000})
		w.expect(t, 5*time.Second, control.NeedsConfirmation, 2, 0, 0)
		if arrival := s.Check(barrier, time.Now()); arrival.Pending != control.WrongCopies {
			t.Fatalf("%+v", arrival)
		}
		w.expect(t, 5*time.Second, control.NeedsConfirmation, 3, 0, 0)
		err := s.Repair(t.Context(), []control.ID{orders}, func(job *Job, tasks []control.Task) {
			w.expect(t, time.Minute, control.Comparing, 3, 0, 0) // no lane takes the order
			w.Work(t.Context(), job, control.Batch{Tasks: tasks})
		})
		w.expect(t, 5*time.Second, control.Streaming, 5, 1, 0)
		if arrival := s.Check(barrier, time.Now()); err != nil || !arrival.Passed() {
			t.Fatal(arrival, err)
		}
	})
}

func TestUsersRepairContinuesAfterAHalt(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, s *Supervisor) {
		w.loseLog(control.Counts{Extra: 1000})
		w.expect(t, 5*time.Second, control.NeedsConfirmation, 2, 0, 0)
		w.locked(func() { w.stream.Running = false })
		if s.Repair(t.Context(), []control.ID{orders}, nil) == nil {
			t.Fatal("the repair succeeds without a running sink")
		}
		w.locked(func() { w.stream.Running = true })
		w.expect(t, 5*time.Second, control.Streaming, 4, 1, 0)
	})
}

func TestJobsThatHangOrPanicAreRepeated(t *testing.T) {
	supervised(t, func(t *testing.T, w *world, s *Supervisor) {
		w.locked(func() { w.hangs = true })
		w.expect(t, time.Hour, control.Streaming, 1, 0, 0)
		s.Read(func(p *control.Pipeline) {
			if len(p.Overdue(time.Now(), nil)) != 1 {
				t.Error("the comparison is not overdue")
			}
		})
		w.locked(func() { w.revision, w.panics = "changed", true })
		w.expect(t, roundPause+3*time.Second, control.Streaming, 2, 0, 0)
		w.locked(func() { w.panics = false })
		w.expect(t, time.Minute, control.Streaming, 3, 0, 0)
	})
}

func TestFleetFollowsThePipelines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fleet Fleet
		var exists atomic.Bool
		var runs, forgotten atomic.Int32
		go fleet.Lead(t.Context(), Term{
			Names:  func() []string { return map[bool][]string{true: {"shop"}}[exists.Load()] },
			Forget: func(string) { forgotten.Add(1) },
			Configure: func(string) Config {
				c, run := newWorld().config(), func(context.Context, *Supervisor) { runs.Add(1) }
				c.Chores = []Chore{{Run: run, Pause: time.Minute, EndsWithRevision: true}}
				return c
			},
		})
		synctest.Wait()
		exists.Store(true)
		first := fleet.Get("shop")
		if fleet.Remove("shop"); first == nil || fleet.Get("shop") == first {
			t.Fatal("a new pipeline has no supervisor of its own")
		}
		time.Sleep(125 * time.Second)
		exists.Store(false)
		time.Sleep(time.Hour)
		if fleet.Get("shop") != nil || runs.Load() != 2 || forgotten.Load() != 2 {
			t.Errorf("%d runs of the chore, %d pipelines forgotten", runs.Load(), forgotten.Load())
		}
	})
}

func TestChoresOfPipelinesAreSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const pipelines = 100
		var runs atomic.Int32
		for range pipelines {
			c := newWorld().config()
			c.Chores = []Chore{{Run: func(context.Context, *Supervisor) { runs.Add(1) }, Pause: 30 * time.Second}}
			Start(t.Context(), c)
		}
		var total, most int32
		for range 31 {
			time.Sleep(time.Second)
			n := runs.Swap(0)
			total, most = total+n, max(most, n)
		}
		if total != pipelines || most > pipelines/2 {
			t.Errorf("%d chores have run, %d of them in one second", total, most)
		}
	})
}

func TestSupervisorOfALargeFleetRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		var runs atomic.Int64
		config := w.config()
		config.fleetSize = func() int64 { return 1000 }
		config.Chores = []Chore{{Pause: time.Second, Run: func(context.Context, *Supervisor) { runs.Add(1) }}}
		s := Start(t.Context(), config)
		t.Cleanup(s.Wait)
		w.expect(t, time.Minute, control.Streaming, 1, 0, 0)
		if n := runs.Load(); n < 7 || n > 21 {
			t.Errorf("the chore ran %d times in an idle minute, want 7 to 21", n)
		}

		w.loseLog(control.Counts{Missing: 1})
		w.expect(t, restMax+time.Second, control.Streaming, 3, 1, 0)

		time.Sleep(time.Minute)
		w.loseLog(control.Counts{Missing: 1})
		s.Refresh() // a status request ends the rest
		w.expect(t, 2*time.Second, control.Streaming, 5, 2, 0)
	})
}
