package tabular

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

const (
	waitNote = "waits for"
	// retryTimeMax is the time after which a restarted task has passed the record, if it has not failed.
	retryTimeMax = 20 * time.Second
)

// waitError is the error of a record that needs a user's decision. errors.tolerance does not skip
// the record. The task restarts before it, and so finds a corrected file.
type waitError struct{ error }

func waits(err error) bool {
	_, is := errors.AsType[*waitError](err)
	return is
}

// waiter keeps a waitError in the status between a task's restart and its next failure. The pipeline
// would seem healthy meanwhile.
type waiter struct {
	tc connectors.SourceContext
	// cause is the stored text of the error, and opened is the task's start.
	cause  string
	opened time.Time
	// delivered is true once the task has read a whole delivery.
	delivered bool
	// err ends the task once stored is closed.
	err    error
	stored chan struct{}
}

func (w *waiter) restore(ctx context.Context, tc connectors.SourceContext) error {
	w.tc, w.opened = tc, time.Now()
	_, err := readNote(ctx, tc, waitNote, &w.cause)
	if w.cause != "" {
		tc.SetFindings(waitNote, connectors.Finding{
			Code: connectors.CodeRecordUnfit, Message: "The source tries again, because " + w.cause + ".",
		})
	}
	return err
}

// step wraps a step of the task.
func (w *waiter) step(ctx context.Context, step func(context.Context) (*connectors.Batch, error),
) (*connectors.Batch, error) {
	if w.err != nil {
		select {
		case <-w.stored:
			return nil, w.err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	b, err := step(ctx)
	switch {
	case waits(err) && err.Error() != w.cause:
		w.err, w.stored = err, make(chan struct{})
		notes := []connectors.Offset{note(waitNote, err.Error())}
		return &connectors.Batch{Notes: notes, Durable: func() { close(w.stored) }}, nil
	case w.cause == "" || err != nil:
	case w.delivered || b != nil && b.Drained || time.Since(w.opened) > retryTimeMax:
		if b == nil {
			b = &connectors.Batch{}
		}
		w.cause, b.Notes = "", append(b.Notes, note(waitNote, ""))
		w.tc.SetFindings(waitNote)
	}
	return b, err
}

const (
	deferralCheck = "deferred requests"
	// deferralTime is how long a finding outlasts the last request. The sender may have corrected it.
	deferralTime = 15 * time.Minute
)

// deferrals keeps a finding while the source turns requests away with a waitError. The task runs on,
// but the copies lack these records. It is safe for concurrent use.
type deferrals struct {
	mu   sync.Mutex // guards: last, the finding
	last time.Time
}

func (d *deferrals) add(tc connectors.TaskContext, cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.last = time.Now()
	tc.SetFindings(deferralCheck, connectors.Finding{
		Code: connectors.CodeRecordUnfit, Message: "A sender must repeat its request, because " + cause.Error() + ".",
		Mentions: configdef.MentionsOf(cause),
	})
}

func (d *deferrals) expire(tc connectors.TaskContext, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.last.IsZero() && now.Sub(d.last) > deferralTime {
		d.last = time.Time{}
		tc.SetFindings(deferralCheck)
	}
}
