package control

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/pipeline/guard"
)

var (
	seeds     = flag.Int("control.seeds", 300, "number of simulated histories")
	firstSeed = flag.Uint64("control.seed", 1, "first seed of the simulation")
)

const (
	simEvery = 2 * time.Minute
	// A history has faultyTicks of a second, and then calm ones of calmTick.
	faultyTicks, calmTicks = 150, 45
	calmTick               = 20 * time.Second
)

// simRules has the product's functions that TestSimulationNeedsEachRule replaces.
type simRules struct {
	deletesMuch func(rows, copyRows int64) bool
	decide      func(guard.Owner, guard.Claim, bool) (guard.Owner, bool)
	nextID      func(uint64, time.Time) uint64
}

var productRules = simRules{guard.DeletesMuch, guard.Decide, NextID}

// sim is one history of a pipeline. It has one goroutine, and takes all its choices from the seed.
type sim struct {
	*rand.Rand
	rules  simRules
	now    time.Time
	trace  io.Writer
	phases map[Phase]bool
	// violation is the first invariant that has failed.
	violation string

	source           simSource
	targets          []*simTarget
	version          int
	repairs, cutOver bool
	leader           *simLeader
	stored           memory
	network          []Message
	orders           map[Order]*simOrder
	waiting          simWait

	faulty, hasKept, hasRestored bool
	// versionsBlurred means that the leader cannot know which function has written some rows.
	versionsBlurred bool
}

func simulate(seed uint64, rules simRules, trace io.Writer) *sim {
	s := &sim{
		Rand: rand.New(rand.NewPCG(seed, 0)), rules: rules, now: time.Unix(1e6, 0), trace: trace, version: 1,
		phases: map[Phase]bool{}, stored: newMemory(), orders: map[Order]*simOrder{},
	}
	s.drawPipeline()
	s.startLeader()
	s.tick(time.Second)
	s.faulty = true
	for range faultyTicks {
		s.act()
		s.tick(time.Second)
	}
	s.faulty = false
	s.checkConvergence()
	return s
}

func (s *sim) require(holds bool, violation string) {
	if !holds && s.violation == "" {
		s.violation = violation
		fmt.Fprintln(s.trace, "VIOLATION:", violation)
		s.trace = io.Discard
	}
}

func (s *sim) chance(p float64) bool { return s.Float64() < p }
func (s *sim) fails(p float64) bool  { return s.faulty && s.chance(p) }

func pick[T any](s *sim, list ...T) T { return list[s.IntN(len(list))] }

func (s *sim) drawPipeline() {
	s.repairs, s.source.tables = s.chance(0.8), map[string][]row{}
	for table, size := range simSizes {
		s.source.tables[table] = slices.Repeat([]row{{value: 1}}, size)
	}
	for _, name := range []string{"a", "b", "c"}[:1+s.IntN(3)] {
		t := &simTarget{name: name, joins: s.chance(0.3), hasFunction: s.chance(0.4), byKeys: s.chance(0.7)}
		if name != "a" {
			t.kind = pick(s, TableCopy, EventFeed, FileLog)
		}
		t.isComparable, t.copies = t.kind == TableCopy && s.chance(0.8), map[string]*simCopy{}
		fmt.Fprintf(s.trace, "repairs %v, target %+v\n", s.repairs, *t)
		for _, table := range simTables {
			rows := slices.Repeat([]row{s.read(t, table, 0)}, simSizes[table])
			t.copies[table] = &simCopy{rows: rows, loads: Loads{First: true}}
		}
		s.targets = append(s.targets, t)
	}
}

// deliver passes items on, and returns those that are delayed or will be repeated. Some get lost.
func deliver[T any](s *sim, items []T, take func(T)) (later []T) {
	for _, item := range items {
		isLost, isDelayed := s.fails(0.15), s.fails(0.3)
		if !isLost && !isDelayed {
			take(item)
		}
		if !isLost && (isDelayed || s.fails(0.15)) {
			later = append(later, item)
		}
	}
	return later
}

func (s *sim) tick(duration time.Duration) (waitPassed bool) {
	s.now = s.now.Add(duration)
	s.source.down = s.source.down && s.fails(0.7)
	if !s.source.down {
		s.network = deliver(s, s.network, s.receive)
	}
	if !s.fails(0.4) {
		s.leader.source = s.source
	}
	for _, t := range s.targets {
		t.down = t.down && s.fails(0.7)
		for runs := !t.down && !t.stranded; runs && len(t.queue) > 0 && !s.fails(0.03); {
			s.consume(t)
		}
		if !s.fails(0.4) {
			s.leader.sinks[t.sink()] = s.sinkReport(t)
		}
	}
	s.lead()
	if !s.fails(0.5) {
		s.stored = s.leader.clone()
	}
	return s.wait()
}

// act lets applications, users and faults change the world.
func (s *sim) act() {
	table, t := pick(s, simTables...), pick(s, s.targets...)
	if s.chance(0.3) {
		key := s.IntN(simSizes[table])
		s.source.commits++
		s.source.tables[table][key] = row{value: s.IntN(4)}
		for _, t := range s.targets {
			s.emit(t, table, []int{key}, nil)
		}
	}
	if asking := s.asking(); len(asking) > 0 && s.chance(0.05) {
		request, id := pick(s, Confirm, Confirm, Confirm, Keep), pick(s, asking...)
		fmt.Fprintln(s.trace, "user:", request, id)
		s.hasKept = s.hasKept || request == Keep
		s.request(request, id)
	}
	if s.chance(0.05) {
		s.answerFeeds()
	}
	if s.chance(0.08) {
		event := pick(s, simEvents...)
		if s.chance(event.share) {
			fmt.Fprintln(s.trace, "event:", event.name, t.name, table)
			event.run(s, t, table)
		}
	}
}

func (s *sim) asking() []ID {
	return s.leader.Select(func(_ ID, c Copy) bool { return c.Phase == NeedsConfirmation })
}

// answerFeeds answers the questions about missed events, and reports whether there were any.
func (s *sim) answerFeeds() bool {
	asking := s.leader.Select(func(_ ID, c Copy) bool { return c.Missed.IsOpen() && !c.Missed.IsSending })
	for _, id := range asking {
		request := pick(s, SendMissed, AcceptMissed)
		fmt.Fprintln(s.trace, "user:", request, id)
		s.target(id.Target).copies[id.Table].missedAt = 0
		s.request(request, id)
	}
	return len(asking) > 0
}

// spoil deletes or changes a few rows, half of them, or all.
func (s *sim) spoil(rows []row) {
	with := row{value: pick(s, 0, 10+s.IntN(1000))}
	for key := range pick(s, 2, len(rows)/2, len(rows)) {
		rows[key] = with
	}
}

func (s *sim) openGap(lostLog bool, targets ...*simTarget) {
	src := &s.source
	src.commits++
	src.gap = Gap{ID: fmt.Sprint("gap", src.commits), LostLog: lostLog || src.gap.LostLog}
	for _, t := range targets {
		src.gapTargets = append(src.gapTargets, t.name)
		for _, c := range t.copies {
			c.lostAt = cmp.Or(c.lostAt, src.commits)
			if lostLog && t.kind == EventFeed {
				c.missedAt = cmp.Or(c.missedAt, src.commits)
			}
		}
	}
}

var simEvents = []struct {
	name  string
	share float64
	run   func(s *sim, t *simTarget, table string)
}{
	{"lost log", 1, func(s *sim, _ *simTarget, table string) {
		s.spoil(s.source.tables[table])
		s.openGap(true, s.targets...)
	}},
	{"writes to the copy", 1, func(s *sim, t *simTarget, table string) {
		s.spoil(t.copies[table].rows)
		t.copies[table].tampered = true
		s.commit(s.leader.Apply(Input{Doubted: s.now}, s.now, ID{"db", t.name, table}))
	}},
	{"dropped copy", 1, func(s *sim, t *simTarget, table string) {
		if c := t.copies[table]; t.kind == TableCopy && s.repairs {
			clear(c.rows)
			c.damage = Flawed
		}
	}},
	{"lost records", 0.5, func(s *sim, t *simTarget, _ string) { t.stranded = t.kind == TableCopy && s.repairs }},
	{"new function", 0.5, func(s *sim, _ *simTarget, _ string) {
		// Rows of the former version may be on their way, and their load then seems to be of the new one.
		s.versionsBlurred = s.versionsBlurred || !s.waiting.began.IsZero() && s.now.Sub(s.waiting.began) > 3*time.Second ||
			len(s.leader.Select(func(_ ID, c Copy) bool { return c.IsWrong() })) > 0
		s.version++
		s.advance()
	}},
	{"user's reload", 1, func(s *sim, _ *simTarget, table string) {
		s.request(ReloadTable, s.leader.Select(func(id ID, _ Copy) bool { return id.Table == table })...)
	}},
	{"sink restarts", 1, func(_ *sim, t *simTarget, _ string) { t.down, t.marker = true, Marker{} }},
	{"source restarts", 1, func(s *sim, _ *simTarget, _ string) { s.source.down, s.network = true, nil }},
	{"new leader", 1, func(s *sim, _ *simTarget, _ string) { s.startLeader() }},
	{"restored backup", 0.4, func(s *sim, _ *simTarget, _ string) {
		s.stored, s.cutOver, s.hasRestored, s.versionsBlurred = newMemory(), false, true, true
		for _, t := range s.targets {
			t.down, t.marker = true, Marker{}
		}
		s.startLeader()
	}},
	{"cut-over", 0.1, func(s *sim, _ *simTarget, _ string) {
		for _, c := range s.targets[0].copies {
			c.owner, _ = c.owner.CutOver(s.targets[0].claim(), guard.HandedOver)
			c.foreign = true
		}
		s.cutOver = true
		s.advance()
	}},
	{"another pipeline", 1, func(s *sim, t *simTarget, table string) {
		c, claim := t.copies[table], guard.Claim{Pipeline: "billing", Connector: "other"}
		if s.chance(0.1) {
			claim.TakeOver, c.foreign = []string{c.owner.Token}, true
		}
		var allowed bool
		c.owner, allowed = s.rules.decide(c.owner, claim, true)
		s.require(!allowed || c.foreign, "a sink writes to a table that is not its own")
	}},
}

// checkConvergence checks that each copy becomes equal or asks, and that confirmations end the rest.
func (s *sim) checkConvergence() {
	passed := false
	calm := func() {
		fmt.Fprintln(s.trace, "calm")
		passed = false
		for range calmTicks {
			passed = s.tick(calmTick) || passed
		}
	}
	calm()
	for _, t := range s.targets {
		if slices.ContainsFunc(simTables, func(table string) bool { return t.copies[table].foreign }) {
			return // the status names the owner, and the pipeline cannot continue
		}
	}
	s.checkCopies()
	for range 3 { // a question can follow the answer for new connectors, or for another table of a join
		if waiting := s.leader.Select(func(_ ID, c Copy) bool { return c.AwaitsUser() }); len(waiting) > 0 {
			s.request(Confirm, waiting...)
			calm()
		}
	}
	if s.answerFeeds() {
		calm()
	}
	s.checkCopies()
	s.require(passed || s.hasKept, "the barrier does not pass after all confirmations")
}

func (s *sim) checkCopies() {
	for _, t := range s.targets {
		for _, table := range simTables {
			id, c := ID{"db", t.name, table}, t.copies[table]
			state := s.leader.Copy(id)
			awaitsConnectors := slices.ContainsFunc(s.asking(), func(part ID) bool {
				return part.Table == "" && (part.Target == t.name || state.Phase == Reloading)
			})
			if state.AwaitsUser() || s.leader.AwaitsGroup(id) || awaitsConnectors {
				continue
			}
			s.require(state.Cause == "", fmt.Sprint("a recovery does not end: ", id))
			mayDifferUnseen := c.tampered || s.hasKept || t.hasFunction && s.version > 1
			if outcome, _ := s.compare(t, table, state.Kept); t.isComparable || !mayDifferUnseen {
				s.require(outcome.Verdict == Equal, fmt.Sprint("a copy neither becomes equal nor asks: ", id))
			}
		}
	}
}

func traceOf(seed uint64) string {
	var trace bytes.Buffer
	simulate(seed, productRules, &trace)
	return trace.String()
}

func TestSimulation(t *testing.T) {
	t.Parallel()
	seen := map[Phase]bool{}
	for i := range *seeds {
		seed := *firstSeed + uint64(i)
		s := simulate(seed, productRules, io.Discard)
		if s.violation != "" {
			t.Fatalf("%s%s; to repeat it, add -control.seed %d -control.seeds 1", traceOf(seed), s.violation, seed)
		}
		for phase := range s.phases {
			seen[phase] = true
		}
	}
	for _, phase := range []Phase{Held, CutOver, Suspect, Repairing, Reloading, NeedsConfirmation, Differing} {
		if !seen[phase] && *seeds >= 100 {
			t.Errorf("no history has reached the phase %s", phase)
		}
	}
}

func TestSeedRepeatsExactly(t *testing.T) {
	t.Parallel()
	for seed := range uint64(10) {
		if first, second := traceOf(seed), traceOf(seed); first != second || first == traceOf(seed+1) {
			t.Errorf("seed %d does not determine its history", seed)
		}
	}
}

func TestSimulationNeedsEachRule(t *testing.T) {
	t.Parallel()
	for violation, remove := range map[string]func(*simRules){
		"deletes many rows": func(r *simRules) { r.deletesMuch = func(_, _ int64) bool { return false } },
		"not its own": func(r *simRules) {
			r.decide = func(o guard.Owner, _ guard.Claim, _ bool) (guard.Owner, bool) { return o, true }
		},
		"without a load": func(r *simRules) { r.nextID = func(last uint64, _ time.Time) uint64 { return last + 1 } },
	} {
		rules, found := productRules, false
		remove(&rules)
		for seed := uint64(1); seed <= 1000 && !found; seed++ {
			found = strings.Contains(simulate(seed, rules, io.Discard).violation, violation)
		}
		if !found {
			t.Errorf("without its rule, no seed has the violation %q", violation)
		}
	}
}
