package sink

import (
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// marker sums up the sync events of one source. Its fields are those of clusterv1.Marker.
type marker struct {
	passed, overtaking int64
	order              uint64
	gap                string
}

// followedBy returns the marker after a later event.
func (m marker) followedBy(next marker) marker {
	if next.passed >= m.passed {
		m.passed, m.gap = next.passed, next.gap
	}
	m.overtaking, m.order = max(m.overtaking, next.overtaking), max(m.order, next.order)
	return m
}

// pendingSync is a sync event whose earlier records are not durable yet.
type pendingSync struct {
	marker
	tp     kafka.TopicPartition
	offset int64
	source string
}

func (c *catalog) expectSync(m *kafka.Fetched, e *tableevent.Event) {
	next := marker{passed: e.Token, order: e.Order, gap: e.Gap}
	if e.Cause != "" {
		next.overtaking = e.Token
	}
	c.syncs = append(c.syncs, pendingSync{marker: next, tp: partitionOf(m), offset: m.Offset, source: e.Connector})
}

// passSyncs adds the sync events whose earlier records are durable to the markers.
func (c *catalog) passSyncs(durable func(kafka.TopicPartition) int64) {
	c.syncs = slices.DeleteFunc(c.syncs, func(s pendingSync) bool {
		passed := durable(s.tp) > s.offset
		if passed {
			c.markers[s.source], c.urgent = c.markers[s.source].followedBy(s.marker), true
		}
		return passed
	})
}

// sourcesOfNewSyncs returns the sources whose pending tokens are above those in the report.
func (c *catalog) sourcesOfNewSyncs() (sources []string) {
	for _, s := range c.syncs {
		if s.passed > c.markers[s.source].passed {
			sources = append(sources, s.source)
		}
	}
	return sources
}

// noteSkippedCheck notes that the pending tokens get their answer without a check of the target.
func (c *catalog) noteSkippedCheck() {
	for _, source := range c.sourcesOfNewSyncs() {
		if _, noted := c.checked[source]; !noted {
			c.checked[source] = c.markers[source].passed
		}
	}
}

// noteCheck notes that a check of the target has followed all tokens.
func (c *catalog) noteCheck() {
	c.urgent = c.urgent || len(c.checked) > 0
	clear(c.checked)
}

func (c *catalog) shownMarkers() map[string]*clusterv1.Marker {
	out := make(map[string]*clusterv1.Marker, len(c.markers))
	for source, m := range c.markers {
		checked, isBehind := c.checked[source]
		if !isBehind {
			checked = m.passed
		}
		out[source] = &clusterv1.Marker{
			Passed: m.passed, Overtaking: m.overtaking, Checked: checked, Order: m.order, Gap: m.gap,
		}
	}
	return out
}
