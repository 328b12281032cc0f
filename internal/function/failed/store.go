// Package failed keeps the latest inputs on which a node's functions have failed, for millrace function dev.
//
// They stay in memory: an input can hold values that a later step masks, and each retry of a waiting
// change brings its input back.
package failed

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/internal/api"
)

// The limits of a Store. When it is full, it forgets the oldest inputs.
const (
	inputsMax = 1000
	bytesMax  = 16 << 20
)

// Store has one input for each connector, table and key. It is safe for concurrent use. A nil Store keeps
// nothing.
type Store struct {
	mu     sync.Mutex // guards inputs, of which the oldest is the first
	inputs []api.FailedInput
}

// Add keeps an input, unless it is larger than the whole store.
func (s *Store) Add(in api.FailedInput) {
	if s == nil || sizeOf(&in) > bytesMax {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inputs = slices.DeleteFunc(s.inputs, func(old api.FailedInput) bool {
		return old.Connector == in.Connector && old.Table == in.Table && old.Key == in.Key
	})
	s.inputs = append(s.inputs, in)
	first, bytes := len(s.inputs), 0
	for first > max(0, len(s.inputs)-inputsMax) {
		bytes += sizeOf(&s.inputs[first-1])
		if bytes > bytesMax {
			break
		}
		first--
	}
	s.inputs = slices.Delete(s.inputs, 0, first)
}

// Of returns the inputs of a connector. The caller must not change their content.
func (s *Store) Of(connector string) []api.FailedInput {
	found := []api.FailedInput{}
	if s == nil {
		return found
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, in := range s.inputs {
		if in.Connector == connector {
			found = append(found, in)
		}
	}
	return found
}

func sizeOf(in *api.FailedInput) int {
	return len(in.Request) + len(in.Text) + len(in.Reason) + len(in.Key)
}
