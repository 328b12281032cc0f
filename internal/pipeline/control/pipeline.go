package control

import (
	"maps"
	"slices"
	"time"
)

// View has the definition and the reports of a pipeline at one moment.
type View struct {
	Streams []Stream
	// OrphanedGaps has, by source, the ID of an open gap whose sinks have all been replaced or removed.
	OrphanedGaps map[string]string
	// Parts has an entry for each target, and for each source with steps of its own.
	Parts []PartFacts
	// Describe returns a copy's policy and TableFacts.Version, also if the sink does not list it. ok is
	// false if the pipeline no longer has the copy.
	Describe func(ID) (policy Policy, version string, ok bool)
	// RowsPerSecond is the rate of all routine comparisons together, and Every their pause.
	RowsPerSecond int
	Every         time.Duration
	// Servers has the server of each source and target. It is nil if the user has set RowsPerSecond.
	Servers map[string]Server
	// AdaptsPause means that the user has not set Every, so large tables may rest longer.
	AdaptsPause bool
}

// PartFacts has the facts of the connectors of a target, or of the shared steps.
type PartFacts struct {
	Name       string
	Connectors Connectors
	// Stranded means that a connector has lost records, and cannot continue at its offsets.
	Stranded bool
	// Replaceable means that new connectors may take over now.
	Replaceable bool
}

// Transition is a change of a copy's state. After.Phase is Gone if the state was deleted.
type Transition struct {
	ID            ID
	Before, After Copy
	// Repaired counts the rows that a job has repaired in this transition.
	Repaired Counts
	// Corrected counts the rows of all repairs of a recovery, when a comparison shows their success.
	Corrected int64
	// Reloaded means that an ordered reload has ended.
	Reloaded bool
	// Outcome is the report that has caused the transition, or nil.
	Outcome *Outcome
}

// Pipeline has the states of all copies of a pipeline. It is not safe for concurrent use.
type Pipeline struct {
	copies map[ID]Copy
	nextID func(last uint64, now time.Time) uint64
	lastID uint64

	// The remaining fields come from the last View.
	view     View
	advanced time.Time
	streams  map[ID]*Stream // by IDs without a table
	groups   groups
	loads    loadWatch
	lags     map[ID]streamLag // by IDs without a table
	// demand has the rows of a sweep. It takes timeAlone at the full rate, and timeShared beside other pipelines.
	demand                map[Server]int64
	timeAlone, timeShared time.Duration
}

// NewPipeline continues from stored states, which may be nil. The first call must be Advance.
func NewPipeline(stored map[ID]Copy) *Pipeline {
	p := &Pipeline{copies: map[ID]Copy{}, nextID: NextID}
	for id, c := range stored {
		p.copies[id], p.lastID = c, max(p.lastID, c.Order.ID, c.Recent.Order.ID)
	}
	return p
}

// Copy returns the state of a copy, or the zero Copy.
func (p *Pipeline) Copy(id ID) Copy { return p.copies[id] }

// Select returns the sorted IDs of the copies that meet a condition.
func (p *Pipeline) Select(condition func(ID, Copy) bool) (ids []ID) {
	for id, c := range p.copies {
		if condition(id, c) {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, ID.Compare)
	return ids
}

// Check evaluates a barrier for all streams of the last View.
func (p *Pipeline) Check(b Barrier) Arrival { return b.Check(p.view.Streams, p.copies) }

// IsStalled reports whether the loads of a target have stood still for long.
func (p *Pipeline) IsStalled(target string) bool { return p.loads.stalled[target] }

// Advance steps all copies with new facts.
func (p *Pipeline) Advance(v View, now time.Time) (changes []Transition) {
	p.view, p.advanced, p.streams = v, now, map[ID]*Stream{}
	changes = p.followRenames(v.Streams)
	ids := slices.Collect(maps.Keys(p.copies))
	add := func(id ID) {
		if _, known := p.copies[id]; !known {
			ids = append(ids, id)
		}
	}
	for i, s := range v.Streams {
		p.streams[ID{Source: s.Source, Target: s.Target}] = &v.Streams[i]
		p.lastID = max(p.lastID, s.Marker.Order)
		for table := range s.Tables {
			add(ID{Source: s.Source, Target: s.Target, Table: table})
		}
	}
	for _, part := range v.Parts {
		if part.Stranded {
			add(ID{Target: part.Name})
		}
	}
	slices.SortFunc(ids, ID.Compare)
	p.loads.update(v, now)
	p.followLags(now)
	p.measureSweep()
	p.sumUpGroups()
	for _, id := range ids {
		changes = p.step(changes, id, Facts{NextID: p.nextID(p.lastID, now)}, now)
	}
	beginsRound := func(t Transition) bool { return t.After.Cause == "" && t.After.Order.ID > t.Before.Order.ID }
	if slices.ContainsFunc(changes, beginsRound) {
		for _, id := range p.Select(func(_ ID, c Copy) bool { return c.Cause == "" }) {
			changes = p.step(changes, id, Facts{NextID: p.nextID(p.lastID, now), RoundBegins: true}, now)
		}
	}
	return p.joinChecks(changes, now)
}

// followRenames gives the states of a sink to its target's new name, with their open questions.
func (p *Pipeline) followRenames(streams []Stream) (changes []Transition) {
	targets := map[string][]string{} // by sink
	for _, s := range streams {
		targets[s.Connectors.Sink] = append(targets[s.Connectors.Sink], s.Target)
	}
	renamed := p.Select(func(id ID, c Copy) bool {
		names := targets[c.Connectors.Sink]
		return id.Table != "" && c.Connectors.Sink != "" && len(names) > 0 && !slices.Contains(names, id.Target)
	})
	var ends []Transition
	for _, id := range renamed {
		c := p.copies[id]
		delete(p.copies, id)
		ends = append(ends, Transition{ID: id, Before: c, After: Copy{Phase: Gone}})
		id.Target = targets[c.Connectors.Sink][0]
		changes = append(changes, Transition{ID: id, Before: c, After: c})
	}
	for _, t := range changes {
		p.copies[t.ID] = t.After
	}
	// The former states go last, so that a crash loses none. Another target may have taken their names.
	return append(changes, slices.DeleteFunc(ends, func(t Transition) bool { return p.copies[t.ID] != Copy{} })...)
}

// Apply steps some copies with an input, and with the facts of the last View. Their new orders
// share one ID, so that a user's reload reads the table once for all targets.
func (p *Pipeline) Apply(in Input, now time.Time, ids ...ID) (changes []Transition) {
	facts := Facts{Input: in, NextID: p.nextID(p.lastID, now)}
	for _, id := range ids {
		if in.Request != ReloadTable {
			facts.NextID = p.nextID(p.lastID, now)
		}
		changes = p.step(changes, id, facts, now)
	}
	return changes
}

// step completes the facts of a copy, steps it, and appends its transition, if there is one.
func (p *Pipeline) step(changes []Transition, id ID, facts Facts, now time.Time) []Transition {
	before, known := p.copies[id]
	after := Copy{Phase: Gone}
	policy, exists := p.complete(id, &facts)
	if exists {
		var issued Order
		after, issued = Step(before, policy, facts, now)
		p.lastID = max(p.lastID, issued.ID)
		p.groups.add(id, policy, after)
	}
	if after == before || after.Phase == Gone && !known {
		return changes
	}
	p.copies[id] = after
	if after.Phase == Gone {
		delete(p.copies, id)
	}
	t := Transition{ID: id, Before: before, After: after, Outcome: facts.Outcome}
	if o := facts.Outcome; o != nil && o.Order == before.Order.ID {
		t.Repaired = o.Repaired
		if o.Verdict == Equal && before.Found.Exists() && !before.Reloaded {
			t.Corrected = before.Repaired.Total() + o.Repaired.Total()
		}
	}
	t.Reloaded = before.Order.Action == Reload && facts.Served >= before.Order.ID && after.Order.ID != before.Order.ID
	return append(changes, t)
}

// complete adds the facts of the last View. exists is false if the pipeline no longer has the copy.
func (p *Pipeline) complete(id ID, f *Facts) (policy Policy, exists bool) {
	if id.Table == "" {
		return p.completePart(id.Target, f)
	}
	s := p.streamOf(id)
	if s == nil {
		return policy, false
	}
	f.TableFacts = s.Tables[id.Table]
	policy, f.Version, exists = p.view.Describe(id)
	f.Rest = p.pauseOf(id, policy, f)
	f.Connectors, f.Running, f.Gap, f.Served = s.Connectors, s.Running, s.Gap, s.Marker.Order
	f.Rescued = s.Rescued
	// A sink that has just started has not reported its tables and their damage yet.
	f.Running = f.Running && (len(s.Tables) > 0 || s.Marker.Passed > 0)
	f.LoadStalled, f.LoadAdvances = p.loads.stalled[id.Target], p.loads.advances[id.Target]
	f.Yields, f.Copies = p.Yields(id), len(p.copies)
	g := p.groups.of(id, policy)
	f.GroupUndecided = g.undecided
	f.GroupKept = Kept{Extra: slices.Contains(g.keptRoots, policy.Root), Changed: g.keepsChanged}
	return policy, exists
}

func (p *Pipeline) completePart(name string, f *Facts) (policy Policy, exists bool) {
	at := slices.IndexFunc(p.view.Parts, func(part PartFacts) bool { return part.Name == name })
	if at < 0 {
		return policy, false
	}
	part := p.view.Parts[at]
	f.Connectors, f.Running = part.Connectors, true
	if part.Stranded {
		f.Damage = Flawed
		f.Protected = len(p.Select(func(id ID, c Copy) bool {
			if id.Table == "" || id.Source != name && id.Target != name {
				return false
			}
			policy, version, _ := p.view.Describe(id)
			return policy.Kind == TableCopy && (c.Version != version || c.Kept != Kept{})
		})) > 0
	}
	return Policy{Kind: Part, Repairs: part.Replaceable}, true
}

func (p *Pipeline) streamOf(id ID) *Stream {
	return p.streams[ID{Source: id.Source, Target: id.Target}]
}

// IsHalted reports whether a copy gets no changes, because of a connector or a pause of its table.
func (p *Pipeline) IsHalted(id ID) bool {
	s := p.streamOf(id)
	return s == nil || !s.Running || s.Tables[id.Table].State == TablePaused
}

// Len returns the number of copies.
func (p *Pipeline) Len() int { return len(p.copies) }
