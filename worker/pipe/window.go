package pipe

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// Window is the asynchronous form of Inline.Apply: messages finish in any order, and leave in the
// order in which they came. It belongs to the goroutine of its Inline.
//
// A message that the function has not got has an outcome with Skipped. The caller must not discard
// it: it waits with its table, or is added again.
type Window struct {
	steps    *Inline
	sequence *sequence
	tickets  []ticket
	bytes    int
	// hasFailed is true from a failure until the window is empty, because skipped messages must go first.
	hasFailed bool
}

// NewWindow returns an empty window. A failure in one window skips no message of another.
func (f *Inline) NewWindow() *Window {
	return &Window{steps: f, sequence: &sequence{changed: make(chan struct{}, 1)}}
}

// Len returns the number of messages whose outcomes have not been taken.
func (w *Window) Len() int { return len(w.tickets) }

// Room returns how many more messages keep the function busy. It is positive for an empty window.
func (w *Window) Room() int {
	if w.hasFailed || w.sequence.hasFailures() {
		return 0
	}
	return w.steps.room(w.sequence, len(w.tickets), w.bytes)
}

// Add starts messages, which must stay unchanged until they are taken. They may exceed Room.
func (w *Window) Add(ctx context.Context, in []kafka.Fetched) error {
	f, err := w.steps.start(ctx, in, w.sequence, false)
	if err != nil {
		return err
	}
	w.hasFailed = w.hasFailed || f.failsEarly
	for i := range in {
		w.tickets, w.bytes = append(w.tickets, ticket{f, i}), w.bytes+in[i].Size()
	}
	return nil
}

// Wait returns when all messages are finished, when a full window has room again, or after limit.
func (w *Window) Wait(ctx context.Context, limit time.Duration) error {
	step, wasFull := w.steps.main, w.Room() == 0
	defer step.Live.Enter(runner.WaitFunction)()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for w.sequence.unfinished.Load() > 0 && (!wasFull || w.Room() == 0) {
		select {
		case <-w.sequence.changed:
		case <-timer.C:
			return nil
		case <-step.pool.ctx.Done():
			return step.pool.failure()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Take returns the outcomes of the oldest messages, as far as they are finished, and at most limit.
func (w *Window) Take(ctx context.Context, limit int) ([]Outcome, error) {
	n := 0
	for n < min(limit, len(w.tickets)) && w.tickets[n].isFinished() {
		w.bytes -= w.tickets[n].message().Size()
		n++
	}
	if n == 0 {
		return nil, w.steps.failure()
	}
	w.hasFailed = (w.hasFailed || w.sequence.hasFailures()) && n < len(w.tickets)
	out, err := takeAll(ctx, w.tickets[:n])
	clear(w.tickets[:n])
	w.tickets = w.tickets[n:]
	return out, err
}

// Withdraw skips the matching rows that have not started. Table events always get their call.
func (w *Window) Withdraw(matches func(*kafka.Fetched) bool) {
	for _, t := range slices.Backward(w.tickets) {
		if !t.isFinished() && !t.isEvent() && matches(t.message()) {
			t.withdrawParts()
		}
	}
}

// WithdrawTail skips the messages after the newest one that has started, and returns their number. The
// others can then finish without a gap, so that a stop repeats no call. It stops at a table event
// that the function gets.
func (w *Window) WithdrawTail() (n int) {
	for _, t := range slices.Backward(w.tickets) {
		if t.isEvent() && !t.isFinished() || !t.withdraw() {
			break
		}
		n++
	}
	return n
}

// Close empties the window. Calls that are open still end, and still read their messages.
func (w *Window) Close() {
	abandon(w.tickets)
	*w = *w.steps.NewWindow()
}
