package snapshot

import (
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// reportRepeats lists the tables that wait for a repeated reload, and those whose ordinary changes cause one.
func (n *Snapshot[K, P, T]) reportRepeats(out map[string]string) {
	if n.announcer == nil {
		return
	}
	n.Mark.Report(out, connectors.MarkReloadWaiting, slices.Sorted(maps.Keys(n.at.Events.repeats)))
	n.Mark.Report(out, connectors.MarkReloaded, n.announcer.told.reloaded(n.announcer.Options.Extension.Numbers))
}

// reloaded returns the tables with numbered rows, and all tables below a cascade that the sinks do not run.
func (d *directory) reloaded(numbers bool) []string {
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
		if numbers && e.Keyless || slices.ContainsFunc(e.Cascades, func(c Cascade) bool { return !c.Described }) {
			add(name)
		}
	}
	return slices.Sorted(maps.Keys(names))
}
