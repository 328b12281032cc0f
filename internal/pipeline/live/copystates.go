package live

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/pipeline/control"
)

// CopyStates implements supervisor.States for one pipeline.
type CopyStates struct {
	memory Memory
	prefix string
}

// CopyStatesOf returns the states of a pipeline's copies in a Memory.
func CopyStatesOf(memory Memory, pipeline string) CopyStates {
	return CopyStates{memory: memory, prefix: CopyPrefix + pipeline + "/"}
}

// storedCopy is a value in the Memory.
type storedCopy struct {
	ID    control.ID   `json:"id"`
	State control.Copy `json:"state"`
}

func (c CopyStates) key(id control.ID) string {
	return c.prefix + id.Source + "/" + id.Target + "/" + id.Table
}

// Load returns the stored states.
func (c CopyStates) Load() map[control.ID]control.Copy {
	copies := map[control.ID]control.Copy{}
	for _, value := range c.memory.Restored(c.prefix) {
		var stored storedCopy
		if json.Unmarshal(value, &stored) == nil {
			copies[stored.ID] = stored.State
		}
	}
	return copies
}

// Put stores a state soon. It deletes the state of a copy that is gone.
func (c CopyStates) Put(id control.ID, state control.Copy) {
	var value []byte
	if state.Phase != control.Gone {
		value, _ = json.Marshal(storedCopy{id, state}) // it has only text, numbers and times
	}
	c.memory.Put(c.key(id), value)
}

// IsStored reports whether the last Put for a copy is durable.
func (c CopyStates) IsStored(id control.ID) bool { return c.memory.IsStored(c.key(id)) }
