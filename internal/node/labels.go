package node

import (
	"context"
	"maps"

	"github.com/millrace/millrace/internal/function/runtimes"
	"github.com/millrace/millrace/internal/upgrade"
)

// findLabels returns the node's labels: a worker's runtimes, and the configured ones,
// which override these.
func (n *node) findLabels(ctx context.Context, isWorker bool) map[string]string {
	labels := map[string]string{}
	if isWorker {
		labels = runtimes.Detect(ctx)
		maps.Copy(labels, upgrade.WorkerLabels())
	}
	maps.Copy(labels, labelsOf(n.v))
	return labels
}
