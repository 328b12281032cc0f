package follow

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/supervisor"
)

// The simulation joins the real controller, supervisor, steps and driver over targets in memory (I10).
// It invents only the database, its connector, the comparison, and the worker around the driver.

var (
	simSeeds     = flag.Uint64("follow.seeds", 150, "number of simulated histories")
	simFirstSeed = flag.Uint64("follow.seed", 1, "first seed of the simulation")
)

const (
	simCustomerCount = 14
	// tick is no divisor of the supervisor's pauses, so that a seed rarely depends on the scheduler.
	tick = 310 * time.Millisecond
)

// simFaults removes parts of the product.
type simFaults struct {
	lacksGate, forgetsDoubts, forgetsChanges bool
	// These concern the deletion of records.
	trimsByAge, forgetsHolds, trustsNewSource bool
	// These concern the changes during a chunk's read.
	lacksWindow, dropsUpdatedRows bool
	// These concern the target of events.
	takesUnknownForChanged, sendsStaleDeletes, hidesLostLog, forgetsDifferences bool
}

// simulation is one history of a pipeline. Only its main goroutine draws random numbers.
type simulation struct {
	*rand.Rand
	simFaults
	t          *testing.T
	seed       uint64
	leader     simLeader
	supervisor *supervisor.Supervisor

	mu      sync.Mutex // guards: all below. Nobody may hold it while calling the supervisor.
	source  simSource
	targets []*simTarget
	// feed may be nil. readers has its place, and those of the targets.
	feed    *simFeed
	readers []*simReader
	marks   backlog.Marks
	backups []simDatabase
	lastID  int
	trace   []string
	// seen has the phases and questions of the copies, and other situations to reach.
	seen map[string]bool
	// violation names the first invariant that has failed.
	violation string
}

func (s *simulation) must(err error) {
	if err != nil {
		s.fail("a call fails", "%v", err)
	}
}

func (s *simulation) note(format string, args ...any) {
	s.trace = append(s.trace, time.Now().Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

func (s *simulation) fail(violation, format string, args ...any) {
	if s.violation == "" {
		s.violation = violation
		s.note("FAILED: "+violation+": "+format, args...)
	}
}

func (s *simulation) newID(prefix string) string {
	s.lastID++
	return fmt.Sprint(prefix, s.lastID)
}

func (s *simulation) drain(t *simTarget) {
	for len(t.queue) > 0 {
		t.consume()
	}
}

// lag lets a reader take some messages, or none.
func (s *simulation) lag(r *simReader, consume func()) {
	for n := s.IntN(60) - 10; n > 0 && r.canConsume(); n-- {
		consume()
	}
}

// pass lets some time pass, in which the sinks lag at random.
func (s *simulation) pass(d time.Duration, withWrites bool) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(tick) {
		s.locked(func() {
			if withWrites && s.IntN(3) == 0 {
				s.writeOnce()
			}
			for withWrites && s.source.chunk != nil && s.IntN(2) == 0 {
				s.writeInChunk()
			}
			s.source.advance()
			for _, t := range s.targets {
				s.lag(&t.simReader, t.consume)
			}
			if s.feed != nil {
				s.lag(&s.feed.simReader, s.feed.consume)
			}
			s.trim()
		})
	}
}

// wait is the command of that name, while the application pauses. A success must mean equal copies.
func (s *simulation) wait(limit time.Duration) (hasPassed bool) {
	began := time.Now()
	barrier := control.Barrier{Token: s.leader.newToken(0), Level: control.CopiesRight}
	for time.Since(began) < limit {
		s.locked(func() { s.source.token = max(s.source.token, barrier.Token) })
		s.pass(time.Second, false)
		arrival := s.supervisor.Check(barrier, began)
		if arrival.NeedsToken {
			barrier.Token = s.leader.newToken(0)
		}
		if arrival.Passed() {
			s.locked(func() {
				s.note("the wait succeeds")
				for _, t := range s.targets {
					s.drain(t)
					t.oracle.checkEqual()
				}
				if s.feed != nil {
					s.feed.receiver.checkComplete()
				}
			})
			return true
		}
	}
	return false
}

func (s *simulation) setUp() {
	encoder, err := convert.NewEncoder(convert.Config{Key: convert.JSON, Value: convert.CanalJSON})
	s.must(err)
	s.source = simSource{sim: s, encoder: encoder, shapes: map[string]*record.Table{}}
	s.source.tables = map[string]map[int64]simRow{simOrders: {}, simCustomers: {}}
	for key := range int64(simCustomerCount) {
		s.source.write(simCustomers, key+1, simRow{key + 1, 100 + key})
	}
	for range 3 + s.IntN(50) {
		s.addOrder()
	}
	kinds := []stepKind{pick(s, stepKinds), pick(s, stepKinds)}
	if s.IntN(2) == 0 {
		s.feed = s.newFeed()
		s.readers = append(s.readers, &s.feed.simReader)
		s.note("target %v", s.feed)
		kinds[0] = pick(s, []stepKind{kinds[0], noStep}) // only such a copy tells the feed's missed rows
	}
	for i, name := range []string{"a", "b"}[:1+s.IntN(2)] {
		t := &simTarget{
			sim: s, name: name, step: newSimStep(kinds[i], false),
			db: &memoryTarget{Tables: map[string]*memoryTable{}}, hasSides: s.IntN(2) == 0, dropsColumns: s.IntN(2) == 0,
		}
		t.oracle = oracle{target: t, accepted: map[rowID]bool{}, unnoticed: map[rowID]bool{}}
		t.undos = newUndoOracle()
		t.decoder, err = convert.NewDecoder(convert.Config{})
		s.must(err)
		t.connect()
		s.note("target %v", t)
		s.targets, s.readers = append(s.targets, t), append(s.readers, &t.simReader)
	}
	s.source.reloads = []*simReload{{table: simCustomers, isFirst: true}, {table: simOrders, isFirst: true}}
	s.source.describeAll()
}

// recover follows the advice of the status until a wait succeeds.
func (s *simulation) recover() {
	for range 10 {
		if s.wait(15 * time.Second) {
			return
		}
		s.skipFailed()
		s.answerMissed()
		for _, id := range s.copies(asks) {
			s.request(control.Confirm, id)
		}
		for _, id := range s.copies(needsReload) {
			_, table := s.targetOf(id)
			s.reload(strings.Replace(table, simTotals, simOrders, 1))
		}
	}
	s.locked(func() { s.fail("the advice does not help", "%v", s.leader.stored) })
}

func (s *simulation) run() {
	s.setUp()
	s.supervisor = s.leader.start()
	defer func() {
		s.supervisor.Stop()
		s.supervisor.Wait()
	}()
	s.pass(6*tick, true)
	s.recover()
	for range 1 + s.IntN(2) {
		s.locked(func() { s.backups = append(s.backups, s.source.clone()) })
		for range s.IntN(3) {
			pick(s, []func(){s.addOrders, s.migrate, s.loseOldValues, func() { s.pass(8*time.Second, true) }})()
		}
		pick(s, simIncidents)(s)
		for range 1 + s.IntN(5) {
			s.pass(time.Duration(s.IntN(8))*time.Duration(s.IntN(4))*tick, s.IntN(2) == 0)
			pick(s, pick(s, [][]func(*simulation){simFollowUps, simFollowUps, simFollowUps, simIncidents}))(s)
		}
		s.wait(6 * time.Second)
	}
	s.recover()
	if s.IntN(2) == 0 { // most users look at the saved rows after the recovery
		pick(s, []func(){s.renameCopy, s.replaceSink, s.restartSink, s.migrate})()
		s.undo()
		s.recover()
	}
	if s.hasUnnoticed() {
		s.pass(2*simEvery, false)
		s.recover()
	}
	s.locked(func() {
		for _, t := range s.targets {
			t.oracle.checkOwed()
		}
	})
}

// hasUnnoticed reports whether a routine comparison must still find an edit, and withdraws that excuse.
func (s *simulation) hasUnnoticed() (has bool) {
	s.locked(func() {
		for _, t := range s.targets {
			for id := range t.oracle.unnoticed {
				has = has || t.rowsOf(id.table, "id")[id.key] != nil
			}
			clear(t.oracle.unnoticed)
		}
	})
	return has
}

func simulate(t *testing.T, seed uint64, faults simFaults) (s *simulation) {
	synctest.Test(t, func(t *testing.T) {
		s = &simulation{Rand: rand.New(rand.NewPCG(seed, 0)), simFaults: faults, t: t, seed: seed, seen: map[string]bool{}}
		s.leader = simLeader{simulation: s, stored: map[control.ID]control.Copy{}}
		s.run()
	})
	return s
}

func TestSimulation(t *testing.T) {
	t.Parallel()
	var next atomic.Uint64
	var seen sync.Map
	t.Run("seeds", func(t *testing.T) {
		for _, name := range []string{"a", "b"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				for n := next.Add(1); n <= *simSeeds; n = next.Add(1) {
					s := simulate(t, *simFirstSeed+n-1, simFaults{})
					if s.violation != "" {
						t.Errorf("-follow.seed=%d: %s\n%s", s.seed, s.violation, strings.Join(s.trace, "\n"))
					}
					for state := range s.seen {
						seen.Store(state, true)
					}
				}
			})
		}
	})
	for _, state := range []string{
		"repairing ", "reloading ", "needs-confirmation deletes-much", "needs-confirmation unproven",
		"needs-confirmation displaced", "put back", "left out", "changed in a chunk", "suspended",
		"sent whole", "sent differences", "trimmed", "edited in an outage",
	} {
		if _, ok := seen.Load(state); !ok && *simSeeds >= 150 {
			t.Errorf("no seed has reached %q", state)
		}
	}
}

// TestSimulationNeedsEachRule takes one rule out at a time. Each search begins with a seed that has
// found the fault before, which only saves time.
func TestSimulationNeedsEachRule(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		faults    simFaults
		violation string
		seed      uint64
	}{
		{simFaults{lacksGate: true}, "a row is lost", 2},
		{simFaults{forgetsDoubts: true}, "a wrong copy is streaming", 132},
		{simFaults{forgetsChanges: true}, "an undo replaces a newer change", 5},
		{simFaults{trimsByAge: true}, "an event is lost", 14},
		{simFaults{trimsByAge: true}, "a row is lost", 3},
		{simFaults{forgetsHolds: true}, "an event is lost", 34},
		{simFaults{trustsNewSource: true}, "a row is lost", 36},
		{simFaults{lacksWindow: true}, "a wrong copy is streaming", 2},
		{simFaults{dropsUpdatedRows: true}, "a wrong copy is streaming", 17},
		{simFaults{dropsUpdatedRows: true}, "a mirror differs", 1},
		{simFaults{takesUnknownForChanged: true}, "an event is no change", 43},
		{simFaults{sendsStaleDeletes: true}, "an event is no change", 11},
		{simFaults{hidesLostLog: true}, "a wait hides missed events", 2},
		{simFaults{forgetsDifferences: true}, "a mirror differs", 2},
	} {
		seed, last := c.seed, c.seed+2000
		for seed <= last && simulate(t, seed, c.faults).violation != c.violation {
			seed++
		}
		switch {
		case seed > last:
			t.Errorf("with %+v, no seed finds that %s", c.faults, c.violation)
		case simulate(t, seed, simFaults{}).violation != "":
			t.Errorf("seed %d fails without %+v too", seed, c.faults)
		case seed != c.seed:
			t.Logf("replace seed %d by %d for %q", c.seed, seed, c.violation)
		}
	}
}
