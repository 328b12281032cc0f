package revision

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// A source or a copy on another server usually gets new connectors. These would lose the changes
// that wait for a target that is down, and the edit that ends an outage must not wait for that
// target. So the connectors stay then, as if the server had changed behind its address. The waiting
// changes arrive when the target is back, and a repair follows them.

// findBusyMoves returns the sources and copies with a new address that keep their connectors. After
// an error of Kafka there are none, and the edit is refused when it cannot deliver the changes.
func (s *Reviser) findBusyMoves(ctx context.Context, c *Change, emptyTargets []string) map[string]bool {
	moving := c.movingParts()
	for _, name := range emptyTargets {
		delete(moving, name)
	}
	if len(moving) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	state, err := s.cluster.Backlog(ctx, c.Old)
	if err != nil {
		return nil
	}
	busy := map[string]bool{}
	for _, chain := range c.Old.Chains() {
		source, target := chain.Source().Part, chain.Sink().Part
		// A target of events keeps its connectors anyway.
		if chain.Sink().AsTarget().Events || !moving[source] && !moving[target] {
			continue
		}
		route := c.Old.RouteOf(chain)
		route.HasSameRows = route.HasSameRows && !moving[source]
		search := stored.Search{
			Chain: chain, Queues: chain, SkipsLoads: route.Rereads && route.HasSameRows,
			Selects: func(table string) bool { return c.Old.Delivers(target, table) },
		}
		if route.Need() == backlog.NoNeed {
			continue
		}
		if waiting, _ := search.Find(ctx, s.cluster, state); waiting != nil {
			busy[source] = moving[source]
			// A target that works gets its changes at the old address.
			busy[target] = busy[target] || moving[target] && chain.IsTroubled(s.cluster)
		}
	}
	return busy
}

// movingParts returns the sources and targets that could continue on the other servers of their
// addresses.
func (c *Change) movingParts() map[string]bool {
	before, err := definition.Define(c.Old.Spec)
	if err != nil {
		return nil
	}
	moving := map[string]bool{}
	for _, s := range c.Sources {
		at := slices.Index(before.SourceNames(), s.Name)
		checksPosition := s.AwaitsRepairs() // it reports a gap if the position is not in this log
		if at >= 0 && checksPosition && !slices.Equal(s.Servers(), before.Sources[at].Servers()) {
			moving[s.Name] = true
		}
	}
	for _, t := range c.Targets {
		isKnown := slices.Contains(before.TargetNames(), t.Name)
		if isKnown && !slices.Equal(t.Servers(), before.Target(t.Name).Servers()) {
			moving[t.Name] = true
		}
	}
	return moving
}

// repairBusyMoves corrects the copies behind the connectors that continue on other servers.
func (c *Change) repairBusyMoves() {
	for _, name := range c.SourceNames() {
		if c.busyMoves[name] {
			c.Moved = append(c.Moved, c.Old.End(name))
		}
	}
	for _, t := range c.Targets {
		if c.busyMoves[t.Name] {
			c.MovedTargets = append(c.MovedTargets, t.Name)
		}
		isAffected := len(c.Moved) > 0 || c.busyMoves[t.Name]
		switch {
		case !isAffected || t.Endpoint.Target.Events:
		case c.CanRepair(t):
			c.Repaired = AppendNew(c.Repaired, t.Name)
		case t.Reloads():
			c.addLoad(t.Name, c.inputsOf(t, t.Tables))
		}
	}
}
