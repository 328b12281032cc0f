package follow

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// HasShape serves a connectors.PartialUpdater, which names the shapes in which it can keep the
// values that an update lacks. A mirror needs no such update, because its row is deleted soon.
func HasShape(config map[string]string, shapes ...tables.Shape) bool {
	return slices.Contains(shapes, tables.FollowingOf(config).Shape)
}

func isPartialUpdate(r *record.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool {
		return h.Key == connectors.EventsOnlyHeader && string(h.Value) == connectors.EventsOnlyPartial
	})
}
