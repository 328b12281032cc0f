package schedule

import "time"

const (
	// After staleAfter without a measurement, a batch of at least probedRecordsMin begins with a short
	// run. Otherwise one transaction could take a whole batch into a target that has become slow.
	staleAfter       = 2 * time.Second
	probeRecords     = 32
	probedRecordsMin = 256
	// runTime is the usual time of a run. A plan has at most runsPerConnection runs for each connection.
	runTime           = 500 * time.Millisecond
	runsPerConnection = 4
	// leastPatience is also PostgreSQL's default wait before it looks for a deadlock.
	leastPatience = time.Second
	// slowWrite is the time for a change from which on a target waits, or works hard.
	slowWrite = 200 * time.Microsecond
	// failuresMax is the number of failed plans in a row after which the tuner pauses.
	failuresMax = 3
	// shortRunRecords is a size of runs for which the task's own transaction is cheap.
	shortRunRecords = 64
)

// Plan is the next part of a batch. Without runs, one transaction writes the rest of the batch.
type Plan struct {
	Runs  []Run
	Width int
	// Patience is the least time after which a window suspects a deadlock.
	Patience time.Duration
	// isTrial means that the search for the width measures the plan.
	isTrial bool
}

// End returns the position behind the plan's records.
func (p Plan) End() int { return p.Runs[len(p.Runs)-1].To }

func (p Plan) records() int { return p.End() - p.Runs[0].From }

// Tuner plans the runs of a task. It begins with one connection, and keeps further ones only while
// they make the target faster.
type Tuner struct {
	costs      costs
	measuredAt time.Time
	search     search
	// failures counts the failed plans in a row. The tuner plans no runs before resumeAt.
	failures int
	resumeAt time.Time
	// runRecordsMax limits the runs after a collision, and is 0 otherwise. collisions counts those in
	// a row that have come within shortRunRecords.
	runRecordsMax, collisions int
}

// NewTuner returns a tuner for at most so many connections.
func NewTuner(connectionsMax int) *Tuner {
	return &Tuner{search: search{widthMax: connectionsMax, width: 1}}
}

// Width returns the number of connections that have proved useful.
func (t *Tuner) Width() int { return t.search.width }

// MayUseRuns reports whether Plan may return runs for so many records.
func (t *Tuner) MayUseRuns(records int, now time.Time) bool {
	switch {
	case t.search.widthMax < 2 || now.Before(t.resumeAt):
		return false
	case t.isStale(now):
		return records >= probedRecordsMin
	}
	return t.costs.widthFor(records, 1) > 1
}

// IsFast reports whether the target is known to write quickly, so that small plans gain little.
func (t *Tuner) IsFast(now time.Time) bool { return !t.isStale(now) && t.costs.write < slowWrite }

func (t *Tuner) isStale(now time.Time) bool {
	return t.costs.commit == 0 || now.Sub(t.measuredAt) > staleAfter
}

// Plan returns the runs for the next records of a batch. All records before from are committed.
func (t *Tuner) Plan(b *Batch, from int, now time.Time) Plan {
	plan := t.choosePlan(b, from, now)
	plan.Patience = leastPatience + patienceFactor*t.costs.commit
	return plan
}

func (t *Tuner) choosePlan(b *Batch, from int, now time.Time) Plan {
	left := b.End - from
	if !t.MayUseRuns(left, now) {
		return Plan{}
	}
	if t.isStale(now) {
		return Plan{Runs: b.Cut(from, probeRecords, 1), Width: 1}
	}
	useful := t.costs.widthFor(left, len(b.Tables))
	if t.search.isDue(now) && !t.mergingWins(b, t.usualPlan(b, from, min(t.search.widthMax, useful))) {
		if width, records, ok := t.search.nextTrial(t.costs, b, from, now); ok {
			return Plan{Runs: b.Cut(from, records, width), Width: width, isTrial: true}
		}
	}
	width := min(t.search.width, useful)
	if width == 1 && left <= runsPerConnection*t.costs.runRecords(runTime, 1) {
		return Plan{}
	}
	if plan := t.usualPlan(b, from, width); !t.mergingWins(b, plan) {
		return plan
	}
	return Plan{}
}

// usualPlan returns the runs for so many connections outside a trial.
func (t *Tuner) usualPlan(b *Batch, from, width int) Plan {
	size := t.costs.runRecords(runTime, width)
	if t.runRecordsMax > 0 {
		size = min(size, t.runRecordsMax)
	}
	round := width * size
	rounds := min(runsPerConnection, (b.End-from+round-1)/round)
	return Plan{Runs: b.Cut(from, rounds*round, rounds*width), Width: width}
}

// mergingWins reports whether one transaction for the rest of the batch needs clearly less time for a
// record than a plan. It writes each key only once.
func (t *Tuner) mergingWins(b *Batch, plan Plan) bool {
	from := plan.Runs[0].From
	merged := float64(t.costs.write) * float64(b.distinctKeys(from)) / float64(b.End-from)
	planned := float64(t.costs.estimate(plan.Runs, plan.Width)) / float64(plan.records())
	return merged < 0.8*planned
}

// Observe notes a plan whose runs have all committed in so much time.
func (t *Tuner) Observe(plan Plan, effort Effort, took time.Duration, now time.Time) {
	t.costs.learn(effort)
	t.measuredAt, t.failures, t.collisions = now, 0, 0
	t.runRecordsMax *= 2
	if t.runRecordsMax > t.costs.runRecords(runTime, t.search.width) {
		t.runRecordsMax = 0
	}
	if plan.isTrial {
		t.search.observe(float64(plan.records())/took.Seconds(), took, t.costs, now)
	} else {
		t.search.watch(t.costs)
	}
}

// ObserveMerged notes a single transaction with so many writes to so many tables.
func (t *Tuner) ObserveMerged(writes, tables int, took time.Duration, now time.Time) {
	if writes >= probeRecords {
		// Its commit counts as a second command.
		t.costs.learn(Effort{Writes: writes, Statements: tables, WriteCommands: 2, Writing: took})
		t.measuredAt = now
		t.search.watch(t.costs)
	}
}

// Fail notes a plan that has ended early, for another reason than a collision.
func (t *Tuner) Fail(plan Plan, now time.Time) {
	t.search.narrow(plan.Width, now)
	t.failures++
	if t.failures >= failuresMax {
		t.resumeAt = t.search.nextAt
	}
}

// Remedy is the answer to a collision.
type Remedy uint8

const (
	// WriteAlone means that the task's own transaction writes the run in the source's order.
	WriteAlone Remedy = iota
	// PlanAgain means that the next plan has shorter runs, so that less is written alone.
	PlanAgain
	// KeepOrder is WriteAlone for frequent collisions. The run's tables then get the order InOrder.
	KeepOrder
)

// Collide notes that the server has refused a run because of another row, as when two rows swap
// unique values. Fewer connections would not help. Shorter runs lose less work at the next collision.
func (t *Tuner) Collide(plan Plan, failed int, now time.Time) Remedy {
	run, before := plan.Runs[failed], t.runRecordsMax
	t.runRecordsMax, t.measuredAt = max(runRecordsMin, (run.To-run.From)/8), now
	if run.To-run.From > shortRunRecords && (before == 0 || t.runRecordsMax < before) {
		return PlanAgain
	}
	t.collisions++
	if run.From-plan.Runs[0].From >= shortRunRecords {
		t.collisions = 0
	}
	if t.collisions > failuresMax { // KeepOrder has not helped
		t.Fail(plan, now)
	}
	if t.collisions >= failuresMax {
		return KeepOrder
	}
	return WriteAlone
}
