package schedule

import "time"

// Action is a step of a run's transaction.
type Action uint8

const (
	idle Action = iota
	// DoWrite writes changes, and begins the transaction if it is not open yet.
	DoWrite
	// DoCommit stores the run's offsets, and commits.
	DoCommit
	// DoRollback discards the transaction.
	DoRollback
)

// Command is an action that the caller starts on a connection. It reports the end with Window.Finish.
type Command struct {
	Action          Action
	Run, Connection int
	Writes          []Write
}

// A later run can hold a lock that the oldest one needs, for example on a unique value. It also waits
// for the oldest one's commit, so the server cannot see this deadlock. The window ends it by rolling
// the later runs back, when a command takes Plan.Patience longer than patienceFactor comparable ones.
const patienceFactor = 4

// progress is the state of a run.
type progress struct {
	// action is the running command, which has begun at since with so many writes and tables.
	action         Action
	since          time.Time
	writes, tables int
	// written counts the writes that have begun.
	written int
	isOpen  bool
}

// Effort sums up the successful commands of a window.
type Effort struct {
	// Statements counts the tables of each command.
	Writes, Statements, WriteCommands, Commits int
	Writing, Committing                        time.Duration
}

// Window runs a plan. A run begins when a connection is free, and keeps it until its commit. After an
// error, the earlier runs still commit, and all others roll back.
type Window struct {
	runs     []Run
	state    []progress
	width    int
	patience time.Duration
	// committed counts the committed runs. The runs from limit on must not commit.
	committed, limit int
	// failed is the index of the first run with an error, or len(runs).
	failed int
	// largest is the size of the largest finished write, which has taken largestTook.
	largest     int
	largestTook time.Duration
	effort      Effort
}

// NewWindow returns a window for so many connections, which may be fewer than the plan's.
func NewWindow(plan Plan, connections int) *Window {
	n := len(plan.Runs)
	return &Window{
		runs: plan.Runs, state: make([]progress, n), width: connections, patience: plan.Patience, limit: n, failed: n,
	}
}

// Next returns the commands that can begin now. The caller asks after each Finish, and at the Deadline.
func (w *Window) Next(now time.Time) (commands []Command) {
	if deadline, ok := w.Deadline(); ok && !now.Before(deadline) {
		w.limit = w.committed + 1
	}
	for run := w.committed; run < w.end(); run++ {
		if w.state[run].action != idle {
			continue
		}
		c := w.commandFor(run)
		if c.Action == idle {
			continue
		}
		p := &w.state[run]
		p.action, p.since, p.writes, p.isOpen = c.Action, now, len(c.Writes), true
		p.written, p.tables = p.written+len(c.Writes), countTables(c.Writes)
		commands = append(commands, c)
	}
	return commands
}

func countTables(writes []Write) (n int) {
	for i := range writes {
		if i == 0 || writes[i].Table != writes[i-1].Table {
			n++
		}
	}
	return n
}

// end returns the index behind the last run that has a connection.
func (w *Window) end() int { return min(len(w.runs), w.committed+w.width) }

// commandFor returns the next command of an idle run.
func (w *Window) commandFor(run int) Command {
	c := Command{Run: run, Connection: run % w.width}
	rest := w.runs[run].Writes[w.state[run].written:]
	free := 0
	for free < len(rest) && rest[free].After <= w.committed {
		free++
	}
	switch {
	case run >= w.limit && w.state[run].isOpen:
		c.Action = DoRollback
	case run >= w.limit:
	case free > 0:
		c.Action, c.Writes = DoWrite, rest[:free]
	case run == w.committed:
		c.Action = DoCommit
	}
	return c
}

// Finish notes the end of a run's command.
func (w *Window) Finish(run int, succeeded bool, now time.Time) {
	p := &w.state[run]
	action, took := p.action, now.Sub(p.since)
	p.action = idle
	switch {
	case action == DoRollback:
		p.isOpen = false
	case !succeeded && run < w.limit:
		w.limit, w.failed = run, run
	case !succeeded: // the run was given up before
	case action == DoCommit:
		p.isOpen = false
		w.committed++
		w.effort.Commits++
		w.effort.Committing += took
	default:
		w.effort.WriteCommands++
		w.effort.Writes += p.writes
		w.effort.Statements += p.tables
		w.effort.Writing += took
		if p.writes >= w.largest {
			w.largest, w.largestTook = p.writes, took
		}
	}
}

// Deadline returns the time at which the window gives up its later runs, if one of them may block the oldest.
func (w *Window) Deadline() (deadline time.Time, ok bool) {
	for run := w.committed + 1; run < min(w.end(), w.limit); run++ {
		ok = ok || w.state[run].isOpen && w.state[run].action == idle
	}
	if !ok || w.state[w.committed].action == idle {
		return time.Time{}, false
	}
	oldest := w.state[w.committed]
	expected := w.largestTook
	if oldest.writes > w.largest {
		expected = expected * time.Duration(oldest.writes) / time.Duration(w.largest)
	}
	return oldest.since.Add(w.patience + patienceFactor*expected), true
}

// IsOver reports whether each run has committed, or was given up and holds no locks.
func (w *Window) IsOver() bool {
	for run := w.committed; run < w.end(); run++ {
		if run < w.limit || w.state[run].isOpen {
			return false
		}
	}
	return true
}

// Committed returns the number of committed runs.
func (w *Window) Committed() int { return w.committed }

// Failed returns the index of the first run with an error. If ok is false and runs have not committed,
// the window has given them up at its deadline.
func (w *Window) Failed() (run int, ok bool) {
	return w.failed, w.failed == w.committed && w.failed < len(w.runs)
}

// Effort returns the measurements so far.
func (w *Window) Effort() Effort { return w.effort }
