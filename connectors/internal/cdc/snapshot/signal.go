package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// Signal takes Debezium's signals, as connectors.Signaler has it: execute-snapshot, stop-snapshot, pause-snapshot, resume-snapshot, log.
func (n *Snapshot[K, P, T]) Signal(ctx context.Context, kind, data string) error {
	switch kind {
	case connectors.SyncSignal:
		return n.requestSync(data)
	case connectors.RepairSignal:
		return n.requestRepair(data)
	case contract.OrdersSignal:
		return n.takeOrders(ctx, data)
	}
	var err error
	derr := n.stream.Do(ctx, func() {
		if err = n.take(kind, data); err == nil && !n.log.InTxn() {
			err = n.log.Flush(ctx, true) // so that it outlives a restart
		}
	})
	if derr != nil {
		return derr
	}
	return err
}

// SignalRow takes a row that was inserted into a signal table: id, type, data. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) SignalRow(table K, row record.Row) {
	if len(row) < 3 {
		n.Logger.Warn("the signal table must have three columns: id, type, data", "table", table)
		return
	}
	if err := n.take(string(row[1].B), string(row[2].B)); err != nil {
		n.Logger.Warn("the connector ignores an invalid signal",
			"id", string(row[0].B), "type", string(row[1].B), "err", err)
	}
}

// take does what a signal says, or says why it can't.
func (n *Snapshot[K, P, T]) take(kind, data string) error {
	if kind == contract.CloseGapSignal {
		return n.closeGap(data)
	}
	sig, err := cdc.ParseSignal(kind, data)
	if err != nil {
		return err
	}
	switch kind {
	case "execute-snapshot":
		return n.execute(sig)
	case "stop-snapshot":
		n.stop(func(name string) bool { return sig.All() || sig.Names(name) })
	case "pause-snapshot":
		n.setPaused(true)
	case "resume-snapshot":
		n.setPaused(false)
	case "log":
		n.Logger.Info("signal", "message", sig.Message)
		return nil
	}
	n.Logger.Info("received a signal", "type", kind, "data", data)
	return nil
}

func (n *Snapshot[K, P, T]) execute(sig *cdc.Signal) error {
	var found []K
	for id := range n.log.Captured() {
		if sig.Names(id.String()) {
			found = append(found, id)
		}
	}
	if len(found) == 0 {
		return fmt.Errorf("no captured table matches %s", strings.Join(sig.Asked, ", "))
	}
	slices.SortFunc(found, func(a, b K) int { return strings.Compare(a.String(), b.String()) })
	for _, id := range found {
		where := sig.Where(id.String())
		if a := n.announcer; a.isOn && a.told.byName[id.String()] != nil && a.told.byName[id.String()].Keyless {
			where = "" // without a key, only all rows can replace those of the copies
		}
		if sig.Where(id.String()) == "" && n.announcer.isOn {
			n.at.Events.terms.confirm(id.String(), sig.For)
		}
		if where == "" && sig.For != "" && n.announcer.isOn {
			n.askFor(id, connectors.ReloadRequest{For: sig.For}, "")
			continue
		}
		if where == "" {
			n.stale.clearStale(id.String())
		}
		// A condition must not narrow a read that the connector needs.
		switch r := n.loads.request(id); {
		case n.loads.expected(id): // it is read whole anyway
		case r != nil && r.New:
			n.Join(id)
		case r != nil && (r.Cause != "" || r.For != "") && where != "":
			n.Reread(id, r.Cause)
		default:
			n.Ask(id, where)
		}
	}
	n.Logger.Info("started a new snapshot of tables", "tables", found)
	return nil
}

// Ask adds a table to those that are read on demand. One that the initial snapshot has not finished is read anyway. Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Ask(id K, where string) {
	name := id.String()
	n.reloads.voidReload(name)
	if e := n.at.Events; n.announcer.isOn && where == "" {
		e.terms.askForAll(name)
		if e.doubted || e.gap.id != "" {
			e.terms.limit(name)
		}
	}
	if n.loads.planned(id) {
		if n.loads.expected(id) {
			delete(n.at.Requests, name)
		}
		return
	}
	if r := n.at.Requests[name]; r != nil && r.cancel != nil {
		n.inFlight.dropPass(id) // its waiting chunks must not count as progress of the new request
	}
	n.put(name, &Request{Where: where})
	n.owed.Altered(id) // the sinks hear of the reload before a reader is free
	notify(n.wake)
}

// Join is Ask for a table of which nothing was delivered yet. Called on the stream's goroutine, or before Run.
func (n *Snapshot[K, P, T]) Join(id K) {
	n.Ask(id, "")
	if r := n.loads.request(id); r != nil {
		r.New = true
	}
}

// Told notes that the stream delivers changes of a table. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Told(id K) {
	if n == nil || len(n.at.Requests) == 0 {
		return
	}
	if r := n.loads.request(id); r != nil {
		r.New = false
	}
}

// Postpone has a table that has joined read from now on, and reports whether its changes up to now can be left out:
// nothing of it was delivered yet. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Postpone(id K) bool {
	if n == nil {
		return false
	}
	r := n.loads.request(id)
	if r == nil || !r.New || len(r.After) > 0 {
		return false
	}
	n.Join(id)
	return true
}

// Anew asks for all rows of a table whose shape has just changed, also those that the initial snapshot has behind it. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Anew(id K) {
	if n.loads.planned(id) {
		n.loads.setProgress(id, Progress{})
	}
	n.Ask(id, "")
}

// Expect notes a table that Ask will be called for later, so that no restart forgets it. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Expect(id K) {
	if !n.loads.expected(id) {
		n.put(id.String(), &Request{Expected: true})
	}
}

// Expected are the tables that Ask has not been called for yet. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Expected() []K {
	var out []K
	for name, r := range n.at.Requests {
		if r.Expected {
			out = append(out, n.log.Named(name))
		}
	}
	return out
}

func (n *Snapshot[K, P, T]) put(name string, r *Request) {
	if old := n.at.Requests[name]; old != nil && old.cancel != nil {
		old.cancel() // it begins anew
	}
	n.at.Requests[name] = r
}

// Moved has what was not read of a table yet read by its new name. Called on the stream's goroutine.
func (n *Snapshot[K, P, T]) Moved(from, to K) {
	name := from.String()
	if n.announcer.isOn {
		n.at.Events.terms.rename(name, to.String())
	}
	if r := n.at.Requests[name]; r != nil {
		n.Ask(to, r.Where)
	} else if n.at.Active && name > n.at.Through && !n.at.Tables[name].Done {
		n.Ask(to, "")
	}
}

// stop takes tables off those that are read on demand.
func (n *Snapshot[K, P, T]) stop(match func(table string) bool) {
	for name, r := range n.at.Requests {
		if match(name) {
			if r.cancel != nil {
				r.cancel()
			}
			delete(n.at.Requests, name)
			n.stale.reportStale()
			if r.Cause != "" {
				n.stale.markStale(name, Stale{Cause: r.Cause + ", and a signal stopped its snapshot", Unread: true})
			}
		}
	}
}

func (n *Snapshot[K, P, T]) reportRequests(out map[string]string) {
	if len(n.at.Requests) > 0 {
		out["snapshot_requested"] = strings.Join(slices.Sorted(maps.Keys(n.at.Requests)), ",")
		if n.paused {
			out["snapshot_paused"] = "true"
		}
	}
}

// dropRequest removes a request that its reader cannot serve.
func (n *Snapshot[K, P, T]) dropRequest(id K) { delete(n.at.Requests, id.String()) }

func (n *Snapshot[K, P, T]) setPaused(paused bool) { n.paused = paused }
