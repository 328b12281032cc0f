package pipeline

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// change leads from the stored pipeline to a new spec. For a new pipeline, old is the zero Pipeline.
//
// It takes the cheapest way. Connectors keep their names and offsets wherever the copied rows stay
// right, or a reload of some tables makes them right. Otherwise a target gets new connectors, and a
// repair if it may have most rows already. All copies get new connectors only if a source changes.
// Targets of events follow other rules, which are in continuity.go.
type change struct {
	*definition
	old, next *Pipeline
	action    string
	changes   []api.KeyChange
	// loads are the tables that a PlanChange reads again.
	loads []load
	// repaired has the targets whose other tables are compared and repaired.
	repaired []string
	// switched has the former names of the targets of events that must first deliver all their changes.
	switched []string
	// broken has the sources and targets that cannot continue at their stored offsets.
	broken map[string]bool
	// moved has the former configs of the sources that continue on another server.
	moved []Member
	// stranded names a target that needs new connectors, although it has not changed. The name of a
	// source stands for the shared steps.
	stranded string
	down     map[string]bool // the kept targets that the plan has found unavailable
	// shapes has the tables that the plan has found.
	shapes sourceShapes
	// isUsersReload means that the definition stays, and all tables are loaded again.
	isUsersReload bool
}

// load has the patterns of tables that one target gets again, or all targets if its name is empty.
type load struct {
	target string
	tables []string
}

var allTables = []string{"*"}

// loadsAll reports whether new sources read all their tables.
func (c *change) loadsAll() bool {
	return (c.action == api.PlanCreate || c.action == api.PlanReload) && len(c.repaired) == 0
}

// loadsCopy reports whether the change loads a schema.table into a target.
func (c *change) loadsCopy(t target, table string) bool {
	if c.loadsAll() && c.hasLoad(t.Name) {
		return t.reloads()
	}
	if c.loadsAll() {
		return t.loads()
	}
	return slices.ContainsFunc(c.loads, func(l load) bool {
		return (l.target == t.Name || l.target == "" && t.reloads()) && matcher(l.tables...)(table)
	})
}

// prepare validates and expands a spec. Its only I/O identifies changed addresses, and finds the keys
// of a source of records.
func (s *Service) prepare(ctx context.Context, spec api.PipelineSpec) (*change, error) {
	old, err := s.Get(spec.Name)
	if err != nil {
		old = &Pipeline{}
	}
	if spec.OnNew == onNewHold && spec.Approved == nil {
		spec.Approved = old.Spec.Approved
	}
	c := &change{old: old, action: api.PlanChange, changes: []api.KeyChange{}}
	if spec, err = restoreSecrets(spec, old.Spec); err == nil {
		spec.Enums = chooseEnums(spec, old)
		c.definition, err = define(spec)
	}
	if err != nil {
		return nil, refuseSpec(err)
	}
	c.stored, c.heals = old, old.Heals || old.Index == 0
	c.padding = paddingRule{former: old, allNodesTrim: s.cluster.KnowsContext}
	c.next = &Pipeline{
		Spec: spec, ID: old.ID, Index: old.Index, CutOver: old.CutOver, Skipped: old.Skipped,
		Heals: c.heals, Returns: old.Returns, CutoverRequest: old.CutoverRequest,
	}
	if old.Index == 0 {
		c.action = api.PlanCreate
	} else if old.Outdated != nil {
		s.reconcile(ctx, c)
	} else if c.changes = diff(old.Spec, spec); len(c.changes) == 0 {
		c.action, c.next = api.PlanUnchanged, old
	} else if !c.continueStreams(ctx, layoutOf(old, s.cluster.TopicPrefix())) {
		c.action = api.PlanReload
	}
	if c.action == api.PlanCreate || c.action == api.PlanReload {
		s.renew(ctx, c)
	}
	c.inheritInstalled(old)
	return c, nil
}

// renew gives the next pipeline a new ID, and so new connectors and topics. Only the connectors that
// carry events stay.
func (s *Service) renew(ctx context.Context, c *change) {
	l := newLayout(s.cluster.TopicPrefix(), c.old.ID)
	l.narrow = layoutOf(c.old, l.topicPrefix).narrow
	c.stored, c.loads = nil, nil
	unread := c.carryEvents(ctx, l)
	if c.action == api.PlanCreate {
		c.adoptTargets()
	}
	switch {
	case len(c.repaired) > 0:
		c.request(l, connectors.ReloadRequest{Repair: true})
		for _, step := range everyStep(c.spec) {
			c.addLoad("", stateInputs(step.PipelineStep))
		}
		c.requestLoads(l)
	case c.action == api.PlanReload: // it marks the rows of the new source's first load as reloaded
		c.loads = nil
		c.request(l, connectors.ReloadRequest{})
		for _, name := range unread {
			delete(l.requests, name)
		}
	}
	c.next.ID, c.next.Members, c.next.Skipped = l.id, c.expand(l), nil
	c.switched = switchedTargets(c.old, c.next)
}

// adoptTargets lets a repair replace a new pipeline's first load, unless some target needs that load.
func (c *change) adoptTargets() {
	for _, t := range c.targets {
		if t.OnExisting == onExistingAdopt && c.canRepair(t) {
			c.repaired = append(c.repaired, t.Name)
		} else if t.loads() {
			c.repaired = nil
			return
		}
	}
}

// canRepair reports whether the leader may compare and repair a target in place of a load.
func (c *change) canRepair(t target) bool {
	return c.next.Repairs() && cmp.Or(c.spec.Verify, &api.VerifySettings{}).Every != "off" && c.heals &&
		!t.endpoint.Target.Events && !t.endpoint.Target.Log &&
		!slices.ContainsFunc(c.sources, func(s source) bool { return !s.awaitsRepairs() })
}

// continueStreams sets the next members, unless the sources cannot continue. It then notes the
// targets that need only a repair.
func (c *change) continueStreams(ctx context.Context, l *layout) bool {
	before, err := define(c.old.Spec)
	if err != nil || !slices.Equal(c.sourceNames(), before.sourceNames()) {
		return false
	}
	alike := c.withoutHarmless(ctx, before, l)
	newSteps := !c.continuesSources(alike, l)
	if newSteps {
		if unmoved := alike.withPlacesOf(before); c.continuesSources(unmoved, l) {
			c.repairMoved(unmoved, l)
			return false
		}
		if alike.spec.Steps = before.spec.Steps; !c.old.canReload() || !c.continuesSources(alike, l) {
			return false
		}
	}
	newSteps = newSteps || slices.Contains(c.sourceNames(), c.stranded)
	c.addLoad("", slices.Concat(changedTables(before.spec.Steps, c.spec.Steps), newlyApproved(before.spec, c.spec)))
	c.addLoad("", newlyProtected(before.spec, c.spec))
	formers := c.formerEventTargets(before)
	for _, t := range c.targets {
		kept := c.continues(alike, l, t.Name) && t.Name != c.stranded && !c.old.hasLost(t.Name)
		switch {
		case formers[t.Name] != "": // it follows when the shared steps have their names
		case kept && !newSteps && !t.endpoint.Target.Events: // a renamed target may have taken that sink
			c.continueTarget(before.target(t.Name), t, l)
		case c.continues(alike.withPlacesOf(before), l, t.Name):
			c.addLoad(t.Name, changedTables(before.target(t.Name).Steps, t.Steps))
			c.replaceTarget(t, l, true)
		default:
			c.replaceTarget(t, l, t.OnExisting == onExistingAdopt && !slices.Contains(before.targetNames(), t.Name))
		}
	}
	if newSteps {
		l.insideMax = stepsMax
		for _, name := range c.sourceNames() {
			l.renewSteps(name)
		}
		c.addLoad("", stateInputs(c.spec.Steps...))
	}
	c.continueEventTargets(ctx, before, l, false)
	for _, name := range c.repaired {
		tables := c.inputsOf(c.target(name), c.target(name).Tables)
		c.request(l, connectors.ReloadRequest{Tables: anyOf(tables...), For: c.sinkOf(name, l), Repair: true})
	}
	c.requestLoads(l)
	c.next.Members = c.expand(l)
	c.switched = switchedTargets(c.old, c.next)
	c.next.Skipped = slices.DeleteFunc(slices.Clone(c.old.Skipped), func(name string) bool {
		return c.next.member(name).Name == ""
	})
	return true
}

// continues reports whether the connectors of a source or target fit a definition.
func (c *change) continues(d *definition, l *layout, part string) bool {
	old := membersOf(c.old.Members, part)
	return len(old) > 0 && slices.EqualFunc(old, membersOf(d.expand(l), part), keepsRows)
}

// continuesSources is continues for all sources with their steps. It finds the layout's insideMax.
func (c *change) continuesSources(d *definition, l *layout) bool {
	// Earlier releases ran at most the first step inside the source.
	return slices.ContainsFunc([]int{stepsMax, 1, 0}, func(stepsInside int) bool {
		l.insideMax = stepsInside
		return !slices.ContainsFunc(c.sourceNames(), func(name string) bool { return !c.continues(d, l, name) })
	})
}

// repairMoved chooses a repair for all copies if nothing has changed but the servers. unmoved is the
// definition with the old ones.
func (c *change) repairMoved(unmoved *definition, l *layout) {
	if c.changesSteps() {
		return
	}
	for _, t := range c.targets {
		if t.endpoint.Target.Events && c.old.End(t.Name).AsTarget().Events {
			continue
		}
		if !c.continues(unmoved, l, t.Name) || !c.canRepair(t) {
			c.repaired = nil
			return
		}
		c.repaired = append(c.repaired, t.Name)
	}
}

// replaceTarget gives a target new connectors. hasRows means that it may have most rows already.
func (c *change) replaceTarget(t target, l *layout, hasRows bool) {
	l.renewTarget(t)
	switch {
	case hasRows && c.canRepair(t) && c.old.Outdated == nil:
		c.repaired = append(c.repaired, t.Name)
		c.addLoad(t.Name, c.sumInputs(t)) // only their load describes the tables of sums
	case t.loads():
		c.addLoad(t.Name, c.inputsOf(t, t.Tables))
	}
	if inputs := stateInputs(t.Steps...); len(inputs) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, inputs))
	}
}

func (c *change) requestLoads(l *layout) {
	for _, load := range c.loads {
		c.request(l, connectors.ReloadRequest{Tables: anyOf(load.tables...), For: c.sinkOf(load.target, l)})
	}
}

// request adds a request to each source.
func (c *change) request(l *layout, r connectors.ReloadRequest) {
	// The plan shows the effects of new steps, but not the rows missing from a new source.
	if c.stranded != "" || c.hasOtherSources() {
		r.Removal = connectors.RemoveFew
	} else {
		r.Planned = !c.isUsersReload
	}
	for _, name := range c.sourceNames() {
		l.request(name, r)
	}
}

// hasOtherSources reports whether the change adds a source, or gives one another address.
func (c *change) hasOtherSources() bool {
	before, err := define(c.old.Spec)
	if err != nil || c.action != api.PlanReload {
		return false
	}
	return slices.ContainsFunc(c.sources, func(s source) bool {
		return !slices.ContainsFunc(before.sources, func(old source) bool {
			return old.Path == s.Path && slices.Equal(old.servers(), s.servers())
		})
	})
}

// sinkOf returns the name of a target's sink, or "" without a target.
func (c *change) sinkOf(target string, l *layout) string {
	if target == "" {
		return ""
	}
	return c.spec.Name + "." + l.labelOf(target) + "." + l.idOf(target)
}

// continueTarget adds the loads of a target whose connectors stay.
func (c *change) continueTarget(before, t target, l *layout) {
	if t.reloads() || len(stateInputs(t.Steps...)) > 0 {
		c.addLoad(t.Name, changedTables(before.Steps, t.Steps))
	}
	if tables := changedChoices(before, t); len(tables) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, tables))
	}
	added := slices.DeleteFunc(slices.Clone(t.Tables), func(p string) bool { return slices.Contains(before.Tables, p) })
	if len(before.Tables) > 0 && (len(added) > 0 || len(t.Tables) == 0) && t.loads() {
		l.late[t.Name] = true
		c.addLoad(t.Name, c.inputsOf(t, added))
	}
}

func (c *change) addLoad(target string, tables []string) {
	at := slices.IndexFunc(c.loads, func(l load) bool { return l.target == target })
	if at < 0 && len(tables) > 0 {
		at, c.loads = len(c.loads), append(c.loads, load{target: target})
	}
	for _, table := range tables {
		if !slices.Contains(c.loads[at].tables, table) {
			c.loads[at].tables = append(c.loads[at].tables, table)
		}
	}
}

// inputsOf returns the patterns of the source's tables that a target needs for some tables, or for all.
func (c *change) inputsOf(t target, patterns []string) []string {
	if len(patterns) == 0 {
		return allTables
	}
	return slices.Concat(patterns, c.sumInputs(t))
}

// sumInputs returns the patterns of the tables that are summed on their way to a target.
func (c *change) sumInputs(t target) (patterns []string) {
	for _, step := range slices.Concat(stepsOf(anySource, "", c.spec.Steps), t.allSteps(anySource)) {
		if step.sumTable() != "" {
			patterns = append(patterns, tablesOf(step.PipelineStep)...)
		}
	}
	return patterns
}

// membersOf returns the connectors of a source or target, with its steps.
func membersOf(members []Member, part string) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Part != part })
}

// replaced returns the old connectors that the next pipeline lacks.
func (c *change) replaced() *Pipeline {
	gone := *c.old
	gone.Members = slices.DeleteFunc(slices.Clone(gone.Members), func(m Member) bool {
		return c.next.member(m.Name).Name != ""
	})
	return &gone
}

// needsStop reports whether the connectors must stop for the change. An old one would otherwise write
// beside its successor, or take the rows that are read again for its new steps.
func (c *change) needsStop() bool {
	hasWork := len(c.loads)+len(c.switched)+len(redirectedSinks(c.old, c.next)) > 0
	hasOtherMembers := len(c.replaced().Members) > 0 || len(c.next.Members) != len(c.old.Members)
	return c.action == api.PlanReload || c.action != api.PlanCreate && (hasWork || hasOtherMembers || c.endsEras())
}
