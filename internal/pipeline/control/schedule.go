package control

import (
	"cmp"
	"slices"
	"time"
)

const (
	// largeSeconds is the time that the comparison of a large table takes at least, at the full rate.
	largeSeconds = 30
	// A comparison may wait for delayMax, and for the time that delayPasses comparisons of all tables take.
	delayMax    = 10 * time.Minute
	delayPasses = 4
)

// Task is a copy with an open order.
type Task struct {
	ID ID
	Copy
	// Lag is that of the copy's stream. Only a check has it.
	Lag time.Duration `json:"stream_lag,omitempty"`
}

// Lane is a queue of jobs. Lanes run beside each other, and each runs one batch at a time.
type Lane struct {
	Class Class
	// Target is set for Urgent, so that a target which hangs does not delay the recovery of another.
	// Other lanes have one while a job for that target is stuck.
	Target string
	// HasSuspects marks a lane of copies that may be wrong. They must not wait behind a yielding sweep.
	HasSuspects bool
	// HasSurveys marks the lane that updates the indexes of large tables beside their long sweeps.
	HasSurveys bool
	// Aside numbers the stuck jobs that have left the lane, from 1.
	Aside int
}

func (l Lane) isPaced() bool { return l.Class == SmallTables || l.Class == LargeTables }

// Class is the kind of a lane.
type Class int

const (
	// SmallTables and LargeTables share the rate. So a comparison of hours holds up no small table.
	SmallTables Class = iota
	LargeTables
	// Urgent has the work for gaps, damage and users. The default rate does not apply to it.
	Urgent
	// Replacements has the orders for new connectors.
	Replacements
	// ChangedKeys has the checks of changed keys, and their repairs.
	ChangedKeys
)

// Batch has the waiting jobs of a lane, in their order.
type Batch struct {
	Lane  Lane
	Tasks []Task
	// RowsPerSecond is the highest rate that Grant allows.
	RowsPerSecond int
	// KeysMax limits the changes of each source in a round of checks. Admit sets it.
	KeysMax int
}

// IsRoutine reports whether the batch has only periodic comparisons, which can wait.
func (b Batch) IsRoutine() bool {
	return !slices.ContainsFunc(b.Tasks, func(t Task) bool {
		return t.Cause != "" || t.Order.Action == Check && t.Recent.HasBacklog
	})
}

func (p *Pipeline) tasks(condition func(ID, Copy) bool) (tasks []Task) {
	for _, id := range p.Select(condition) {
		tasks = append(tasks, Task{ID: id, Copy: p.copies[id]})
	}
	return tasks
}

// rows estimates the size of a table. It is the same for all copies, so that they share a lane.
func (p *Pipeline) rows(id ID) (rows int64) {
	for i := range p.view.Streams {
		if s := &p.view.Streams[i]; s.Source == id.Source {
			rows = max(rows, s.Tables[id.Table].Rows)
		}
	}
	return rows
}

func (p *Pipeline) isLarge(id ID, _ Copy) bool {
	return p.rows(id) > int64(p.view.RowsPerSecond)*largeSeconds
}

func (p *Pipeline) laneOf(t Task) Lane {
	isUrgent := t.Cause != "" && t.Cause != Differs || t.Answer != ""
	switch {
	case t.Order.Action == Replace:
		return Lane{Class: Replacements}
	case isUrgent && !t.AwaitsUser():
		return Lane{Class: Urgent, Target: t.ID.Target}
	case p.isLarge(t.ID, t.Copy) && t.Order.Action == Survey:
		return Lane{Class: LargeTables, HasSurveys: true}
	case p.isLarge(t.ID, t.Copy):
		return Lane{Class: LargeTables, HasSuspects: !p.canWait(t.ID, t.Copy)}
	}
	return Lane{Class: SmallTables, HasSuspects: !p.canWait(t.ID, t.Copy)}
}

// Schedule sorts the open jobs into batches. Work on wrong copies comes first, and then the tables
// that have waited longest. It leaves out the orders that isTaken selects, and yielding orders.
// Stuck targets get lanes of their own.
func (p *Pipeline) Schedule(isTaken func(ID, Order) bool, stuck ...string) (batches []Batch) {
	tasks := p.tasks(func(id ID, c Copy) bool { return c.Order.IsJob() && !isTaken(id, c.Order) && !p.isDeferred(id, c) })
	rank := func(t Task) int {
		if t.Cause != "" && !t.AwaitsUser() || t.Excused {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(tasks, func(a, b Task) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), a.Compared.Compare(b.Compared), cmp.Compare(p.rows(a.ID), p.rows(b.ID)))
	})
	for _, t := range tasks {
		lane := p.laneOf(t)
		if lane.isPaced() && slices.Contains(stuck, t.ID.Target) {
			lane.Target = t.ID.Target
		}
		at := slices.IndexFunc(batches, func(b Batch) bool { return b.Lane == lane })
		if at < 0 {
			at, batches = len(batches), append(batches, Batch{Lane: lane, RowsPerSecond: p.rateOf(lane)})
		}
		batches[at].Tasks = append(batches[at].Tasks, t)
	}
	return append(batches, p.scheduleChecks(isTaken)...)
}

func (p *Pipeline) rateOf(lane Lane) int {
	if !lane.isPaced() {
		return 0
	}
	return p.view.RowsPerSecond
}

// Overdue returns the copies whose comparison was ordered too long ago. stuck has the time since
// which some comparisons have made no progress. The size of the sweep does not excuse that.
func (p *Pipeline) Overdue(now time.Time, stuck map[ID]time.Time) []Task {
	limit := delayMax.Seconds() + delayPasses*(float64(len(p.copies))+p.SweepTime().Seconds())
	return p.tasks(func(id ID, c Copy) bool {
		since, isStuck := stuck[id]
		isLate := now.Sub(c.Order.Issued).Seconds() > limit || isStuck && now.Sub(since) > delayMax
		return c.Order.Action == Compare && isLate
	})
}
