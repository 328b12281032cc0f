package herder

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/assign"
	"github.com/millrace/millrace/coordinator/reconcile"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/runtimes"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// lacksWorker reports whether labels are needed that no live worker has.
func (cv clusterView) lacksWorker(labels map[string]string) bool {
	return len(labels) > 0 && !slices.ContainsFunc(cv.Info().Nodes, func(n *clusterv1.NodeInfo) bool {
		return n.Worker && n.Alive && assign.Allowed(n.Labels, labels)
	})
}

// checkRuntime refuses a version of a function that no live worker can run.
func (fm *FunctionManager) checkRuntime(settings map[string]string) error {
	if fm.cluster.lacksWorker(runtimes.Needed(settings)) {
		return fault.New(fault.Invalid, "No live worker has the runtime %s: install it on a worker and restart that, "+
			"or build the function again", settings[runtimes.Key])
	}
	return nil
}

// missingRuntime says that no worker has a connector's plugins or runtime. It returns "" if one has.
func (sr *StatusReader) missingRuntime(c *state.Connector) string {
	if workers := sr.announced(); workers.AllLack(workers.Needed(c.Config)...) {
		return noWorkerHas(workers.Needed(c.Config)).Error()
	}
	var labels map[string]string
	sr.cluster.View(func(s *state.State) { labels = reconcile.NeededLabels(s, c) })
	if sr.cluster.lacksWorker(labels) {
		return fmt.Sprintf("no live worker has the function's runtime, %v: start one, or deploy the function again", labels)
	}
	return ""
}

// noProgram reports a function.command whose program is not on the PATH. Only a cluster of one worker can tell that
// before a task starts.
func (va *ConfigValidator) noProgram(given map[string]string) []configdef.Problem {
	const key = "function.command"
	words := strings.Fields(given[key])
	if len(words) == 0 || strings.ContainsAny(words[0], `/\'"$`) {
		return nil
	}
	nodes := va.cluster.Info().Nodes
	if _, err := exec.LookPath(words[0]); err == nil || len(nodes) != 1 || !nodes[0].Worker {
		return nil
	}
	cause := fmt.Sprintf("this node's PATH has no program %q; use its absolute path", words[0])
	return []configdef.Problem{configdef.Invalid(key, given[key], cause)}
}
