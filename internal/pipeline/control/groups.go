package control

import "slices"

// groups sums up the copies that one reload writes together.
type groups map[groupID]group

// groupID has a Policy.Group of a stream. Without a target, it has a Policy.Root, and stands for its
// copies that are not Separate.
type groupID struct{ source, target, name string }

type group struct {
	undecided, asks, keepsChanged bool
	// keptRoots has the roots of the copies that keep extra rows.
	keptRoots []string
}

func (g group) with(policy Policy, c Copy) group {
	g.asks = g.asks || c.Phase == NeedsConfirmation
	g.undecided = g.undecided || g.asks || c.Phase == Suspect || c.Phase == Comparing
	g.keepsChanged = g.keepsChanged || c.Kept.Changed
	if c.Kept.Extra && !slices.Contains(g.keptRoots, policy.Root) {
		g.keptRoots = append(g.keptRoots, policy.Root)
	}
	return g
}

func (all groups) add(id ID, policy Policy, c Copy) {
	if policy.Kind != TableCopy {
		return
	}
	if key := (groupID{id.Source, id.Target, policy.Group}); policy.Group != "" {
		all[key] = all[key].with(policy, c)
	}
	if key := (groupID{source: id.Source, name: policy.Root}); !c.Separate && c.Cause != "" {
		all[key] = all[key].with(policy, c)
	}
}

// of sums up the copies that a reload for one copy reaches.
func (all groups) of(id ID, policy Policy) group {
	g, shared := all[groupID{id.Source, id.Target, policy.Group}], all[groupID{source: id.Source, name: policy.Root}]
	g.undecided, g.asks = g.undecided || shared.undecided, g.asks || shared.asks
	return g
}

func (p *Pipeline) sumUpGroups() {
	p.groups = groups{}
	for id, c := range p.copies {
		s := p.streamOf(id)
		if s == nil {
			continue
		}
		if s.Gap.ID != "" && s.Gap.ID != c.Gap { // as after its next step
			c.Phase, c.Cause = Suspect, LostLog
		}
		if c.Cause != "" || c.Kept != (Kept{}) {
			policy, _, _ := p.view.Describe(id)
			p.groups.add(id, policy, c)
		}
	}
}

// AwaitsGroup reports whether a copy's reload waits until a user has answered for another copy.
func (p *Pipeline) AwaitsGroup(id ID) bool {
	c := p.copies[id]
	if c.Phase != Reloading || c.Order.IsOpen() {
		return false
	}
	policy, _, _ := p.view.Describe(id)
	return p.groups.of(id, policy).asks
}
