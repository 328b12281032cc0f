package snapshot

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/verify/contract"
)

// takeOrders takes a contract.OrdersSignal. Any goroutine may call it.
func (n *signalHandler[K, P, T]) takeOrders(ctx context.Context, data string) error {
	if !n.announcer.isOn {
		return cdc.ErrNoOrders
	}
	orders, err := cdc.ParseReloadRequests(data)
	if err != nil {
		return err
	}
	err = n.stream.Do(ctx, func() {
		unserved, _ := orders.After(n.at.Events.ordered)
		orders, n.at.Events.ordered = n.orderedRows.ready(unserved).After(n.at.Events.ordered)
		n.serveOrders(orders)
		n.describer.dropMissing(orders)
	})
	if err != nil || len(orders) == 0 {
		return err
	}
	n.logger.Info("the connector reloads tables for its pipeline", "orders", len(orders))
	return n.stream.save(ctx)
}

func (n *signalHandler[K, P, T]) serveOrders(orders cdc.ReloadRequests) {
	for id := range n.log.Captured() {
		name := id.String()
		for _, order := range orders.For(name) {
			byUser := order.Removal == connectors.RemoveAll
			namedByUser := byUser && order.Tables != ""
			if omits := n.announcer.Omits; omits != nil && omits(id) && !namedByUser {
				continue
			}
			n.requests.askFor(id, order, causeRequested)
			if byUser {
				n.at.Events.terms.confirm(name, order.For)
				n.requests.confirm(name)
			}
			if byUser && order.For == "" {
				n.stale.clearStale(name)
			}
		}
	}
}

// reloadTerms has the terms of the pending reloads by table name, unless they are zero. They outlast
// a Request, which each further cause replaces.
type reloadTerms map[string]contract.Terms

func (all reloadTerms) set(name string, t contract.Terms) {
	if t == (contract.Terms{}) {
		delete(all, name)
	} else {
		all[name] = t
	}
}

func (all reloadTerms) limit(name string) { all[name] = all[name].Limit() }

func (all reloadTerms) confirm(name, sinks string) { all[name] = all[name].Confirm(sinks) }

// askForAll notes that all sinks need a table's reload.
func (all reloadTerms) askForAll(name string) {
	t := all[name]
	t.Asked = ""
	all.set(name, t)
}

// markGap notes that a table's reload replaces the comparison for a gap.
func (all reloadTerms) markGap(name string, requested bool) {
	t := all[name].Limit()
	t.Repair, t.LostLog = t.Repair || requested, t.LostLog || !requested
	all[name] = t
}

// rename lets the restrictions of a reload follow its table.
func (all reloadTerms) rename(from, to string) {
	if old := all[from]; old.Keeping != "" {
		all[to] = all[to].With(connectors.ReloadRequest{For: old.Keeping, Removal: connectors.RemoveNone})
	}
	if all[from].Limited != "" {
		all.limit(to)
	}
}

// withTerms adds the terms of a table's reload to an event.
func (e *Events) withTerms(name string, event connectors.TableEvent) connectors.TableEvent {
	t := e.terms[name]
	if e.hasLostLog() {
		t = t.Limit()
	}
	t.Apply(&event)
	return event
}

// ServeRequests implements Snapshot.ServeRequests.
func (n *signalHandler[K, P, T]) ServeRequests() {
	a := n.announcer
	if !a.isOn {
		return
	}
	for name, terms := range n.at.Events.terms {
		if terms.Wanted != "" { // the worker marks the rows by the reload's last event, and has forgotten it
			n.owed.oweUnseen(n.log.Named(name))
		}
	}
	if n.gaps.resumeGap(); len(a.Options.Reloads) == 0 {
		return
	}
	var open cdc.ReloadRequests
	open, n.at.Events.served = a.Options.Reloads.After(n.at.Events.served)
	if loads, sinks, repairs := open.Split(); repairs && a.Options.ComparesGaps && !n.at.Active {
		open = loads
		n.gaps.serveRepair(sinks)
	}
	for _, id := range n.gaps.announced() {
		requests := open.For(id.String())
		if a.Options.SnapshotMode != "no_data" {
			for _, r := range requests {
				n.requests.askFor(id, r, causeRequested)
			}
		}
		// An earlier task may have stored the reload, and crashed before its first event.
		if a.told.byName[id.String()] != nil && (len(requests) > 0 || n.loads.awaitsLoad(id)) {
			n.owed.oweUnseen(id)
		}
	}
}
