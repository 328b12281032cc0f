package pipe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/network/backoff"
)

// parkedRetryDelay is the time between two retries of a waiting table.
var parkedRetryDelay = backoff.Policy{Min: time.Second, Max: 15 * time.Second}

// request asks for the retry of the queues that match.
type request api.ParkedAction

// retrySchedule says when a queue gets its next drain. A table's queue is retried by itself. A key's
// queue is retried on request, and at the task's start.
type retrySchedule struct {
	mu       sync.Mutex // guards: requests
	requests []request

	due map[parked.QueueID]plannedRetry
	// failures counts the retries of each queue since a change has passed.
	failures map[parked.QueueID]int
}

type plannedRetry struct {
	at      time.Time
	maySkip bool
}

func newRetrySchedule() *retrySchedule {
	return &retrySchedule{
		requests: []request{{}}, // a new task may have a corrected step
		due:      map[parked.QueueID]plannedRetry{}, failures: map[parked.QueueID]int{},
	}
}

// atOnce makes a queue due.
func (s *retrySchedule) atOnce(id parked.QueueID, maySkip bool) {
	s.due[id] = plannedRetry{maySkip: maySkip || s.due[id].maySkip}
}

// afterFailure plans the retry of a table, unless a request has come meanwhile. It counts from the
// end of the failed call, which may have taken longer than the delay.
func (s *retrySchedule) afterFailure(id parked.QueueID, notBefore time.Duration) {
	if _, isRequested := s.due[id]; id.Key == "" && !isRequested {
		s.due[id] = plannedRetry{at: time.Now().Add(max(notBefore, parkedRetryDelay.Delay(s.failures[id])))}
		s.failures[id]++
	}
}

// afterSuccess forgets a queue's failures and requests. A request to skip was meant for an earlier change.
func (s *retrySchedule) afterSuccess(id parked.QueueID) {
	delete(s.due, id)
	delete(s.failures, id)
}

// applyRequests makes the requested queues due.
func (s *retrySchedule) applyRequests(log *parked.Log) {
	s.mu.Lock()
	requests := s.requests
	s.requests = nil
	s.mu.Unlock()
	for _, r := range requests {
		queues := log.Queues()
		// The leader refuses an ambiguous skip, but a second row may have failed since.
		skips := r.Action == "skip" && (r.Key == "" || parked.CountRows(queues, r.Table, r.Key) == 1)
		for _, q := range queues {
			if q.Matches(r.Table, r.Key) {
				s.atOnce(q.QueueID, skips && (q.Key != "" || q.Cause != ""))
			}
		}
	}
}

// Signals returns a receiver for parked.RetrySignal, which passes other signals on to task.
func (p *Parking) Signals(task any) any {
	if p == nil {
		return task
	}
	next, _ := task.(connectors.Signaler)
	return parkingSignals{p, next}
}

type parkingSignals struct {
	parking *Parking
	next    connectors.Signaler
}

// Signal implements connectors.Signaler.
func (s parkingSignals) Signal(ctx context.Context, kind, data string) error {
	if kind != parked.RetrySignal {
		if s.next == nil {
			return errors.New("the task does not support this signal")
		}
		return s.next.Signal(ctx, kind, data)
	}
	var r request
	if err := json.Unmarshal([]byte(data), &r); err != nil {
		return fmt.Errorf("the signal's data is invalid: %w", err)
	}
	s.parking.retries.mu.Lock()
	defer s.parking.retries.mu.Unlock()
	if s.parking.Busy() && !slices.Contains(s.parking.retries.requests, r) {
		s.parking.retries.requests = append(s.parking.retries.requests, r)
	}
	return nil
}
