package snapshot

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/internal/cdc"
)

// An order can name rows by their keys. The offset has no room for them, so the order counts as
// served only when its rows are emitted. The leader repeats it until then, also to the next task.

// rowsOutcome says how far the rows of an order are.
type rowsOutcome int

const (
	rowsNotQueued rowsOutcome = iota
	rowsQueued
	rowsEmitted
	rowsFailed
)

// orderedRows holds orders back until their rows are emitted. It belongs to the stream's goroutine.
type orderedRows[K Name, P Place[P]] struct {
	stream *streamCalls[K, P]
	// repairs is the queue of the rowRepairer.
	repairs chan<- repairJob
	// outcomes has an entry for each unserved order with rows, by its ID.
	outcomes map[uint64]rowsOutcome
}

// ready queues the rows of unserved orders, and returns the first orders, which need not wait. An
// order whose rows could not be read becomes a reload of the whole table.
func (n *orderedRows[K, P]) ready(unserved cdc.ReloadRequests) cdc.ReloadRequests {
	waits := len(unserved)
	for i := range unserved {
		order := &unserved[i].ReloadRequest
		if order.Rows == nil {
			continue
		}
		if n.outcomes[order.ID] == rowsNotQueued {
			select {
			case n.repairs <- repairJob{request: order.Rows, done: n.noteOutcome(order.ID)}:
				n.outcomes[order.ID] = rowsQueued
			default: // the next signal tries again
			}
		}
		switch n.outcomes[order.ID] {
		case rowsNotQueued, rowsQueued:
			waits = min(waits, i)
		case rowsFailed:
			order.Equal = false
		case rowsEmitted:
		}
	}
	for i := range waits {
		delete(n.outcomes, unserved[i].ID)
	}
	return slices.Clip(unserved[:waits])
}

func (n *orderedRows[K, P]) noteOutcome(order uint64) func(context.Context, bool) {
	return func(ctx context.Context, isEmitted bool) {
		outcome := rowsFailed
		if isEmitted {
			outcome = rowsEmitted
		}
		_ = n.stream.Do(ctx, func() { n.outcomes[order] = outcome }) // it fails only when the task ends
	}
}
