package schedule

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// modelTarget computes the time of plans. A change waits, and then needs one of the cores.
type modelTarget struct {
	wait, work, roundTrip time.Duration
	cores                 int
	// keys is the number of rows, and hotEvery the distance between two changes of one further row.
	keys, hotEvery int
	// transaction is the number of records between two cuts, or 0 for one.
	transaction int
}

func (m modelTarget) writeTime(writes, connections int) time.Duration {
	sharing := time.Duration(max(m.cores, connections)) * m.work / time.Duration(m.cores)
	return 2*m.roundTrip + time.Duration(writes)*max(m.wait+m.work, sharing)
}

func (m modelTarget) batch(r *rand.Rand) *Batch {
	const records = 10_000
	table, last := Table{Order: ByKey}, map[int]int{}
	for position := range records {
		key := r.IntN(m.keys)
		if m.hotEvery > 0 && position%m.hotEvery == 0 {
			key = -1
		}
		previous, ok := last[key]
		if !ok {
			previous = NoChange
		}
		last[key] = position
		table.Changes = append(table.Changes, Change{Position: position, Previous: previous})
	}
	canCut := func(position int) bool { return position%max(m.transaction, 1) == 0 }
	return &Batch{Tables: []Table{table}, End: records, CanCut: canCut}
}

// modelTask drives a tuner with a clock of its own.
type modelTask struct {
	tuner *Tuner
	rand  *rand.Rand
	now   time.Time
}

func newModelTask(connectionsMax int) *modelTask {
	return &modelTask{tuner: NewTuner(connectionsMax), rand: rand.New(rand.NewPCG(1, 2)), now: time.Unix(1e9, 0)}
}

// speedup writes batches, and returns how much faster that was than with one transaction for each.
func (k *modelTask) speedup(m modelTarget, batches int) float64 {
	began, serial := k.now, time.Duration(0)
	for range batches {
		b := m.batch(k.rand)
		serial += m.writeTime(b.distinctKeys(0), 1) + 2*m.roundTrip
		for from := 0; from < b.End; {
			from = k.writePart(m, b, from)
		}
	}
	return float64(serial) / float64(k.now.Sub(began))
}

func (k *modelTask) writePart(m modelTarget, b *Batch, from int) (next int) {
	plan, began := k.tuner.Plan(b, from, k.now), k.now
	if len(plan.Runs) == 0 {
		k.now = k.now.Add(m.writeTime(b.distinctKeys(from), 1) + 2*m.roundTrip)
		k.tuner.ObserveMerged(b.distinctKeys(from), 1, k.now.Sub(began), k.now)
		return b.End
	}
	type ending struct {
		run int
		at  time.Time
	}
	var endings []ending
	w := NewWindow(plan, plan.Width)
	for !w.IsOver() {
		for _, c := range w.Next(k.now) {
			endings = append(endings, ending{c.Run, k.now.Add(m.writeTime(len(c.Writes), plan.Width))})
		}
		slices.SortStableFunc(endings, func(a, b ending) int { return a.at.Compare(b.at) })
		k.now = endings[0].at
		w.Finish(endings[0].run, true, k.now)
		endings = endings[1:]
	}
	k.tuner.Observe(plan, w.Effort(), k.now.Sub(began), k.now)
	return plan.Runs[w.Committed()-1].To
}

const (
	near = 300 * time.Microsecond
	far  = 20 * time.Millisecond
	work = 30 * time.Microsecond
	cold = 2 * time.Millisecond
)

var (
	fast    = modelTarget{work: work, roundTrip: near, cores: 1, keys: 1e6}
	waiting = modelTarget{wait: cold, work: work, roundTrip: near, cores: 2, keys: 200_000}
)

func TestWidthFollowsTheBenefit(t *testing.T) {
	hot, distant, few, large := waiting, waiting, waiting, waiting
	hot.hotEvery, distant.roundTrip, few.keys, large.transaction = 3, far, 100, 1000
	for name, c := range map[string]struct {
		target                      modelTarget
		batches, widthMin, widthMax int
		speedupMin                  float64
	}{
		"one busy core":       {fast, 100, 1, 1, 0.97},
		"four cores":          {modelTarget{work: work, roundTrip: near, cores: 4, keys: 1e6}, 100, 4, 7, 3},
		"fast and distant":    {modelTarget{work: work, roundTrip: far, cores: 1, keys: 1e6}, 100, 1, 1, 0.95},
		"waiting":             {waiting, 2, 16, 16, 9},
		"waiting, a hot row":  {hot, 2, 16, 16, 8},
		"waiting and distant": {distant, 20, 8, 16, 6},
		"large transactions":  {large, 20, 8, 16, 4},
		"only hot rows":       {few, 100, 1, 1, 0.95},
	} {
		k := newModelTask(16)
		speedup := k.speedup(c.target, c.batches)
		if width := k.tuner.Width(); width < c.widthMin || width > c.widthMax || speedup < c.speedupMin {
			t.Errorf("%s: %d connections are %.2f times as fast as one", name, width, speedup)
		}
	}
}

func TestWidthFollowsAChangingTarget(t *testing.T) {
	k := newModelTask(12)
	k.speedup(fast, 300)
	k.now = k.now.Add(time.Minute)
	if speedup := k.speedup(waiting, 2); k.tuner.Width() != 12 || speedup < 7 {
		t.Errorf("after a quiet time, %d connections are %.2f times as fast as one", k.tuner.Width(), speedup)
	}
	if k.speedup(fast, 200); k.tuner.Width() != 1 {
		t.Errorf("a fast target keeps %d connections", k.tuner.Width())
	}
}

func TestTunerPausesAfterFailures(t *testing.T) {
	k := newModelTask(16)
	k.speedup(waiting, 2)
	b, failures := waiting.batch(k.rand), 0
	for plan := k.tuner.Plan(b, 0, k.now); len(plan.Runs) > 0; plan = k.tuner.Plan(b, 0, k.now) {
		k.tuner.Fail(plan, k.now)
		failures++
	}
	if failures != failuresMax {
		t.Errorf("the tuner gives up after %d failures", failures)
	}
	k.now = k.now.Add(longestPause)
	if k.speedup(waiting, 2); k.tuner.Width() != 16 {
		t.Errorf("the tuner returns to %d connections", k.tuner.Width())
	}
}

// A rare collision costs a short run in the task's own transaction, and no connections.
func TestCollisionShortensRuns(t *testing.T) {
	k := newModelTask(16)
	k.speedup(waiting, 2)
	const colliding = 1000
	b, from := waiting.batch(k.rand), 0
	for remedy := PlanAgain; remedy == PlanAgain; {
		plan := k.tuner.Plan(b, from, k.now)
		failed := slices.IndexFunc(plan.Runs, func(r Run) bool { return r.To > colliding })
		if failed < 0 {
			from = plan.End()
			continue
		}
		from, remedy = plan.Runs[failed].From, k.tuner.Collide(plan, failed, k.now)
		if size := plan.Runs[failed].To - from; remedy != PlanAgain && (remedy != WriteAlone || size > shortRunRecords) {
			t.Errorf("remedy %d for %d records", remedy, size)
		}
	}
	if speedup := k.speedup(waiting, 2); speedup < 9 {
		t.Errorf("afterwards, runs are %.2f times as fast as one connection", speedup)
	}
}

// A run cannot be shorter than its one transaction.
func TestCollisionInLargeTransaction(t *testing.T) {
	k, plan := newModelTask(16), Plan{Runs: []Run{{To: 5000}}, Width: 2}
	var remedies []Remedy
	for range 4 {
		remedies = append(remedies, k.tuner.Collide(plan, 0, k.now))
	}
	if !slices.Equal(remedies, []Remedy{PlanAgain, WriteAlone, WriteAlone, KeepOrder}) {
		t.Errorf("the remedies are %v", remedies)
	}
}

// Each run needs a statement for each table, which only slow writes repay.
func TestManyTablesNeedSlowWrites(t *testing.T) {
	for write, want := range map[time.Duration]int{work: 1, cold: 34} {
		if got := (costs{write: write, commit: near}).widthFor(10_000, 1000); got != want {
			t.Errorf("at %v a change: %d connections, want %d", write, got, want)
		}
	}
}
