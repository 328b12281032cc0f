package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
)

const checkConfirmations = "confirmations"

// RowCounter is a Conn that can count the rows of a table.
type RowCounter[T any] interface {
	CountRows(ctx context.Context, t T) (int64, error)
}

// reloadGate holds back the large reloads that the connector has requested by itself, until a user
// confirms them. Their requests stay in the offset meanwhile, so a restart asks again. It belongs to
// the goroutine of readLoop.
type reloadGate[K Name, P Place[P], T any] struct {
	announcer *announcer[K]
	stream    *streamCalls[K, P]
	conns     *connPools[K, P, T]
	loads     *loadProgress[K]
	requests  *readRequests[K, P]
}

// admit returns the requested tables that may be read now, and reports the others.
func (n *reloadGate[K, P, T]) admit(ctx context.Context, tables []K) (admitted []K, _ error) {
	if !n.announcer.isOn || n.announcer.Options.ConfirmRows == 0 {
		return tables, nil
	}
	for _, id := range tables {
		var uncounted *Request
		var waits bool
		if err := n.stream.Do(ctx, func() {
			r := n.loads.request(id)
			waits = n.concerns(id, r)
			if waits && r.question == "" {
				uncounted = r
			}
		}); err != nil {
			return nil, err
		}
		if uncounted != nil {
			question := n.questionFor(ctx, id)
			if err := n.stream.Do(ctx, func() { uncounted.question = question }); err != nil {
				return nil, err
			}
			waits = question != ""
		}
		if !waits {
			admitted = append(admitted, id)
		}
	}
	return admitted, n.stream.Do(ctx, n.requests.reportWaiting)
}

// concerns reports whether a request, which may be nil, is an automatic reload that has not begun.
func (n *reloadGate[K, P, T]) concerns(id K, r *Request) bool {
	if r == nil || r.isConfirmed || r.New || r.Where != "" || len(r.After) > 0 {
		return false
	}
	return r.Cause != "" && !isRequested(r.Cause) && n.announcer.Options.ConfirmsReload(id.String())
}

// questionFor describes the rows of a table's reload, or returns "" if they are within the limit.
func (n *reloadGate[K, P, T]) questionFor(ctx context.Context, id K) string {
	limit := n.announcer.Options.ConfirmRows
	switch rows, err := n.count(ctx, id); {
	case err != nil:
		return fmt.Sprintf("its rows through a function again, and counting them has failed: %v", err)
	case rows > limit:
		return fmt.Sprintf("%d rows through a function again, and the limit is %d", rows, limit)
	}
	return ""
}

func (n *reloadGate[K, P, T]) count(ctx context.Context, id K) (int64, error) {
	c, err := n.conns.dial(ctx)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	counter, ok := c.(RowCounter[T])
	if !ok {
		return 0, fmt.Errorf("the source cannot count the rows of table %s", id)
	}
	t, err := c.Table(ctx, id, false)
	if err != nil || t == nil {
		return 0, err
	}
	return counter.CountRows(ctx, t.Of)
}

// reportWaiting replaces the findings on the requests that wait for a confirmation.
func (n *readRequests[K, P]) reportWaiting() {
	var findings []connectors.Finding
	for _, name := range slices.Sorted(maps.Keys(n.at.Requests)) {
		if r := n.at.Requests[name]; r.question != "" && !r.isConfirmed {
			findings = append(findings, connectors.Finding{
				Code: connectors.CodeReloadUnconfirmed, Table: name,
				Message: fmt.Sprintf("table %s %s. Its reload waits, because it would send %s", name, r.Cause, r.question),
			})
		}
	}
	if n.setFindings != nil {
		n.setFindings(checkConfirmations, findings...)
	}
}

// confirm lets the present request for a table pass the reloadGate.
func (n *readRequests[K, P]) confirm(name string) {
	if r := n.at.Requests[name]; r != nil {
		r.isConfirmed = true
		if r.question != "" { // the gate looks again only after the running read
			n.reportWaiting()
		}
		notify(n.wake)
	}
}
