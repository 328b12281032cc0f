package rowtrace

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/pipeline/trace"
)

// labelOf returns the label that the source's task gives a key before any mask.
func labelOf(key trace.Key) string {
	var fields change.Row
	for name, value := range key {
		fields = append(fields, &change.Field{Name: name, Type: change.Text, Value: []byte(value)})
	}
	return fields.KeyLabel(slices.Collect(maps.Keys(key)))
}

// hasFailedIn reports whether the row is the cause of a queue in the source, even if the queue's label
// hides its key.
func (r *row) hasFailedIn(q *parked.Queue, secret string) bool {
	if r.sourceLabel == "" {
		return false
	}
	return q.Key == parked.HashKey(r.sourceLabel) ||
		strings.Contains(q.Row, contracts.KeyPlaceholder(secret, r.sourceLabel))
}
