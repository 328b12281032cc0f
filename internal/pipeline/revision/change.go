package revision

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Change leads from the stored pipeline to a new spec. For a new pipeline, old is the zero Pipeline.
//
// It takes the cheapest way. Connectors keep their names and offsets wherever the copied rows stay
// right, or a reload of some tables makes them right. Otherwise a target gets new connectors, and a
// repair if it may have most rows already. All copies get new connectors only if a source changes.
// Targets of events follow other rules, which are in continuity.go.
type Change struct {
	*expansion.Blueprint
	Old, Next *stored.Pipeline
	Action    string
	Changes   []api.KeyChange
	// Loads are the tables that a PlanChange reads again.
	Loads []Load
	// Repaired has the targets whose other tables are compared and repaired.
	Repaired []string
	// Switched has the former names of the targets of events that must first deliver all their changes.
	Switched []string
	// Broken has the sources and targets that cannot continue at their stored offsets.
	Broken map[string]bool
	// Moved has the former configs of the sources that continue on another server.
	Moved []stored.Member
	// MovedTargets has the copies whose sinks continue on another server.
	MovedTargets []string
	// Stranded names a target that needs new connectors, although it has not changed. The name of a
	// source stands for the shared steps.
	Stranded string
	Down     map[string]bool // the kept targets that the plan has found unavailable
	// Shapes has the tables that the plan has found.
	Shapes stored.SourceShapes
	// IsUsersReload means that the definition stays, and all tables are loaded again.
	IsUsersReload bool
	// DiscardsWaiting means that the user gives up the changes that cannot be delivered first.
	DiscardsWaiting bool
	// busyMoves has the sources and copies that keep their connectors on other servers; see
	// moves.go.
	busyMoves map[string]bool
	// isAutomatic means that no user has seen the plan, so the targets save the rows that loads replace.
	isAutomatic bool
}

// Load has the patterns of tables that one target gets again, or all targets if its name is empty.
type Load struct {
	Target string
	Tables []string
}

// LoadsAll reports whether new sources read all their tables.
func (c *Change) LoadsAll() bool {
	return (c.Action == api.PlanCreate || c.Action == api.PlanReload) && len(c.Repaired) == 0
}

// LoadsCopy reports whether the change loads a schema.table into a target.
func (c *Change) LoadsCopy(t definition.Target, table string) bool {
	if c.LoadsAll() && c.HasLoad(t.Name) {
		return t.Reloads()
	}
	if c.LoadsAll() {
		return t.Loads()
	}
	return slices.ContainsFunc(c.Loads, func(l Load) bool {
		return (l.Target == t.Name || l.Target == "" && t.Reloads()) && definition.Matcher(l.Tables...)(table)
	})
}

// adoptTargets lets a repair replace a new pipeline's first load, unless some target needs that load.
func (c *Change) adoptTargets() {
	for _, t := range c.Targets {
		if t.OnExisting == definition.OnExistingAdopt && c.CanRepair(t) {
			c.Repaired = append(c.Repaired, t.Name)
		} else if t.Loads() {
			c.Repaired = nil
			return
		}
	}
}

// CanRepair reports whether the leader may compare and repair a target in place of a load.
func (c *Change) CanRepair(t definition.Target) bool {
	return c.Next.Repairs() && cmp.Or(c.Spec.Verify, &api.VerifySettings{}).Every != "off" &&
		!t.Endpoint.Target.Events && !t.Endpoint.Target.Log &&
		!slices.ContainsFunc(c.Sources, func(s definition.Source) bool { return !s.AwaitsRepairs() })
}

// ContinueStreams sets the next members, unless the sources cannot continue. It then notes the
// targets that need only a repair.
func (c *Change) ContinueStreams(ctx context.Context, l *expansion.Layout) bool {
	before, err := definition.Define(c.Old.Spec)
	if err != nil || !slices.Equal(c.SourceNames(), before.SourceNames()) {
		return false
	}
	alike := c.withoutHarmless(ctx, before, l)
	newSteps := !c.continuesSources(alike, l)
	if newSteps {
		if unmoved := withPlacesOf(alike, before); c.continuesSources(unmoved, l) {
			c.repairMoved(unmoved, l)
			return false
		}
		if alike.Spec.Steps = before.Spec.Steps; !c.Old.CanReload() || !c.continuesSources(alike, l) {
			return false
		}
	}
	newSteps = newSteps || slices.Contains(c.SourceNames(), c.Stranded)
	c.addLoad("", slices.Concat(stored.ChangedTables(before.Spec.Steps, c.Spec.Steps), newlyApproved(before.Spec, c.Spec)))
	c.addLoad("", newlyProtected(before.Spec, c.Spec))
	formers := c.formerEventTargets(before)
	for _, t := range c.Targets {
		kept := c.continues(alike, l, t.Name) && t.Name != c.Stranded && !c.Old.HasLost(t.Name)
		switch {
		case formers[t.Name] != "": // it follows when the shared steps have their names
		case kept && !newSteps && !t.Endpoint.Target.Events: // a renamed target may have taken that sink
			c.continueTarget(before.Target(t.Name), t, l)
		case c.continues(withPlacesOf(alike, before), l, t.Name):
			c.addLoad(t.Name, stored.ChangedTables(before.Target(t.Name).Steps, t.Steps))
			c.replaceTarget(t, l, true)
		default:
			c.replaceTarget(t, l, t.OnExisting == definition.OnExistingAdopt && !slices.Contains(before.TargetNames(), t.Name))
		}
	}
	if newSteps {
		for _, name := range c.SourceNames() {
			l.RenewSteps(name)
		}
		c.addLoad("", stored.StateInputs(c.Spec.Steps...))
	}
	c.continueEventTargets(ctx, before, l, false)
	c.repairBusyMoves()
	for _, name := range c.Repaired {
		tables := c.inputsOf(c.Target(name), c.Target(name).Tables)
		c.Request(l, connectors.ReloadRequest{Tables: definition.AnyOf(tables...), For: c.sinkOf(name, l), Repair: true})
	}
	c.requestLoads(l)
	c.Next.Members = c.Expand(l)
	c.Switched = switchedTargets(c.Old, c.Next)
	c.Next.Skipped = slices.DeleteFunc(slices.Clone(c.Old.Skipped), func(name string) bool {
		return c.Next.Member(name).Name == ""
	})
	return true
}

// continues reports whether the connectors of a source or target fit a definition.
func (c *Change) continues(d *expansion.Blueprint, l *expansion.Layout, part string) bool {
	old := stored.MembersOf(c.Old.Members, part)
	return len(old) > 0 && slices.EqualFunc(old, stored.MembersOf(d.Expand(l), part), stored.KeepsRows)
}

// continuesSources is continues for all sources with their steps.
func (c *Change) continuesSources(d *expansion.Blueprint, l *expansion.Layout) bool {
	return !slices.ContainsFunc(c.SourceNames(), func(name string) bool { return !c.continues(d, l, name) })
}

// repairMoved chooses a repair for all copies if nothing has changed but the servers. unmoved is the
// definition with the old ones.
func (c *Change) repairMoved(unmoved *expansion.Blueprint, l *expansion.Layout) {
	if c.ChangesSteps() {
		return
	}
	for _, t := range c.Targets {
		if t.Endpoint.Target.Events && c.Old.End(t.Name).AsTarget().Events {
			continue
		}
		if !c.continues(unmoved, l, t.Name) || !c.CanRepair(t) {
			c.Repaired = nil
			return
		}
		c.Repaired = append(c.Repaired, t.Name)
	}
}

// replaceTarget gives a target new connectors. hasRows means that it may have most rows already.
func (c *Change) replaceTarget(t definition.Target, l *expansion.Layout, hasRows bool) {
	l.RenewTarget(t)
	switch {
	case hasRows && c.CanRepair(t) && c.Old.Outdated == nil:
		c.Repaired = append(c.Repaired, t.Name)
		c.addLoad(t.Name, c.sumInputs(t)) // only their load describes the tables of sums
	case t.Loads():
		c.addLoad(t.Name, c.inputsOf(t, t.Tables))
	}
	if inputs := stored.StateInputs(t.Steps...); len(inputs) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, inputs))
	}
}

func (c *Change) requestLoads(l *expansion.Layout) {
	for _, load := range c.Loads {
		c.Request(l, connectors.ReloadRequest{Tables: definition.AnyOf(load.Tables...), For: c.sinkOf(load.Target, l)})
	}
}

// Request adds a request to each source.
func (c *Change) Request(l *expansion.Layout, r connectors.ReloadRequest) {
	// The plan shows the effects of new steps, but not the rows missing from a new source.
	if c.Stranded != "" || len(c.Moved) > 0 || c.HasOtherSources() {
		r.Removal = connectors.RemoveFew
	} else {
		r.Planned = !c.IsUsersReload && !c.isAutomatic
	}
	for _, name := range c.SourceNames() {
		l.Request(name, r)
	}
}

// HasOtherSources reports whether the change adds a source, or gives one another address.
func (c *Change) HasOtherSources() bool {
	before, err := definition.Define(c.Old.Spec)
	if err != nil || c.Action != api.PlanReload {
		return false
	}
	return slices.ContainsFunc(c.Sources, func(s definition.Source) bool {
		return !slices.ContainsFunc(before.Sources, func(old definition.Source) bool {
			return old.Path == s.Path && slices.Equal(old.Servers(), s.Servers())
		})
	})
}

// sinkOf returns the name of a target's sink, or "" without a target.
func (c *Change) sinkOf(target string, l *expansion.Layout) string {
	if target == "" {
		return ""
	}
	return c.Spec.Name + "." + l.LabelOf(target) + "." + l.IDOf(target)
}

// continueTarget adds the loads of a target whose connectors stay.
func (c *Change) continueTarget(before, t definition.Target, l *expansion.Layout) {
	if t.Reloads() || len(stored.StateInputs(t.Steps...)) > 0 {
		c.addLoad(t.Name, stored.ChangedTables(before.Steps, t.Steps))
	}
	if tables := definition.ChangedChoices(before, t); len(tables) > 0 {
		c.addLoad(t.Name, c.inputsOf(t, tables))
	}
	added := slices.DeleteFunc(slices.Clone(t.Tables), func(p string) bool { return slices.Contains(before.Tables, p) })
	if len(before.Tables) > 0 && (len(added) > 0 || len(t.Tables) == 0) && t.Loads() {
		l.Late[t.Name] = true
		c.addLoad(t.Name, c.inputsOf(t, added))
	}
}

func (c *Change) addLoad(target string, tables []string) {
	at := slices.IndexFunc(c.Loads, func(l Load) bool { return l.Target == target })
	if at < 0 && len(tables) > 0 {
		at, c.Loads = len(c.Loads), append(c.Loads, Load{Target: target})
	}
	for _, table := range tables {
		if !slices.Contains(c.Loads[at].Tables, table) {
			c.Loads[at].Tables = append(c.Loads[at].Tables, table)
		}
	}
}

// inputsOf returns the patterns of the source's tables that a target needs for some tables, or for all.
func (c *Change) inputsOf(t definition.Target, patterns []string) []string {
	if len(patterns) == 0 {
		return definition.AllTables
	}
	return slices.Concat(patterns, c.sumInputs(t))
}

// sumInputs returns the patterns of the tables that are summed on their way to a target.
func (c *Change) sumInputs(t definition.Target) (patterns []string) {
	for _, step := range slices.Concat(definition.StepsOf(definition.AnySource, "", c.Spec.Steps),
		t.AllSteps(definition.AnySource)) {
		if step.SumTable() != "" {
			patterns = append(patterns, stored.TablesOf(step.PipelineStep)...)
		}
	}
	return patterns
}

// Replaced returns the old connectors that the next pipeline lacks.
func (c *Change) Replaced() *stored.Pipeline {
	gone := *c.Old
	gone.Members = slices.DeleteFunc(slices.Clone(gone.Members), func(m stored.Member) bool {
		return c.Next.Member(m.Name).Name != ""
	})
	return &gone
}

// NeedsStop reports whether the connectors must stop for the change. An old one would otherwise write
// beside its successor, or take the rows that are read again for its new steps.
func (c *Change) NeedsStop() bool {
	hasWork := len(c.Loads)+len(c.Switched)+len(c.Moved)+len(c.MovedTargets)+len(RedirectedSinks(c.Old, c.Next)) > 0
	hasOtherMembers := len(c.Replaced().Members) > 0 || len(c.Next.Members) != len(c.Old.Members)
	return c.Action == api.PlanReload || c.Action != api.PlanCreate && (hasWork || hasOtherMembers || c.EndsEras())
}

// newlyApproved returns the patterns of the copied tables whose columns a change adds or removes.
func newlyApproved(before, after api.PipelineSpec) (patterns []string) {
	if before.Approved != nil && after.Approved == nil {
		return definition.AllTables
	}
	for table, old := range before.Approved {
		now, stays := after.Approved[table]
		if stays && !slices.Equal(slices.Sorted(slices.Values(old)), slices.Sorted(slices.Values(now))) {
			patterns = append(patterns, definition.Literal(table))
		}
	}
	slices.Sort(patterns)
	return patterns
}

// AppendNew appends a name unless the list has it.
func AppendNew(list []string, name string) []string {
	if slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}

// ChangesSteps reports whether any table gets other steps.
func (c *Change) ChangesSteps() bool {
	return !slices.EqualFunc(definition.EveryStep(c.Old.Spec), definition.EveryStep(c.Spec), SameEffect)
}

// SameEffect reports whether two steps make the same of all tables.
func SameEffect(a, b definition.Step) bool {
	return stored.SameResults(a.PipelineStep, b.PipelineStep) && slices.Equal(a.Tables, b.Tables)
}
