package httpsink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/function/dispatch"
)

// Recall waits for the open requests, and forgets all records. Its result reports whether the endpoint
// has accepted one of them.
func (t *task) Recall(ctx context.Context) (accepted func(*record.Record) bool, err error) {
	for !t.sender.clear() {
		select {
		case <-t.sender.changed:
		case <-t.sender.stopped:
			return nil, context.Canceled
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	known := t.known
	t.inventory = inventory{known: map[place]*item{}, last: t.last} // the worker asks for the answers next
	return func(r *record.Record) bool {
		it := known[placeOf(r)]
		return it != nil && it.done && it.blame == nil
	}, nil
}

// clear stops new requests. If none is open, it drops all items and returns true.
func (s *sender) clear() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.halted = s.requests.Counts().Running > 0
	if s.halted {
		return false
	}
	for _, job := range slices.Collect(s.requests.Unfinished()) {
		s.requests.Withdraw(job)
		if job.Item.notBefore.After(s.notBefore) {
			s.notBefore = job.Item.notBefore
		}
	}
	s.order = dispatch.New[*item](dispatch.Options{})
	s.begun, s.resting, s.failure = 0, false, nil
	return true
}
