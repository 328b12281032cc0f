package snapshot

import "context"

// Do runs f on the stream's goroutine and waits for it. Once f has begun it is waited for even when ctx ends, since f writes what the
// caller reads; so what f waits for must end with ctx.
func (n *Snapshot[K, P, T]) Do(ctx context.Context, f func()) error { return n.stream.Do(ctx, f) }

// HoldFor stands still where a table without a key is to be read before anything from place on is handled. The stream calls it between transactions.
func (n *Snapshot[K, P, T]) HoldFor(ctx context.Context, place P) error {
	if n == nil {
		return nil
	}
	return n.holder.HoldFor(ctx, place)
}
