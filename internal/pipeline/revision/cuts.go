package revision

import (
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
func CutsOfDeletion(p *stored.Pipeline) (cuts []Cut) {
	for _, chain := range p.Chains() {
		cut := Cut{
			Route: p.RouteOf(chain), Chain: chain, Queues: chain,
			Selects: func(table string) bool { return p.Delivers(chain.Sink().Part, table) },
		}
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
	isSevered := slices.ContainsFunc(chain, isGone) || !slices.Contains(next.Inputs(), chain[len(chain)-2].Topic())
	if isSevered || slices.Contains(c.Switched, sink.Part) {
		cut.IsMixed = !isSevered
		if next.Name != "" { // the queue of a kept connector still reaches a kept sink
			cut.Queues = slices.DeleteFunc(slices.Clone(chain), func(m stored.Member) bool { return !isGone(m) })
		}
		return cut, true
	}
	wasRead, isRead := stored.ReadTables(c.Old.Spec), stored.ReadTables(c.Next.Spec)
	cut.IsPartial = true
	cut.Selects = func(table string) bool {
		stays := isRead(table) && c.Next.Delivers(next.Part, table)
		return wasRead(table) && gets(table) && !stays
	}
	was := api.PipelineSpec{Tables: tablesOf(c.Old, sink.Part)}
	is := api.PipelineSpec{Tables: tablesOf(c.Next, next.Part)}
	return cut, stored.MayAddTables(c.Next.Spec, c.Old.Spec) || stored.MayAddTables(is, was)
}

// tablesOf returns the patterns of a target's tables.
func tablesOf(p *stored.Pipeline, target string) []string {
	for _, t := range p.Spec.Targets {
		if definition.NameOf(t) == target {
			return t.Tables
		}
	}
	return nil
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
	hasGap := func(t api.TaskProgress) bool { return t.Gap != nil && t.Gap.LostLog }
	return c.Broken[source.Part] || slices.ContainsFunc(cluster.Report(source.Name).Tasks, hasGap)
}
