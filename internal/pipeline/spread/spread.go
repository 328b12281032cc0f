// Package spread decides when the sources of a pipeline spread over several tasks of a target. It is pure.
//
// Spread tasks only write rows. All else needs the target's single task: table events, schema changes,
// contracts and held rows. A task reports which of the two it needs, and the leader changes the
// number of tasks. Tasks of two configs never run together (I1), so no task writes during a schema
// change. See decision 24.
package spread

import "time"

// Detail is the key of a task's Report among its details.
const Detail = "spread"

// Report is a task's message to the leader about the number of tasks: Ready, Gather, or the Reason
// why a single task must stay alone. The zero value asks for no change.
type Report string

const (
	// Ready comes from a single task that has only written rows for Calm.
	Ready Report = "ready"
	// Gather comes from a spread task that waits for the single task.
	Gather Report = "waits for a single task"
)

// Calm is how long a single task must only have written rows before it is Ready.
const Calm = 10 * time.Second

const (
	// tasksMin keeps a large transaction from delaying all sources, also on one worker.
	tasksMin = 4
	// TasksMax limits the connections to a target.
	TasksMax = 16
	// A change of the number of tasks delays all sources for a moment. So each gathering doubles the
	// pause before the next spreading, unless the tasks have run for longestPause.
	shortestPause, longestPause = 15 * time.Second, 5 * time.Minute
)

// Tasks returns the number of tasks for a target. Each worker gets equally many if the sources allow it.
func Tasks(sources, workers int) int {
	workers = max(workers, 1)
	perWorker := (tasksMin + workers - 1) / workers
	return min(sources, perWorker*workers, TasksMax)
}

// Facts describe the sink of one target.
type Facts struct {
	Sources, Workers int
	// Tasks is the number in its config, and Reports are those of its present tasks.
	Tasks   int
	Reports []Report
	// Runs is true if all tasks run, and no change of the pipeline has begun.
	Runs bool
	// Obstacle is the leader's reason to keep a single task from spreading. Tasks that are already
	// spread continue.
	Obstacle Reason
}

// Policy remembers the changes of one target. The zero value is ready to use.
type Policy struct {
	spreadAt, gatheredAt time.Time
	pause                time.Duration
}

// Wanted returns the number of tasks that the sink should have now.
func (p *Policy) Wanted(f Facts, now time.Time) int {
	maySpread := f.Runs && f.Obstacle == ""
	for _, report := range f.Reports {
		switch {
		case f.Tasks > 1 && report == Gather:
			return 1
		case f.Tasks == 1 && report == Ready && maySpread && now.Sub(p.gatheredAt) >= p.pause:
			return Tasks(f.Sources, f.Workers)
		}
	}
	if f.Tasks > 1 && maySpread && f.Tasks < min(f.Sources, f.Workers, TasksMax) {
		return 1 // it then spreads over the new workers, too
	}
	return f.Tasks
}

// Note records that the sink has got so many tasks.
func (p *Policy) Note(tasks int, now time.Time) {
	switch {
	case tasks > 1:
		p.spreadAt = now
	case now.Sub(p.spreadAt) >= longestPause:
		p.gatheredAt, p.pause = now, 0
	default:
		p.gatheredAt, p.pause = now, min(max(shortestPause, 2*p.pause), longestPause)
	}
}
