package node

import (
	"context"
	"maps"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/runtimes"
)

// findLabels returns the node's labels: a worker's runtimes and features, and the configured ones,
// which override these.
func (n *node) findLabels(ctx context.Context, isWorker bool) map[string]string {
	labels := map[string]string{}
	if isWorker {
		labels = runtimes.Detect(ctx)
		labels[config.DeliveriesLabel], labels[config.MasksLabel] = "true", "true"
		labels[config.SpreadLabel], labels[config.EnumsLabel], labels[config.ReportsLabel] = "true", "true", "true"
		labels[config.FormatsLabel] = "true"
	}
	maps.Copy(labels, labelsOf(n.v))
	return labels
}
