package upgrade

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// featureLabels kept connectors away from the workers of older releases, up to release 0.6.
var featureLabels = []string{
	"feature.deliveries", "feature.enums", "feature.formats", "feature.masks", "feature.reports", "feature.spread",
}

// WorkerLabels returns the labels without which a leader of release 0.6 gives a worker no task of most
// pipelines. With them, a rolling upgrade may replace all workers before that leader.
func WorkerLabels() map[string]string {
	labels := map[string]string{}
	for _, name := range featureLabels {
		labels[name] = "true"
	}
	return labels
}

// withoutFeatureLabels returns a copy of a connector's config that demands only its user's labels.
func withoutFeatureLabels(c definition.Settings) definition.Settings {
	c = maps.Clone(c)
	all := definition.SplitList(c[config.PlacementLabels])
	own := slices.DeleteFunc(slices.Clone(all), func(label string) bool {
		return slices.Contains(featureLabels, strings.TrimSuffix(label, "=true"))
	})
	switch {
	case len(own) == len(all):
	case len(own) == 0:
		delete(c, config.PlacementLabels)
	default:
		c[config.PlacementLabels] = strings.Join(own, ",")
	}
	return c
}
