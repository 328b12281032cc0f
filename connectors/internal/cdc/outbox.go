package cdc

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// Outbox hands the batches of a stream to its task. Owned by the stream's goroutine.
type Outbox struct {
	C chan *connectors.Batch
	// held are batches whose Send has failed. The stream also sends for signals, whose context can end at any time.
	held []*connectors.Batch
}

// NewOutbox returns an empty outbox.
func NewOutbox() Outbox { return Outbox{C: make(chan *connectors.Batch, 2)} }

// Send hands on the batches that earlier calls have left, and then the given ones. It blocks while C is full.
func (o *Outbox) Send(ctx context.Context, batches ...*connectors.Batch) error {
	for o.held = append(o.held, batches...); len(o.held) > 0; o.held = slices.Delete(o.held, 0, 1) {
		select {
		case o.C <- o.held[0]:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
