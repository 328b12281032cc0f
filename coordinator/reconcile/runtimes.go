package reconcile

import (
	"maps"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/runtimes"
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
