package sink

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
)

// requests has the signals that the loop has not served yet. It is safe for concurrent use.
type requests struct {
	// canSkip is true if the sink runs steps.
	canSkip bool
	// toSkip has the tables for which a user has asked to skip the change on which a step fails.
	toSkip sync.Map
	// check is true if a wait needs a check of the target.
	check atomic.Bool
}

// Signal implements connectors.Signaler. A retry needs no signal, because held tables get one anyway.
func (r *requests) Signal(_ context.Context, kind, data string) error {
	if kind == connectors.SyncSignal {
		r.check.Store(true)
		return nil
	}
	var action api.ParkedAction
	if !r.canSkip || kind != parked.RetrySignal || json.Unmarshal([]byte(data), &action) != nil {
		return errors.New("the task does not support this signal")
	}
	if action.Action == "skip" {
		r.toSkip.Store(action.Table, true)
	}
	return nil
}

// mustSkip reports whether a user has asked to skip a message that has failed again. It uses up the request.
func (l *loop) mustSkip(m *kafka.Fetched) bool {
	t := l.tables.tableOf(m)
	if t == nil {
		return false
	}
	_, asked := l.requests.toSkip.LoadAndDelete(t.Name)
	return asked && l.catching && t.openHold().Failed == m.Offset
}
