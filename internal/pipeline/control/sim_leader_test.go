package control

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// This file has the simulation's leader, which stands for package supervisor.

// memory has the states that a leader stores, and what the invariants know about them.
type memory struct {
	copies map[ID]Copy
	// consent has the copies whose present recovery a user has allowed. found has their last comparisons.
	consent map[ID]bool
	found   map[ID]Outcome
}

func newMemory() memory { return memory{map[ID]Copy{}, map[ID]bool{}, map[ID]Outcome{}} }

func (m memory) clone() memory {
	return memory{maps.Clone(m.copies), maps.Clone(m.consent), maps.Clone(m.found)}
}

type simLeader struct {
	*Pipeline
	memory
	outbox Outbox
	token  int64
	jobs   []*simJob
	// results has the reports of jobs that are on their way.
	results []simResult
	// source and sinks are the latest reports that have arrived.
	source simSource
	sinks  map[string]Stream
}

type simJob struct {
	Task
	barrier Barrier
	// keys and counts are the rows of a repair.
	keys   []int
	counts Counts
}

type simResult struct {
	id      ID
	outcome Outcome
	keys    []int
}

func (s *sim) startLeader() {
	l := &simLeader{Pipeline: NewPipeline(s.stored.copies), memory: s.stored.clone(), sinks: map[string]Stream{}}
	l.nextID, l.source.down = s.rules.nextID, true
	l.outbox = Outbox{IsStored: s.isStored, NewToken: s.newToken}
	s.leader = l
	s.advance()
}

func (s *sim) isStored(id ID) bool { return s.stored.copies[id] == s.leader.Copy(id) }

func (s *sim) newToken(passed int64) int64 {
	s.leader.token = NextToken(max(s.leader.token, passed), s.now)
	return s.leader.token
}

func (s *sim) target(name string) *simTarget {
	return s.targets[slices.IndexFunc(s.targets, func(t *simTarget) bool { return t.name == name })]
}

func (s *sim) describe(id ID) (policy Policy, version string, ok bool) {
	t := s.target(id.Target)
	policy = Policy{Kind: t.kind, Every: simEvery, Compares: true, Repairs: s.repairs, CutOver: s.cutOver, Root: id.Table}
	if t.isJoined(id.Table) {
		policy.Stateful, policy.Group = true, "join"
	}
	if t.hasFunction {
		version = strconv.Itoa(s.version)
	}
	return policy, version, true
}

func (s *sim) advance() {
	l := s.leader
	view := View{Describe: s.describe, RowsPerSecond: 2, Every: simEvery}
	for _, t := range s.targets {
		stream := l.sinks[t.sink()]
		stream.Source, stream.Target, stream.Connectors = "db", t.name, Connectors{Source: "db", Sink: t.sink()}
		stream.Running, stream.Gap = stream.Running && !l.source.down, l.source.gapFor(t.name)
		view.Streams = append(view.Streams, stream)
		view.Parts = append(view.Parts, PartFacts{
			Name: t.name, Connectors: stream.Connectors, Stranded: t.stranded, Replaceable: !s.cutOver,
		})
	}
	s.commit(l.Advance(view, s.now))
}

// commit checks transitions, and adds them to the leader's memory.
func (s *sim) commit(changes []Transition) {
	l := s.leader
	for _, t := range changes {
		after := t.After
		fmt.Fprintln(s.trace, s.now.Unix(), t.ID, after.Phase, after.Cause, after.Order.Action, after.Order.ID,
			after.Found.Counts)
		s.phases[after.Phase] = true
		l.memory.copies[t.ID] = after
		if after.Phase == Gone {
			delete(l.memory.copies, t.ID)
		}
		if t.Reloaded {
			s.require(s.orders[t.Before.Order].loads > 0, "a reload ends without a load")
			delete(l.found, t.ID)
		}
		hasNewGap := after.Gap != t.Before.Gap && after.InGap() && !after.Order.AllTargets
		if after.Cause == "" || hasNewGap {
			delete(l.consent, t.ID)
		}
		isKnownWrong := l.found[t.ID].Verdict == Different && after.Kept == Kept{}
		s.require(!isKnownWrong || after.Phase != Streaming, "a copy that differs is streaming")
		if after.Order.Writes() && after.Order != t.Before.Order && t.ID.Table != "" {
			s.checkOrder(Task{ID: t.ID, Copy: after})
		}
	}
}

// checkOrder checks the leader's part of I10 for a new order that writes.
func (s *sim) checkOrder(task Task) {
	l, t := s.leader, s.target(task.ID.Target)
	order := &simOrder{Task: task, consented: l.consent[task.ID]}
	for known, shared := range s.orders {
		if task.Order.AllTargets && known.ID == task.Order.ID && known.Issued == s.now {
			order = shared
		}
	}
	s.orders[task.Order] = order
	s.require(!s.cutOver, "an order follows the cut-over")
	if order.consented || t.kind != TableCopy {
		return
	}
	found := l.found[task.ID].Found
	if task.Order.Action == Repair {
		s.require(!isMassDeletion(found.Extra, found.CopyRows), "a repair deletes many rows unconfirmed")
	}
	isDoubtful := task.Cause == LostLog || task.Cause == Differs
	s.require(!isDoubtful || found.Changed < 100, "an order overwrites many rows unconfirmed")
	isOld := func(r row) bool { return r.value != 0 && r.version != 0 && r.version != s.version }
	if !s.versionsBlurred {
		s.require(!slices.ContainsFunc(t.copies[task.ID.Table].rows, isOld), "a new function rewrites old rows unconfirmed")
	}
}

// lead is one round of the leader.
func (s *sim) lead() {
	l := s.leader
	s.advance()
	if m, isDue := l.outbox.Due(l.Pipeline, "db", s.now); isDue {
		s.network = append(s.network, m)
	}
	isTaken := func(id ID, o Order) bool {
		return slices.ContainsFunc(l.jobs, func(j *simJob) bool { return j.ID == id && j.Order == o }) ||
			slices.ContainsFunc(l.results, func(r simResult) bool { return r.id == id && r.outcome.Order == o.ID })
	}
	for _, batch := range l.Schedule(isTaken) {
		for _, task := range batch.Tasks {
			l.jobs = append(l.jobs, &simJob{Task: task})
		}
	}
	l.jobs = slices.DeleteFunc(l.jobs, s.work)
	l.results = deliver(s, l.results, s.takeResult)
}

// work advances a job, and reports whether it has ended.
func (s *sim) work(j *simJob) bool {
	l, t := s.leader, s.target(j.ID.Target)
	switch {
	case l.Copy(j.ID).Order != j.Order:
		return true
	case j.Order.Writes() && !s.isStored(j.ID):
		return false
	case j.Order.Action == Replace:
		t.generation++
		t.stranded, t.queue, t.marker = false, nil, Marker{}
		for _, c := range t.copies {
			c.loads = Loads{}
		}
		s.openGap(false, t)
		return true
	case j.barrier.Token == 0:
		if j.keys != nil {
			s.emit(t, j.ID.Table, j.keys, s.orders[j.Order])
		}
		j.barrier.Token = s.newToken(0)
	}
	hasRowsInTransit := slices.ContainsFunc(t.queue, func(e simEvent) bool { return e.table == j.ID.Table })
	if hasRowsInTransit || !j.barrier.Check([]Stream{l.sinks[t.sink()]}, nil).Passed() {
		s.network = append(s.network, Message{Token: j.barrier.Token})
		return false
	}
	outcome, keys := s.compare(t, j.ID.Table, j.Kept)
	switch c := t.copies[j.ID.Table]; {
	case !s.mayWrite(t, c), s.fails(0.05):
		outcome = Outcome{Verdict: Busy}
	case s.fails(0.05):
		outcome = Outcome{Verdict: Failed}
	case !t.isComparable:
		outcome = Outcome{Verdict: Unknown}
	case outcome.Verdict == Equal:
		c.lostAt = 0
	}
	outcome.Order, outcome.Repaired, outcome.Separate = j.Order.ID, j.counts, j.ID.Table != "tiny"
	l.results = append(l.results, simResult{j.ID, outcome, keys})
	return true
}

func (s *sim) takeResult(r simResult) {
	l, o := s.leader, r.outcome
	isAwaited := l.Copy(r.id).Order.ID == o.Order
	if isAwaited && (o.Verdict == Equal || o.Verdict == Different) {
		l.found[r.id] = o
	}
	s.commit(l.Apply(Input{Outcome: &o}, s.now, r.id))
	if next := l.Copy(r.id); isAwaited && next.Order.Action == Repair {
		l.jobs = append(l.jobs, &simJob{ID: r.id, Copy: next, keys: r.keys, counts: o.Found.Counts})
	}
}

// request applies a user's command, which returns only when it is stored.
func (s *sim) request(request Request, ids ...ID) {
	l := s.leader
	for _, id := range ids {
		l.consent[id] = request != Keep
		if request == Keep {
			delete(l.found, id)
		}
	}
	s.versionsBlurred = s.versionsBlurred || request == Keep
	s.commit(l.Apply(Input{Request: request}, s.now, ids...))
	s.stored = l.clone()
}

// simWait is a running "pipeline wait".
type simWait struct {
	barrier Barrier
	commit  int
	began   time.Time
}

// wait is one round of a wait. When that passes, it checks what the barrier promises.
func (s *sim) wait() (passed bool) {
	l := s.leader
	if s.waiting.began.IsZero() {
		s.waiting = simWait{Barrier{Token: s.newToken(0), Level: CopiesRight}, s.source.commits, s.now}
	}
	if arrival := l.Check(s.waiting.barrier); s.cutOver || !arrival.Passed() {
		if arrival.NeedsToken {
			s.waiting.barrier.Token = s.newToken(0)
		}
		s.network = append(s.network, Message{Token: s.waiting.barrier.Token})
		return false
	}
	for _, t := range s.targets {
		s.require(t.commit >= s.waiting.commit, "a barrier passes before the changes")
		for _, table := range simTables {
			id, c := ID{"db", t.name, table}, t.copies[table]
			if s.hasKept || s.hasRestored {
				continue
			}
			s.require(c.lostAt == 0 || c.lostAt > s.waiting.commit, "a barrier passes a copy that has lost changes")
			s.require(c.missedAt == 0 || c.missedAt > s.waiting.commit, "a barrier passes a feed that has missed events")
			s.require(l.found[id].Verdict != Different, "a barrier passes a copy that differs")
			s.require(l.sinks[t.sink()].Tables[table].Damage == Intact, "a barrier passes a damaged copy")
		}
	}
	s.waiting = simWait{}
	return true
}
