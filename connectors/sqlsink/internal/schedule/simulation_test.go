package schedule

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var (
	seeds     = flag.Int("schedule.seeds", 10_000, "the number of seeds of TestSimulation")
	firstSeed = flag.Int("schedule.seed", 1, "the first seed of TestSimulation")
)

// I3: after each commit, the target has the state that the source had at the stored offset. So a
// reader's sum over all accounts never changes.
func TestSimulation(t *testing.T) {
	seen := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		if err := newSimulation(seed, seen).run(); err != nil {
			t.Fatalf("-schedule.seed %d -schedule.seeds 1: %v", seed, err)
		}
	}
	t.Log(seen)
	for _, event := range []string{"late write", "sliding", "refusal", "hidden deadlock", "kill", "fenced commit"} {
		if seen[event] == 0 && *seeds >= 1000 {
			t.Errorf("no seed has the event %q", event)
		}
	}
}

// The simulation must notice each wrong order, or it proves nothing about the right ones.
func TestSimulationFindsWrongOrders(t *testing.T) {
	for name, spoil := range map[string]func(*Batch){
		"a trigger by key":   func(b *Batch) { b.Tables[journal].Order = ByKey },
		"folded keys by key": func(b *Batch) { b.Tables[names].Order = ByKey },
		"cuts anywhere":      func(b *Batch) { b.CanCut = func(int) bool { return true } },
		"unlinked keys": func(b *Batch) {
			for i := range b.Tables[names].Changes {
				b.Tables[names].Changes[i].Previous = NoChange
			}
		},
	} {
		isFound := false
		for seed := 0; seed < 2000 && !isFound; seed++ {
			s := newSimulation(seed, map[string]int{})
			s.spoil = spoil
			isFound = s.run() != nil
		}
		if !isFound {
			t.Errorf("%s: no seed fails", name)
		}
	}
}

// simulation is a task that writes a source's log to a server.
type simulation struct {
	rand   *rand.Rand
	source *source
	server *server
	now    time.Time
	tuner  *Tuner
	// faults is the chance of a fault in each step, in thousandths.
	faults int
	// want is the source's state at the offset checked.
	want    state
	checked int
	seen    map[string]int
	spoil   func(*Batch)
}

func newSimulation(seed int, seen map[string]int) *simulation {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	source := newSource(r, 300)
	return &simulation{
		rand: r, source: source, server: &server{rows: maps.Clone(source.initial)}, now: time.Unix(1e9, 0),
		tuner: NewTuner(16), faults: []int{0, 2, 10}[r.IntN(3)], want: maps.Clone(source.initial), seen: seen,
		spoil: func(*Batch) {},
	}
}

func (s *simulation) run() error {
	for rounds := 0; s.server.offset < len(s.source.log); rounds++ {
		if rounds > 10*len(s.source.log) {
			return fmt.Errorf("no progress at offset %d", s.server.offset)
		}
		// A migration ends a batch, as a table event does.
		from := s.server.offset
		end := s.source.batch(0, len(s.source.log)).CutFrom(from + 1 + s.rand.IntN(2*len(s.source.log)))
		b := s.source.batch(from, end)
		s.spoil(b)
		if err := s.writeBatch(b); err != nil {
			return err
		}
	}
	return nil
}

// writeBatch returns at the batch's end, or when the task has been replaced.
func (s *simulation) writeBatch(b *Batch) error {
	for epoch := s.server.epoch; s.server.offset < b.End && s.server.epoch == epoch; {
		plan, began := s.plan(b), s.now
		if len(plan.Runs) == 0 {
			return s.writeSerially(b.End)
		}
		if len(plan.Runs) > plan.Width {
			s.seen["sliding"]++
		}
		w := NewWindow(plan, plan.Width)
		if err := (&execution{simulation: s, batch: b, runs: plan.Runs, window: w, epoch: epoch}).run(); err != nil {
			return err
		}
		if w.Committed() == len(plan.Runs) {
			s.tuner.Observe(plan, w.Effort(), s.now.Sub(began), s.now)
			continue
		}
		run, hasError := w.Failed()
		if !hasError || s.server.epoch != epoch || s.server.offset >= plan.Runs[run].To {
			s.tuner.Fail(plan, s.now)
		} else if s.tuner.Collide(plan, run, s.now) != PlanAgain {
			return s.writeSerially(plan.Runs[run].To)
		}
	}
	return nil
}

// plan returns the tuner's choice, or any other.
func (s *simulation) plan(b *Batch) Plan {
	if s.rand.IntN(3) == 0 {
		return s.tuner.Plan(b, s.server.offset, s.now)
	}
	runs := b.Cut(s.server.offset, 1+s.rand.IntN(b.End), 1+s.rand.IntN(24))
	return Plan{Runs: runs, Width: 1 + s.rand.IntN(16), Patience: time.Duration(s.rand.IntN(300)) * time.Millisecond}
}

// writeSerially stands for the task's single transaction.
func (s *simulation) writeSerially(to int) error {
	t := s.server.begin()
	for _, c := range s.source.log[s.server.offset:to] {
		if s.server.write(t, c) != done {
			return fmt.Errorf("a window has left locks or wrong rows at offset %d", s.server.offset)
		}
	}
	s.server.commit(t, s.server.epoch, s.server.offset, to)
	return s.check()
}

// check is the reader.
func (s *simulation) check() error {
	offset := s.server.offset
	if offset < s.checked {
		return fmt.Errorf("the offset has gone back from %d to %d", s.checked, offset)
	}
	for _, c := range s.source.log[s.checked:offset] {
		s.want.apply(c)
	}
	s.checked = offset
	if total := s.server.rows.total(); total != s.source.accounts*initialBalance {
		return fmt.Errorf("the sum is %d at offset %d", total, offset)
	}
	if !s.server.equals(s.want) {
		return fmt.Errorf("at offset %d the target has %v, and the source had %v", offset, s.server.rows, s.want)
	}
	return nil
}

// execution runs the commands of one window, in steps of one statement.
type execution struct {
	*simulation
	batch  *Batch
	runs   []Run
	window *Window
	epoch  int
	// transactions are those of the runs, and users has the run that uses each connection.
	transactions map[int]*transaction
	users        map[int]int
	running      []*Command
}

func (e *execution) run() error {
	e.transactions, e.users, e.server.open = map[int]*transaction{}, map[int]int{}, nil
	for !e.window.IsOver() {
		for _, c := range e.window.Next(e.now) {
			if err := e.start(c); err != nil {
				return err
			}
		}
		if e.rand.IntN(4000) < e.faults {
			e.server.takeOver()
			e.tuner = NewTuner(16)
			if e.rand.IntN(2) == 0 { // otherwise the worker was frozen, and now continues
				e.seen["kill"]++
				return nil
			}
		}
		if err := e.step(); err != nil {
			return err
		}
	}
	if len(e.running)+len(e.users) > 0 {
		return fmt.Errorf("the window is over, but runs are open: %v", e.users)
	}
	return nil
}

func (e *execution) start(c Command) error {
	if user, isUsed := e.users[c.Connection]; isUsed && user != c.Run {
		return fmt.Errorf("runs %d and %d share a connection", user, c.Run)
	}
	e.users[c.Connection] = c.Run
	if e.transactions[c.Run] == nil {
		e.transactions[c.Run] = e.server.begin()
	} else if c.Action == DoWrite {
		e.seen["late write"]++
	}
	// As in the sink, the deletes of a command go first.
	c.Writes = slices.Clone(c.Writes)
	slices.SortFunc(c.Writes, func(a, b Write) int { return e.rank(a) - e.rank(b) })
	e.running = append(e.running, &c)
	return nil
}

func (e *execution) rank(w Write) int {
	c := e.batch.Tables[w.Table].Changes[w.Change]
	if c.IsDelete {
		return c.Position - e.batch.End
	}
	return c.Position
}

// step advances a random command that is not blocked, or the time to the deadline.
func (e *execution) step() error {
	ready := slices.DeleteFunc(slices.Clone(e.running), func(c *Command) bool {
		return e.transactions[c.Run].blocker != nil
	})
	if len(ready) == 0 {
		deadline, ok := e.window.Deadline()
		if !ok {
			return fmt.Errorf("the window hangs after %d runs", e.window.Committed())
		}
		e.seen["hidden deadlock"]++
		e.now = deadline
		return nil
	}
	c := ready[e.rand.IntN(len(ready))]
	e.now = e.now.Add(time.Duration(1+e.rand.IntN(4000)) * time.Microsecond / time.Duration(len(ready)))
	result := e.execute(c)
	if result == done && c.Action != DoRollback && e.rand.IntN(1000) < e.faults {
		result = refused // a lost connection, which can also follow a commit
	}
	if result == blocked || result == done && len(c.Writes) > 0 {
		return nil
	}
	e.running = slices.DeleteFunc(e.running, func(other *Command) bool { return other == c })
	e.window.Finish(c.Run, result == done, e.now)
	if c.Action == DoRollback || c.Action == DoCommit && result == done {
		delete(e.users, c.Connection)
	}
	if c.Action == DoCommit {
		return e.check()
	}
	return nil
}

// execute runs the next statement of a command.
func (e *execution) execute(c *Command) outcome {
	t := e.transactions[c.Run]
	switch c.Action {
	case DoRollback:
		e.server.end(t)
		return done
	case DoCommit:
		if e.epoch < e.server.epoch {
			e.seen["fenced commit"]++
		}
		return e.server.commit(t, e.epoch, e.runs[c.Run].From, e.runs[c.Run].To)
	default:
	}
	change := e.batch.Tables[c.Writes[0].Table].Changes[c.Writes[0].Change]
	result := e.server.write(t, e.source.log[change.Position])
	if result == done {
		c.Writes = c.Writes[1:]
	} else if result == refused {
		e.seen["refusal"]++
	}
	return result
}
