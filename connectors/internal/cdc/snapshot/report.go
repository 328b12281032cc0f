package snapshot

import (
	"maps"
	"slices"
	"strings"
)

// reportRepeats lists the tables that wait for a repeated reload, and those whose ordinary changes cause one.
func (n *Snapshot[K, P, T]) reportRepeats(out map[string]string) {
	if n.announcer == nil {
		return
	}
	if len(n.at.Events.repeats) > 0 {
		out["reloads_waiting"] = strings.Join(slices.Sorted(maps.Keys(n.at.Events.repeats)), ",")
	}
	if names := n.announcer.told.reloaded(n.announcer.Options.Extension.Numbers); len(names) > 0 {
		out["reloaded_tables"] = strings.Join(names, ",")
	}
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
