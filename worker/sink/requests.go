package sink

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// requests has the signals that the loop has not served yet. It is safe for concurrent use.
type requests struct {
	// canSkip is true if the sink runs steps.
	canSkip bool
	// keepsActions is true if the loop calls takeActions.
	keepsActions bool
	// actions has each parked.Request as a key.
	actions sync.Map
	// toSkip has the tables whose failed change a user wants to skip, each with the row's key or "".
	toSkip sync.Map
	// check is true if a wait needs a check of the target.
	check atomic.Bool
	// finish is true if the leader waits for the records that a Gatherer holds.
	finish atomic.Bool
	// saved is that of the loop.
	saved *savedRows
}

// Signal implements connectors.Signaler.
func (r *requests) Signal(_ context.Context, kind, data string) error {
	if kind == connectors.SyncSignal {
		r.check.Store(true)
		r.finish.Store(true)
		return nil
	}
	if kind == guard.RequestSignal && r.saved != nil {
		return r.saved.signal(data)
	}
	if !r.canSkip || kind != parked.RetrySignal {
		return errors.New("the task does not support this signal")
	}
	action, err := parked.DecodeRequest(data)
	if err != nil {
		return err
	}
	if action.Skips() {
		r.toSkip.Store(action.Table, action.Key)
	}
	if r.keepsActions {
		r.actions.Store(action, true)
	}
	return nil
}

func (r *requests) takeActions() (all []parked.Request) {
	for key := range r.actions.Range {
		r.actions.Delete(key)
		if action, ok := key.(parked.Request); ok {
			all = append(all, action)
		}
	}
	return all
}

// noteSkip reports a change that a user has discarded (I5).
func (hr *holder) noteSkip(table string, cause error) {
	hr.Logger.Warn("the sink skips a waiting change", "err", hr.Secrets.Error(cause))
	hr.Progress.Dropped(1)
	hr.Progress.Discarded(table, rowOf(cause), 1)
	hr.Progress.Notice("A waiting change was skipped. " + hr.Secrets.Error(cause).Error())
}

// mustSkip reports whether a user has asked to skip a row that has failed again. It uses up the request.
func (hr *holder) mustSkip(m *kafka.Fetched, row string) bool {
	t := hr.tables.tableOf(m)
	if t == nil {
		return false
	}
	key, asked := hr.requests.toSkip.LoadAndDelete(t.Name)
	if !asked || !hr.catching {
		return false
	}
	h := t.openHold()
	hasFailedBefore := h.Failed == m.Offset && h.Code != connectors.CodeRowsParked
	isSameRow := h.Row == "" || h.Row == row
	return hasFailedBefore && isSameRow && (key == "" || key == row)
}
