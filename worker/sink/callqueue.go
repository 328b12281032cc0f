package sink

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// callState says how far a queued message is with the function.
type callState uint8

const (
	uncalled callState = iota
	calling
	answered
	// failed stops further calls until the loop has decided about the message.
	failed
	// leftOut means that the present reading does not deliver the message.
	leftOut
)

// abandoned stands for a call whose outcome is no longer wanted.
const abandoned = -1

// callQueue has the messages of one reading between the consumer and the target. A message leaves it
// only with an outcome, or while its table is left out. It belongs to the loop's goroutine.
type callQueue struct {
	// window is nil if the sink has no steps.
	window *pipe.Window
	// leavesOut reports whether the function must not get a message.
	leavesOut func(*kafka.Fetched) bool
	// whole is true if the target cannot commit a part of a transaction.
	whole bool
	// kept is shared by the readings. It is nil unless the sink is a function target.
	kept *keptCalls

	// These lists have one entry for each message.
	msgs        []kafka.Fetched
	seams       []seam
	states      []callState
	outcomes    []pipe.Outcome
	hasSeams    bool
	bytes, rows int

	// calls has the index plus removed for each message in the window, or abandoned.
	calls   []int
	removed int
	// keptOpen has the abandoned calls whose outcomes are kept, by their index in calls plus ended.
	keptOpen map[int]*keptCall
	ended    int
	// No message before cursor needs a call. Those before finished are ready for the target. A pause
	// must finish those before begun.
	cursor, finished, begun int
	// draining is true from a skipped message until the window is empty. Later messages of its key may
	// still come back.
	draining bool
	isPaused bool
	// movedAt is when the first message has become the first.
	movedAt time.Time
	// reviewed is the catalog's holdChanges at the last review.
	reviewed int
}

func (q *callQueue) isEmpty() bool { return len(q.msgs) == 0 }

// isBusy reports whether calls are open, or have outcomes that the target has not got.
func (q *callQueue) isBusy() bool { return q.begun > 0 }

// wantsInput reports whether all messages have their calls, and the queue has room for more (I8).
func (q *callQueue) wantsInput(bytesMax int) bool {
	return q.cursor == len(q.msgs) && q.rows < dispatch.WindowMax && q.bytes < 2*bytesMax
}

// push takes over the messages of an input.
func (q *callQueue) push(in *input) {
	n, seams := len(in.msgs), in.seams
	q.hasSeams = q.hasSeams || seams != nil
	if seams == nil {
		seams = make([]seam, n)
	}
	q.bytes, q.rows = q.bytes+kafka.Size(in.msgs), q.rows+countRows(in.msgs)
	if q.isEmpty() {
		q.msgs, q.movedAt = slices.Clip(in.msgs), time.Now()
	} else {
		q.msgs = append(q.msgs, in.msgs...)
		clear(in.msgs)
	}
	q.seams = append(q.seams, seams...)
	q.states = append(q.states, make([]callState, n)...)
	q.outcomes = append(q.outcomes, make([]pipe.Outcome, n)...)
}

// room returns the number of rows that the function should get now.
func (q *callQueue) room() int {
	switch {
	case q.window == nil:
		return q.rows
	case q.draining:
		return 0
	}
	return q.window.Room()
}

// callLimits say where pick stops.
type callLimits struct {
	// calls bounds the rows of the picked messages before the last, and end their indexes.
	calls, end int
	// If set, no message is picked from one that isEarly on, or after one that isLast.
	isEarly, isLast func(*kafka.Fetched) bool
}

// pick returns copies of the next messages for the function. The caller must pass them to start.
func (q *callQueue) pick(limits callLimits) []kafka.Fetched {
	var picked []kafka.Fetched
	for ; q.cursor < limits.end; q.cursor++ {
		i, m := q.cursor, &q.msgs[q.cursor]
		switch {
		case q.states[i] == failed, limits.isEarly != nil && limits.isEarly(m):
			return picked
		case q.states[i] != uncalled:
		case q.leavesOut(m):
			q.leaveOut(i)
		case limits.calls <= 0:
			return picked
		default:
			state, outcome := q.kept.claim(m)
			if state == calling {
				return picked
			}
			if state == answered {
				q.states[i], q.outcomes[i] = answered, outcome
				break
			}
			if picked == nil {
				picked = make([]kafka.Fetched, 0, min(limits.calls, limits.end-i))
			}
			picked, q.calls, q.states[i] = append(picked, *m), append(q.calls, q.removed+i), calling
			limits.calls -= rowsIn(m)
		}
		q.setBegun(max(q.begun, i+1))
		if q.states[i] != leftOut && limits.isLast != nil && limits.isLast(m) {
			return picked
		}
	}
	return picked
}

// setBegun includes the rest of a transaction that must stay whole.
func (q *callQueue) setBegun(n int) {
	for q.whole && n > 0 && q.seams[n-1] == inSmall {
		n++
	}
	q.begun = n
}

// windDown takes back the calls after the last one that has started, once for each pause.
func (q *callQueue) windDown(isPaused bool) {
	begins := isPaused && !q.isPaused
	q.isPaused = isPaused
	if !begins || len(q.calls) == 0 {
		return
	}
	for n := len(q.calls) - q.window.WithdrawTail(); n < len(q.calls); n++ {
		if i := q.calls[n] - q.removed; q.calls[n] != abandoned {
			q.calls[n], q.states[i], q.cursor = abandoned, uncalled, min(q.cursor, i)
		}
	}
	n := q.begun
	for n > q.finished && (q.states[n-1] == uncalled || q.states[n-1] == leftOut) {
		n--
		q.states[n] = uncalled
	}
	q.cursor = min(q.cursor, n)
	q.setBegun(n)
}

func (q *callQueue) leaveOut(i int) {
	q.states[i], q.outcomes[i] = leftOut, pipe.Outcome{Action: pipe.Replace}
}

// start gives picked messages to the function.
func (q *callQueue) start(ctx context.Context, picked []kafka.Fetched) error {
	if q.window != nil {
		return q.window.Add(ctx, picked)
	}
	for range picked {
		q.noteOutcome(&pipe.Outcome{Action: pipe.Keep})
	}
	return nil
}

// collect takes the outcomes that the function has finished, after waiting for at most so long.
func (q *callQueue) collect(ctx context.Context, wait time.Duration) error {
	if len(q.calls) > 0 {
		if wait > 0 {
			if err := q.window.Wait(ctx, wait); err != nil {
				return err
			}
		}
		outcomes, err := q.window.Take(ctx, len(q.calls))
		if err != nil {
			return err
		}
		for i := range outcomes {
			q.noteOutcome(&outcomes[i])
		}
	}
	q.draining = q.draining && len(q.calls) > 0
	for q.finished < len(q.msgs) && q.states[q.finished] >= answered {
		q.finished++
	}
	return nil
}

// noteOutcome ends the oldest call.
func (q *callQueue) noteOutcome(o *pipe.Outcome) {
	call := q.calls[0]
	q.kept.end(q.keptOpen[q.ended], o)
	delete(q.keptOpen, q.ended)
	q.calls, q.ended = q.calls[1:], q.ended+1
	switch i := call - q.removed; {
	case call == abandoned:
	case o.Skipped:
		q.states[i], q.cursor, q.draining = uncalled, min(q.cursor, i), true
	case o.Action == pipe.Fail:
		q.states[i], q.outcomes[i], q.cursor = failed, *o, min(q.cursor, i)
	default:
		q.states[i], q.outcomes[i] = answered, *o
	}
}

// due returns how many messages should go to the target now, at most limit. While calls are open,
// finished messages wait for others until the first one has waited for patience.
func (q *callQueue) due(limit func([]kafka.Fetched) int, patience time.Duration) int {
	hasFailure := q.cursor < q.finished && q.states[q.cursor] == failed
	expectsMore := len(q.calls) > 0 && !hasFailure && time.Since(q.movedAt) < patience
	if q.finished == 0 || expectsMore {
		return 0
	}
	n := cutAtSeam(q.seams, limit(q.msgs[:q.finished]))
	if n > q.finished && q.whole && !hasFailure {
		return 0 // an open transaction would keep its locks while the function works
	}
	return min(n, q.finished)
}

// first returns the first n messages. They are valid until remove.
func (q *callQueue) first(n int) (msgs []kafka.Fetched, seams []seam, outcomes []pipe.Outcome) {
	if q.hasSeams {
		seams = q.seams[:n]
	}
	return q.msgs[:n], seams, q.outcomes[:n]
}

// remove forgets the first n messages.
func (q *callQueue) remove(n int) {
	q.bytes, q.rows = q.bytes-kafka.Size(q.msgs[:n]), q.rows-countRows(q.msgs[:n])
	clear(q.msgs[:n])
	clear(q.outcomes[:n])
	q.msgs, q.seams, q.states, q.outcomes = q.msgs[n:], q.seams[n:], q.states[n:], q.outcomes[n:]
	q.cursor, q.finished, q.begun = max(0, q.cursor-n), max(0, q.finished-n), max(0, q.begun-n)
	q.removed, q.movedAt = q.removed+n, time.Now()
}

// review follows changes of the holds. A table that has caught up gets the calls that were left out.
// The outcomes of a newly held table move to kept, or are lost.
func (q *callQueue) review(holdChanges int) {
	if q.reviewed == holdChanges {
		return
	}
	q.reviewed = holdChanges
	for i, state := range q.states[:q.begun] {
		switch isOut := q.leavesOut(&q.msgs[i]); {
		case isOut && state != uncalled:
			if state == answered {
				q.kept.end(q.kept.add(&q.msgs[i]), &q.outcomes[i])
			}
			q.leaveOut(i)
		case !isOut && state == leftOut:
			q.states[i], q.cursor, q.finished = uncalled, min(q.cursor, i), min(q.finished, i)
		}
	}
	for n, call := range q.calls {
		if i := call - q.removed; call != abandoned && q.states[i] == leftOut {
			q.keptOpen[q.ended+n] = q.kept.add(&q.msgs[i])
		}
	}
	q.abandon(q.leavesOut)
}

// reset forgets all messages.
func (q *callQueue) reset() {
	q.abandon(func(*kafka.Fetched) bool { return true })
	q.remove(len(q.msgs))
}

// abandon withdraws the matching calls, and ignores the outcomes of the running ones.
func (q *callQueue) abandon(matches func(*kafka.Fetched) bool) {
	for n, call := range q.calls {
		if call != abandoned && matches(&q.msgs[call-q.removed]) {
			q.calls[n] = abandoned
		}
	}
	if len(q.calls) > 0 {
		q.window.Withdraw(matches)
	}
}
