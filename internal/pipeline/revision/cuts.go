package revision

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Cut is a way from a source to a target on which a change would lose changes that the target
// needs. They must be delivered first.
type Cut struct {
	stored.Search
	backlog.Route
	// IsPartial means that the connectors stay, and only some tables are removed.
	IsPartial bool
	// Removes selects the tables that the target no longer gets. It is nil if the target keeps all its
	// tables, or is removed itself.
	Removes func(table string) bool
	// IsMixed means that the waiting changes would stay, but pass a mixture of the old and new
	// steps. Nobody can give them up.
	IsMixed bool
}

// Describe returns a sentence about a change that waits on the way, without its full stop.
func (c Cut) Describe(w *stored.Waiting) string {
	of := ""
	if w.Table != "" {
		of = " of " + w.Table
	}
	return fmt.Sprintf("Changes%s still wait in Kafka for the target %q, which needs them because %s",
		of, c.Sink().Part, c.Need())
}

// Refuses reports whether a change must be refused if changes still wait on the way.
func (c *Change) Refuses(cut Cut) bool { return cut.Blocks() && (!c.DiscardsWaiting || cut.IsMixed) }

// Cuts returns the ways that a change ends, and whose targets need their waiting changes.
func (c *Change) Cuts(cluster stored.Cluster) (cuts []Cut) {
	for _, chain := range c.Old.Chains() {
		cut, isCut := c.cutOf(chain)
		if !isCut {
			continue
		}
		cut.Route = c.Old.RouteOf(chain)
		cut.HasSameRows = cut.HasSameRows && c.keepsDatabase(chain.Source()) && !c.hasLostLog(cluster, chain.Source())
		cut.IsBroken = c.Broken[chain.Sink().Part] || c.Stranded != ""
		cut.SkipsLoads = cut.Rereads && cut.HasSameRows && !chain.Sink().AsTarget().Events
		if cut.Need() != backlog.NoNeed {
			cuts = append(cuts, cut)
		}
	}
	return cuts
}

// CutsOfDeletion returns the ways of a pipeline whose targets need their waiting changes.
func CutsOfDeletion(cluster stored.Cluster, p *stored.Pipeline) (cuts []Cut) {
	for _, chain := range p.Chains() {
		cut := Cut{
			Route: p.RouteOf(chain), Chain: chain, Queues: chain,
			Selects: func(table string) bool { return p.Delivers(chain.Sink().Part, table) },
		}
		cut.HasSameRows = cut.HasSameRows && !reportsLostLog(cluster, chain.Source())
		cut.SkipsLoads = cut.HasSameRows && !chain.Sink().AsTarget().Events
		if cut.Need() != backlog.NoNeed {
			cuts = append(cuts, cut)
		}
	}
	return cuts
}

func (c *Change) cutOf(chain stored.Chain) (_ Cut, isCut bool) {
	sink, next := chain.Sink(), c.Next.Member(chain.Sink().Name)
	isGone := func(m stored.Member) bool { return c.Next.Member(m.Name).Name == "" }
	gets := func(table string) bool { return c.Old.Delivers(sink.Part, table) }
	cut := Cut{Chain: chain, Selects: gets, Queues: chain}
	cut.Removes = c.removedTables(sink.Part, cmp.Or(next.Part, sink.Part))
	isSevered := slices.ContainsFunc(chain, isGone) || !slices.Contains(next.Inputs(), chain[len(chain)-2].Topic())
	if isSevered || slices.Contains(c.Switched, sink.Part) {
		cut.IsMixed = !isSevered
		if next.Name != "" { // the queue of a kept connector still reaches a kept sink
			cut.Queues = slices.DeleteFunc(slices.Clone(chain), func(m stored.Member) bool { return !isGone(m) })
		}
		return cut, true
	}
	cut.IsPartial, cut.Selects = true, cut.Removes
	return cut, cut.Removes != nil
}

// removedTables returns Cut.Removes for a target, which the change may rename.
func (c *Change) removedTables(oldName, nextName string) func(table string) bool {
	was, _ := tablesOf(c.Old, oldName)
	is, isKept := tablesOf(c.Next, nextName)
	if !isKept || !stored.MayAddTables(c.Next.Spec, c.Old.Spec) && !stored.MayAddTables(is, was) {
		return nil
	}
	wasRead, isRead := stored.ReadTables(c.Old.Spec), stored.ReadTables(c.Next.Spec)
	return func(table string) bool {
		stays := isRead(table) && c.Next.Delivers(nextName, table)
		return wasRead(table) && c.Old.Delivers(oldName, table) && !stays
	}
}

// tablesOf returns a spec that has only the patterns of a target's tables.
func tablesOf(p *stored.Pipeline, target string) (_ api.PipelineSpec, exists bool) {
	for _, t := range p.Spec.Targets {
		if definition.NameOf(t) == target {
			return api.PipelineSpec{Tables: t.Tables}, true
		}
	}
	return api.PipelineSpec{}, false
}

// RemovesSource reports whether the next pipeline has no source in the place of an old one.
func (c *Change) RemovesSource(source stored.Member) bool {
	return !slices.ContainsFunc(c.Next.With(api.RoleSource), func(m stored.Member) bool {
		return m.Name == source.Name || m.Part == source.Part
	})
}

// keepsDatabase reports whether the next pipeline reads the database of an old source.
func (c *Change) keepsDatabase(source stored.Member) bool {
	before, err := definition.Define(c.Old.Spec)
	if err != nil || slices.ContainsFunc(c.Moved, func(m stored.Member) bool { return m.Name == source.Name }) {
		return false
	}
	isKept := c.Next.Member(source.Name).Name != "" // so another address is that of the same server
	return slices.ContainsFunc(before.Sources, func(old definition.Source) bool {
		return old.Name == source.Part && slices.ContainsFunc(c.Sources, func(s definition.Source) bool {
			return old.Path == s.Path && (isKept && s.Name == old.Name || slices.Equal(old.Servers(), s.Servers()))
		})
	})
}

// hasLostLog reports whether a source's server may have been restored under its address.
func (c *Change) hasLostLog(cluster stored.Cluster, source stored.Member) bool {
	return c.Broken[source.Part] || reportsLostLog(cluster, source)
}

func reportsLostLog(cluster stored.Cluster, source stored.Member) bool {
	hasGap := func(t api.TaskProgress) bool { return t.Gap != nil && t.Gap.LostLog }
	return slices.ContainsFunc(cluster.Report(source.Name).Tasks, hasGap)
}
