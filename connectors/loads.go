package connectors

import (
	"context"
	"errors"
	"time"
)

// LoadPacer keeps a source's loads, reloads and repairs close to its sinks, so that changes do not
// wait behind them. Call it from the goroutines that read tables, never from the one that follows
// the log. It is safe for concurrent use.
type LoadPacer interface {
	// Reserve blocks until the source may read a chunk. A reader must not call it while it holds a
	// ticket, or while the holder of a ticket waits for that reader.
	Reserve(ctx context.Context, r LoadRequest) (LoadTicket, error)
}

// LoadRequest asks to read a chunk.
type LoadRequest struct {
	// Bytes is the largest chunk that the reader wants.
	Bytes int
	// HoldsLog means that the source reads no changes until this read ends. The read then waits only
	// when Kafka has too many loaded bytes.
	HoldsLog bool
	// Patience, if set, lets Reserve return ErrLoadStalled after that time.
	Patience time.Duration
}

// ErrLoadStalled means that the earlier rows of a load make no progress towards a sink.
var ErrLoadStalled = errors.New("the earlier rows of the load make no progress")

// LoadTicket allows a source to read a chunk. It is safe for concurrent use.
type LoadTicket interface {
	// Bytes returns the size that the chunk should have.
	Bytes() int
	// Send counts a batch of the chunk, which may exceed Bytes. Make the result the batch's Durable,
	// or call it when the rows have reached Kafka in another way.
	Send(bytes int) (durable func())
	// Release ends the ticket.
	Release()
}
