package rowtrace

import (
	"strings"

	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/function/parked"
)

// hasFailedIn reports whether the row is the cause of a queue in the source, even if the queue's label
// hides its key.
func (r *row) hasFailedIn(q *parked.Queue, secret string) bool {
	if r.sourceLabel == "" {
		return false
	}
	return q.Key == parked.HashKey(r.sourceLabel) ||
		strings.Contains(q.Row, contracts.KeyPlaceholder(secret, r.sourceLabel))
}
