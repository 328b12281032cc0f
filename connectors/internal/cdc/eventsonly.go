package cdc

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// IsEventsOnly reports whether a record has connectors.EventsOnlyHeader.
func IsEventsOnly(r *record.Record) bool {
	return slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == connectors.EventsOnlyHeader })
}
