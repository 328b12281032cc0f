package snapshot

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

// signalHandler turns signals, orders and the config's reload requests into requests for reads. Any
// goroutine may call Signal, which passes the work to the stream's goroutine.
type signalHandler[K Name, P Place[P], T any] struct {
	log       Log[K, P]
	logger    *slog.Logger
	at        *Stored
	announcer *announcer[K]
	stream    *streamCalls[K, P]
	loads     *loadProgress[K]
	stale     *staleTables[K]
	owed      *owedDescriptions[K]
	requests  *readRequests[K, P]
	describer *tableDescriber[K, P]
	gaps      *gapTracker[K, P]
	repairer  *rowRepairer[K, P, T]
	syncer    *syncResponder[K, P, T]

	orderedRows *orderedRows[K, P]
}

// Signal implements Snapshot.Signal.
func (n *signalHandler[K, P, T]) Signal(ctx context.Context, kind, data string) error {
	switch kind {
	case connectors.SyncSignal:
		return n.syncer.requestSync(data)
	case connectors.RepairSignal:
		return n.repairer.requestRepair(data)
	case contract.OrdersSignal:
		return n.takeOrders(ctx, data)
	case contract.ConfirmSignal:
		var tables []string
		if err := json.Unmarshal([]byte(data), &tables); err != nil {
			return fmt.Errorf("the signal's data must be a JSON list of tables: %w", err)
		}
		return n.stream.Do(ctx, func() {
			for _, name := range tables {
				n.requests.confirm(name)
			}
		})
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

// SignalRow implements Snapshot.SignalRow.
func (n *signalHandler[K, P, T]) SignalRow(table K, row record.Row) {
	if len(row) < 3 {
		n.logger.Warn("the signal table must have three columns: id, type, data", "table", table)
		return
	}
	if err := n.take(string(row[1].B), string(row[2].B)); err != nil {
		n.logger.Warn("the connector ignores an invalid signal",
			"id", string(row[0].B), "type", string(row[1].B), "err", err)
	}
}

// take does what a signal says, or says why it can't.
func (n *signalHandler[K, P, T]) take(kind, data string) error {
	if kind == contract.CloseGapSignal {
		return n.gaps.closeGap(data)
	}
	sig, err := cdc.ParseSignal(kind, data)
	if err != nil {
		return err
	}
	switch kind {
	case "execute-snapshot":
		return n.execute(sig)
	case "stop-snapshot":
		n.requests.stop(func(name string) bool { return sig.All() || sig.Names(name) })
	case "pause-snapshot":
		n.requests.setPaused(true)
	case "resume-snapshot":
		n.requests.setPaused(false)
	case "log":
		n.logger.Info("signal", "message", sig.Message)
		return nil
	}
	n.logger.Info("received a signal", "type", kind, "data", data)
	return nil
}

func (n *signalHandler[K, P, T]) execute(sig *cdc.Signal) error {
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
			n.requests.askFor(id, connectors.ReloadRequest{For: sig.For}, "")
			continue
		}
		if where == "" {
			n.stale.clearStale(id.String())
		}
		// A condition must not narrow a read that the connector needs.
		switch r := n.loads.request(id); {
		case n.loads.expected(id): // it is read whole anyway
		case r != nil && r.New:
			n.requests.Join(id)
		case r != nil && (r.Cause != "" || r.For != "") && where != "":
			n.requests.Reread(id, r.Cause)
		default:
			n.requests.Ask(id, where)
		}
	}
	n.logger.Info("started a new snapshot of tables", "tables", found)
	return nil
}
