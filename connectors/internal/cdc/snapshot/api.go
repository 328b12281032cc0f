package snapshot

import "context"

// Do runs f on the stream's goroutine and waits for it. Once f has begun it is waited for even when ctx ends, since f writes what the
// caller reads; so what f waits for must end with ctx.
func (n *Snapshot[K, P, T]) Do(ctx context.Context, f func()) error { return n.stream.Do(ctx, f) }
