package pipe

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/function/parked"
)

// retrySchedule says when a queue gets its next drain. A table's queue is retried by itself. A key's
// queue is retried on request, and at the task's start.
type retrySchedule struct {
	mu       sync.Mutex // guards: requests
	requests []parked.Request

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
		requests: []parked.Request{{}}, // a new task may have a corrected step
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
		s.due[id] = plannedRetry{at: time.Now().Add(max(notBefore, parked.RetryDelay().Delay(s.failures[id])))}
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
		skips := r.Skips() && (r.Key == "" || parked.CountRows(queues, r) == 1)
		for _, q := range queues {
			if r.Selects(q.Table, q.Row) {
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
	r, err := parked.DecodeRequest(data)
	if err != nil {
		return err
	}
	s.parking.retries.mu.Lock()
	defer s.parking.retries.mu.Unlock()
	if s.parking.Busy() && !slices.Contains(s.parking.retries.requests, r) {
		s.parking.retries.requests = append(s.parking.retries.requests, r)
	}
	return nil
}
