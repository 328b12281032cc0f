package transform

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// A call's width is the number of such calls that may be open together. It takes allTurns/width of
// Function.turns, so a call of width 1 runs alone.
const (
	allTurns  = 1 << 40
	fullWidth = 1 << 16
	// searchTime is about how long the calls that have crashed together may take to be repeated.
	searchTime = 5 * time.Second
)

// reply is the result of a call that the function has answered.
type reply struct {
	outcomes []pipe.Outcome
	// unstarted lists the records that the function has put off because of another key's late change.
	unstarted []int
	// handlerTime is the sum over the handled changes.
	handlerTime time.Duration
	handled     int
	// stuck is true if a late handler still runs.
	stuck bool
	// reports has the messages for the rows that the handlers have reported.
	reports []kafka.Message
	// denied is true if a new process may be able to read a file at which a record has failed.
	denied bool
}

// brokenError is the error of a call that a crash, a hang or an invalid response has ended. Its
// session has stopped.
type brokenError struct {
	cause   error
	session *session
}

func (e *brokenError) Error() string { return e.cause.Error() }
func (e *brokenError) Unwrap() error { return e.cause }

// applyBatch returns an outcome for each record. The records that a late change has put off get one
// more call. If that is cut short too, the rest stay skipped: the caller should learn of a service
// that hangs before every record has waited for it.
func (f *Function) applyBatch(ctx context.Context, records []kafka.Fetched, width int) ([]pipe.Outcome, error) {
	got, err := f.getReply(ctx, records, width)
	if err != nil || len(got.unstarted) == 0 {
		return got.outcomes, err
	}
	rest := make([]kafka.Fetched, len(got.unstarted))
	for n, i := range got.unstarted {
		rest[n] = records[i]
	}
	again, err := f.getReply(ctx, rest, width)
	if err == nil && len(again.unstarted) == len(rest) { // another call was stuck first
		again, err = f.getReply(ctx, rest, 1)
	}
	if err != nil {
		return nil, err
	}
	for n, i := range got.unstarted {
		got.outcomes[i] = again.outcomes[n]
	}
	return got.outcomes, nil
}

// getReply repeats a broken call until each record has an outcome. A record is only blamed for a
// failure that no other call has shared.
func (f *Function) getReply(ctx context.Context, records []kafka.Fetched, width int) (reply, error) {
	for try, crashes := 1, 0; ; try++ {
		got, err := f.attempt(ctx, records, width, false)
		if err == nil && got.denied {
			got, err = f.attemptAfterDenial(ctx, records, width)
		}
		if err == nil {
			return got, nil
		}
		var broken *brokenError
		if !errors.As(err, &broken) {
			return reply{}, err
		}
		s, hung := broken.session, errors.Is(err, errHung)
		suspects := int(s.brokenCalls.Load())
		width = 1
		switch {
		case f.opts.Once:
			return reply{}, fmt.Errorf("%w: %w", pipe.ErrBroken, err)
		case len(records) > 1 && f.searchesSingly(s, hung):
			out, err := f.applySingly(ctx, records)
			return reply{outcomes: out}, err
		case len(records) > 1 && try >= min(2, f.opts.MaxCrashes):
			out, err := f.applyHalves(ctx, records)
			return reply{outcomes: out}, err
		case suspects > 1 && try == 1:
			width += min(suspects/4, int(time.Duration(suspects)*f.changeTime.get()/searchTime))
		case suspects > 1 || len(records) > 1: // the next try runs alone
		case hung && s.changeTimeout > 0:
			return reply{outcomes: []pipe.Outcome{{Action: pipe.Fail, Reason: s.lateReason(), Retriable: true}}}, nil
		default:
			crashes++
			if crashes >= f.opts.MaxCrashes {
				reason := fmt.Sprintf("function %s failed %d times on this record: %v", s.name, crashes, err)
				return reply{outcomes: []pipe.Outcome{{Action: pipe.Fail, Reason: reason}}}, nil
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(crashes) * 100 * time.Millisecond):
			}
		}
	}
}

// searchesSingly reports whether a broken batch is repeated record by record. Halving needs fewer
// calls, but repeats the culprit's neighbours at each level. It suits cheap records, handlers of
// lists, and a batch that may just have been too large for its time limit.
func (f *Function) searchesSingly(s *session, hung bool) bool {
	if hung && s.concurrency != 1 {
		return false
	}
	return f.opts.Destination || !s.takesLists && !f.isFast()
}

// applySingly gives each record its own call. That gives up the function's concurrency, so the
// records that are left after the time of one batch share a call again.
func (f *Function) applySingly(ctx context.Context, records []kafka.Fetched) (out []pipe.Outcome, _ error) {
	for began := time.Now(); len(out) < len(records); {
		next := records[len(out):]
		if len(out) == 0 || f.sessions.latest().concurrency == 1 || time.Since(began) < f.opts.BatchTimeout {
			next = next[:1]
		}
		got, err := f.applyBatch(ctx, next, 1)
		if err != nil {
			return nil, err
		}
		out = append(out, got...)
	}
	return out, nil
}

func (f *Function) applyHalves(ctx context.Context, records []kafka.Fetched) ([]pipe.Outcome, error) {
	half := len(records) / 2
	left, err := f.applyBatch(ctx, records[:half], 1)
	if err != nil {
		return nil, err
	}
	right, err := f.applyBatch(ctx, records[half:], 1)
	return append(left, right...), err
}

// attempt makes one call. Unless ctx has ended, no process runs a handler for the records afterwards.
func (f *Function) attempt(ctx context.Context, records []kafka.Fetched, width int, afterDenial bool) (reply, error) {
	waitingSince := time.Now()
	latest := f.sessions.latest()
	turns := allTurns / int64(max(1, min(width, latest.concurrency+latest.spareCalls())))
	if err := f.turns.Acquire(ctx, turns); err != nil {
		return reply{}, err
	}
	defer f.turns.Release(turns)
	s, err := f.sessions.enter(ctx, waitingSince)
	if err != nil {
		return reply{}, err
	}
	state, err := f.stateView(ctx, s)
	if err != nil {
		s.leave(false)
		return reply{}, err
	}
	began := time.Now()
	got, err := s.call(ctx, records, state)
	busy := time.Since(began)
	if s.spareCalls() > 0 && got.handled == 1 && got.handlerTime > 0 { // the call may have waited for a handler
		busy = min(busy, got.handlerTime)
	}
	if err != nil {
		return reply{}, f.endBrokenCall(ctx, s, err, busy)
	}
	s.leave(false)
	f.measure(records, got, busy)
	got.denied = !afterDenial && f.deniedFile(s, got.outcomes)
	if got.denied || got.stuck && slices.ContainsFunc(got.outcomes, isFailure) {
		if err := f.sessions.end(ctx, s); err != nil {
			return reply{}, err
		}
	}
	if !got.denied {
		f.keepState(state, got.outcomes)
	}
	return got, nil
}

func isFailure(o pipe.Outcome) bool { return o.Action == pipe.Fail }

// endBrokenCall stops the session of a call without a valid response, and returns the call's error.
func (f *Function) endBrokenCall(ctx context.Context, s *session, cause error, busy time.Duration) error {
	first := s.leave(true)
	if ctx.Err() != nil {
		s.stream.close() // Close or the next call stops the process
		return ctx.Err()
	}
	if err := f.sessions.end(ctx, s); err != nil {
		return err
	}
	if s.crash != nil && !errors.Is(cause, errHung) {
		cause = s.crash
	}
	if first {
		f.opts.Usage.Broken(busy)
		f.opts.Logger.Warn("function failed on a batch", "function", s.name, "calls", s.brokenCalls.Load(), "err", cause)
	} else {
		f.opts.Usage.Called(runner.Call{Busy: busy})
	}
	return &brokenError{cause, s}
}

// measure adds an answered call to the usage and to the function's speed.
func (f *Function) measure(records []kafka.Fetched, got reply, busy time.Duration) {
	call := called(records, got.outcomes, busy)
	for _, i := range got.unstarted {
		unstarted := called(records[i:i+1], got.outcomes[i:i+1], 0)
		call.In -= unstarted.In
		call.BytesIn -= unstarted.BytesIn
		call.Failed -= unstarted.Failed
	}
	f.opts.Usage.Called(call)
	f.noteSpeed(call)
	f.changeTime.add(got.handlerTime, got.handled)
}
