package reconcile

import (
	"maps"

	"github.com/millrace/millrace/coordinator/assign"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/function/runtimes"
	"github.com/millrace/millrace/internal/node/workerplugins"
)

// NeededLabels returns the labels that a worker must have to run a connector: those of placement.labels, and the
// runtime of its function's current version.
func NeededLabels(s *state.State, c *state.Connector) map[string]string {
	name, _ := state.FunctionOf(c.Config)
	f, ok := s.Function(name)
	if !ok {
		return Placement(c.Config)
	}
	labels := runtimes.Needed(state.FunctionVersion(f, f.Current).GetSettings())
	maps.Copy(labels, Placement(c.Config))
	return labels
}

// pluginLabels expresses the plugins of one round as labels. A plugin that all workers have needs none.
type pluginLabels struct {
	workerplugins.Announced
	// scarce says for each name in the configs whether some worker lacks it.
	scarce map[string]bool
}

// require returns labels with those of a config's plugins.
func (p *pluginLabels) require(labels, config map[string]string) map[string]string {
	for _, name := range p.Needed(config) {
		if _, known := p.scarce[name]; !known {
			for worker := range p.Announced {
				p.scarce[name] = p.scarce[name] || p.Lacks(worker, name)
			}
		}
		if p.scarce[name] {
			labels = withPlugin(labels, name)
		}
	}
	return labels
}

// label gives the workers the labels that require has used.
func (p *pluginLabels) label(workers []assign.Worker) (out []assign.Worker) {
	for _, w := range workers {
		for name, scarce := range p.scarce {
			if scarce && !p.Lacks(w.ID, name) {
				w.Labels = withPlugin(w.Labels, name)
			}
		}
		out = append(out, w)
	}
	return out
}

func withPlugin(labels map[string]string, name string) map[string]string {
	out := map[string]string{"plugin." + name: "true"}
	maps.Copy(out, labels)
	return out
}
