package snapshot

import (
	"context"
	"slices"
)

// dueCall runs between two transactions, when the stream has reached a position.
type dueCall[P any] struct {
	at   P
	run  func()
	done chan struct{}
}

// streamCalls runs the functions of other goroutines on the stream's goroutine, at once or at a
// position of the log. This takes the place of locks. The stream's goroutine owns due.
type streamCalls[K Name, P Place[P]] struct {
	calls chan func()
	log   Log[K, P]

	due []*dueCall[P]
}

// Do implements Snapshot.Do.
func (n *streamCalls[K, P]) Do(ctx context.Context, f func()) error {
	done := make(chan struct{})
	select {
	case n.calls <- func() { defer close(done); f() }: // after a panic, the task must be able to end
	case <-ctx.Done():
		return ctx.Err()
	}
	<-done
	return nil
}

// save has the position written even if no row comes.
func (n *streamCalls[K, P]) save(ctx context.Context) error {
	var err error
	if derr := n.Do(ctx, func() {
		if !n.log.InTxn() {
			err = n.log.Flush(ctx, true)
		}
	}); derr != nil {
		return derr
	}
	return err
}

// logEnder is the part of a Conn that finds the end of the log.
type logEnder[P any] interface {
	End(ctx context.Context) (P, error)
}

// atLogEnd runs f on the stream's goroutine when the stream has passed the present end of the log.
func (n *streamCalls[K, P]) atLogEnd(ctx context.Context, c logEnder[P], f func()) error {
	at, err := c.End(ctx)
	if err != nil {
		return err
	}
	return n.after(ctx, at, f)
}

// between runs f on the stream's goroutine between two transactions.
func (n *streamCalls[K, P]) between(ctx context.Context, f func()) error {
	var start P
	return n.after(ctx, start, f)
}

// after runs f on the stream's goroutine when the stream has passed a position. It returns when f's
// records were handed on. After an error, f may still be running.
func (n *streamCalls[K, P]) after(ctx context.Context, at P, f func()) error {
	call := &dueCall[P]{at: at, done: make(chan struct{}), run: func() {
		if ctx.Err() == nil {
			f()
		}
	}}
	if err := n.Do(ctx, func() { n.due = append(n.due, call) }); err != nil {
		return err
	}
	select {
	case <-call.done:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// emitDue runs the calls whose position the stream has reached. The stream is between two
// transactions.
func (n *streamCalls[K, P]) emitDue(ctx context.Context) error {
	for n.hasDue() {
		at := slices.IndexFunc(n.due, func(c *dueCall[P]) bool { return n.log.Reached().Compare(c.at) >= 0 })
		if at < 0 {
			return nil
		}
		if err := n.log.Flush(ctx, false); err != nil { // earlier records may request reloads
			return err
		}
		call := n.due[at]
		n.due = slices.Delete(n.due, at, at+1)
		call.run()
		err := n.log.Flush(ctx, false)
		if close(call.done); err != nil {
			return err
		}
	}
	return nil
}

func (n *streamCalls[K, P]) hasDue() bool { return len(n.due) > 0 }
