package tabular

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// waitingReload is a request that the task has yet to serve.
type waitingReload struct {
	connectors.ReloadRequest
	// Confirmed means that a user has asked for the reload.
	Confirmed bool `json:"confirmed,omitempty"`
	// From names the first file to read. It is empty for all.
	From string `json:"from,omitempty"`
}

func (w waitingReload) terms() contract.Terms {
	terms := contract.Terms{}.With(w.ReloadRequest)
	if w.Confirmed {
		return terms.Confirm(w.For)
	}
	return terms
}

// takeOrders keeps the orders of a contract.OrdersSignal for the next poll.
func (t *task) takeOrders(data string) error {
	var orders []connectors.ReloadRequest
	if err := json.Unmarshal([]byte(data), &orders); err != nil {
		return fmt.Errorf("the signal's data must be a JSON list of objects with id, tables and for: %w", err)
	}
	for _, order := range orders {
		if _, err := compile(order.Tables); err != nil {
			return fmt.Errorf("order %d: %w", order.ID, err)
		}
	}
	t.signals.Lock()
	defer t.signals.Unlock()
	for _, order := range orders {
		if n := len(t.orders); n == 0 || n < signalsMax && order.ID > t.orders[n-1].ID {
			t.orders = append(t.orders, order)
		}
	}
	return nil
}

// serveOrders turns new orders into reloads. Each reload reads all records, so orders that differ
// only in their tables share one.
func (t *task) serveOrders(orders []connectors.ReloadRequest) {
	var merged []connectors.ReloadRequest
	for _, order := range orders {
		if order.ID <= t.state.Ordered {
			continue
		}
		t.state.Ordered, t.unsaved = order.ID, true
		at := slices.IndexFunc(merged, func(r connectors.ReloadRequest) bool {
			return r.For == order.For && r.Removal == order.Removal && r.Tables != ""
		})
		if at >= 0 && order.Tables != "" {
			merged[at].Tables += "|" + order.Tables
		} else {
			merged = append(merged, order)
		}
	}
	for _, r := range merged {
		t.askReload(waitingReload{ReloadRequest: r, Confirmed: r.Removal == connectors.RemoveAll})
	}
}
