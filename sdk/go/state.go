package millrace

import (
	"encoding/json"
	"time"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// State is the JSON value of one key. It commits together with the output. The zero value is an empty state: in a unit
// test, pass the same one with all changes of a key.
type State struct {
	value  []byte
	update *transformv1.StateUpdate
}

// Get reads the state into the value that v points to. It reports whether the key has a state.
func (s *State) Get(v any) (bool, error) {
	if len(s.value) == 0 {
		return false, nil
	}
	return true, json.Unmarshal(s.value, v)
}

// Set replaces the state. It expires after ttl, or never if ttl is 0.
func (s *State) Set(v any, ttl time.Duration) error {
	value, err := json.Marshal(v)
	if err != nil {
		return err
	}
	s.value, s.update = value, &transformv1.StateUpdate{Value: value}
	if ttl != 0 {
		s.update.TtlMs = max(1, ttl.Milliseconds())
	}
	return nil
}

// Delete removes the state.
func (s *State) Delete() { s.value, s.update = nil, &transformv1.StateUpdate{} }
