package node

import (
	"context"
	"maps"

	"github.com/millrace/millrace/internal/runtimes"
)

// findLabels sets the node's labels: a worker's runtimes, and the configured ones, which override these.
func (n *node) findLabels(ctx context.Context, isWorker bool) {
	n.labels = map[string]string{}
	if isWorker {
		n.labels = runtimes.Detect(ctx)
	}
	maps.Copy(n.labels, labelsOf(n.v))
}
