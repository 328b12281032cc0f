package snapshot

import (
	"context"
	"time"
)

// streamHold stops the stream between two transactions, for one reader at a time. Readers call
// stand; the other methods and all fields belong to the stream's goroutine.
type streamHold[K Name, P Place[P]] struct {
	calls  chan func()
	log    Log[K, P]
	stream *streamCalls[K, P]

	// hold, if set, stops the stream at a transaction boundary: it takes functions only.
	hold bool
	// holdAt asks for a hold at the first boundary that is not before it; held is closed then.
	holdAt *P
	held   chan struct{}
}

// stand has the stream stand still at the next moment outside of a transaction, and runs f there.
func (n *streamHold[K, P]) stand(ctx context.Context, f func()) error {
	for held := false; !held; {
		if err := n.stream.Do(ctx, func() {
			if held = !n.log.InTxn() && !n.hold && n.holdAt == nil; held {
				n.hold = true
				f()
			}
		}); err != nil {
			return err
		}
		if !held {
			select {
			case <-time.After(2 * time.Millisecond):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// HoldFor implements Snapshot.HoldFor.
func (n *streamHold[K, P]) HoldFor(ctx context.Context, place P) error {
	if n.holdAt != nil && place.Compare(*n.holdAt) >= 0 {
		if err := n.log.Flush(ctx, false); err != nil {
			return err
		}
		n.hold, n.holdAt = true, nil
		close(n.held)
	}
	for n.hold {
		select {
		case f := <-n.calls:
			f()
		case <-ctx.Done():
			return ctx.Err()
		}
		if n.holdAt != nil {
			return n.HoldFor(ctx, place)
		}
	}
	return nil
}

func (n *streamHold[K, P]) resume() { n.hold = false }

// resumeUntil lets the stream continue up to a position. reached is closed when it stands there.
func (n *streamHold[K, P]) resumeUntil(at P, reached chan struct{}) {
	n.hold, n.holdAt, n.held = false, &at, reached
}

// cancelHold lets the stream continue, also past the position of resumeUntil.
func (n *streamHold[K, P]) cancelHold() { n.hold, n.holdAt = false, nil }

// holdsAt reports whether HoldFor would stop the stream at a position.
func (n *streamHold[K, P]) holdsAt(at P) bool {
	return n.hold || n.holdAt != nil && at.Compare(*n.holdAt) >= 0
}

// holdsAfter reports whether a reader waits for the stream at a later position.
func (n *streamHold[K, P]) holdsAfter(at P) bool {
	return n.holdAt != nil && at.Compare(*n.holdAt) < 0
}
