package snapshot

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// reportRepeats lists the tables that wait for a repeated reload, and those whose ordinary changes cause one.
func (n *readRequests[K, P]) reportRepeats(out map[string]string) {
	if !n.announcer.isOn {
		return
	}
	n.mark.Report(out, connectors.MarkReloadWaiting, slices.Sorted(maps.Keys(n.at.Events.repeats)))
	a := n.announcer
	n.mark.Report(out, connectors.MarkReloaded, a.told.reloaded(a.Options, a.rows != nil))
}

// reloaded returns the tables whose rows have numbers that the source forgets, and all tables below
// a cascade that causes reloads.
func (d *directory) reloaded(o *cdc.Options, hasState bool) []string {
	numbers := o.Extension.Numbers && (!o.KeepsNumbers || !hasState)
	reloads := func(c Cascade) bool { return c.reloads() || c.Written && !hasState }
	names := map[string]bool{}
	var add func(name string)
	add = func(name string) {
		if names[name] {
			return
		}
		names[name] = true
		for _, e := range d.childrenOf(name) {
			add(e.child.table())
		}
	}
	for name, e := range d.byName {
		if numbers && e.Keyless || slices.ContainsFunc(e.Cascades, reloads) {
			add(name)
		}
	}
	return slices.Sorted(maps.Keys(names))
}
