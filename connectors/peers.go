package connectors

import (
	"context"
	"encoding/json"
)

// Peers lets the tasks of a source with Plugin.Helpers work together. A task writes its messages as Batch.Notes, so
// they commit with its records. The methods take the names of notes, and are safe for concurrent use.
type Peers interface {
	// Note returns the last committed value of a note, or nil. It waits for open transactions.
	Note(ctx context.Context, name string) (json.RawMessage, error)
	// Follow calls seen with the present value of each note that exists, and then with each later one. It returns only
	// with an error.
	Follow(ctx context.Context, names []string, seen func(name string, value json.RawMessage) error) error
	// Fence ends the open transaction of another task. That task can write again only after it has restarted.
	Fence(ctx context.Context, task int) error
	// Paused reports whether the connector is paused, so that no task answers.
	Paused() bool
}
