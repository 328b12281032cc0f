package pipe

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/function/dispatch"
)

// ErrSkipped is the reason of a record that the function has not handled, to keep the order of its key.
var ErrSkipped = errors.New("an earlier change of the same key has failed")

// sequence links the batches of one caller. The caller learns of a failure only after the earlier
// messages have finished. Until then, the sequence keeps later messages from overtaking the failed one.
type sequence struct {
	unfinished atomic.Int64
	// changed may be nil. It has an element after a message has finished.
	changed chan struct{}

	mu sync.Mutex // guards failed
	// failed has the first failure of each key, and of each table that waits as a whole.
	failed map[dispatch.Key]*slot
}

func (s *sequence) notify() {
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

// block stops the later messages with one of the keys.
func (s *sequence) block(failure *slot, keys ...dispatch.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed == nil {
		s.failed = map[dispatch.Key]*slot{}
	}
	for _, key := range keys {
		if first := s.failed[key]; first == nil || first.isTaken.Load() || failure.number < first.number {
			s.failed[key] = failure
		}
	}
}

// hasFailures reports whether the caller has yet to take a failure.
func (s *sequence) hasFailures() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.failed, func(_ dispatch.Key, failure *slot) bool { return failure.isTaken.Load() })
	return len(s.failed) > 0
}

// blocker returns the failure that a row must not overtake, or nil.
func (s *sequence) blocker(row *slot) *slot {
	if tableevent.Is(row.message()) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	blocks := func(failure *slot) bool {
		return failure != nil && failure.number < row.number && !failure.isTaken.Load()
	}
	table := tableKey(row.message())
	if blocks(s.failed[table]) {
		return s.failed[table]
	}
	for _, key := range row.keys {
		if blocks(s.failed[key]) {
			return s.failed[key]
		}
	}
	if len(row.keys) == 0 { // it may have any key of its table
		for _, failure := range s.failed {
			if blocks(failure) && failure.table == table {
				return failure
			}
		}
	}
	return nil
}
