package sink

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

const (
	// flowTick bounds each wait while calls are open, because the loop serves several queues.
	flowTick = 10 * time.Millisecond
	// slowPatience and fastPatience are how long finished messages wait for later ones, so that the
	// target gets batches. A fast function finishes its whole input in that time.
	slowPatience, fastPatience = 100 * time.Millisecond, 500 * time.Millisecond
	// stepDrainTime is how long a sender still sends the results of a slow step after a pause.
	stepDrainTime = 2 * time.Second
)

// flow is the normal reading of a sink that calls a user's function or an endpoint. It keeps calls
// open across inputs, and gives the finished prefix to the target.
//
//	reader ──► callQueue (steps) ──► outbox (only for a sender) ──► target
type flow struct {
	l     *loop
	queue *callQueue
	// outbox is nil unless the task is a sender.
	outbox *outbox
	// read is the consumer's place after the last input. It has no messages.
	read input
	// passedAt is when the target last got messages, idledAt the time of the last call of loop.idle,
	// and openAt when the gate was last seen open.
	passedAt, idledAt, openAt time.Time
}

// useFlow prepares a sink that makes calls. Built-in steps never wait, so other sinks need no queues.
func (l *loop) useFlow(ctx context.Context, steps *pipe.Options) {
	if l.transactions != nil {
		return
	}
	task, sends := l.task.(sender)
	_, readsDrafts := l.decoder.dec.(*convert.Decoder)
	if needsBytes := sends || l.courier != nil || l.Settings.Events; readsDrafts && !needsBytes {
		l.function.KeepDrafts()
	}
	if !hasProgram(steps) && !sends {
		return
	}
	l.FinishCallsOnStop()
	kept := l.newKeptCalls()
	l.flow = &flow{l: l, queue: l.newCallQueue(kept)}
	if sends {
		l.flow.outbox = newOutbox(ctx, l, task)
		l.catcher.usesPortions = l.courier != nil
		l.flow.queue.leavesOut = l.holder.senderLeavesOut
	} else {
		l.catcher.heldFlow = &heldFlow{l: l, queue: l.newCallQueue(kept)}
		l.function.TrackRows(l.holder.settledRowsOf)
	}
}

func hasProgram(steps *pipe.Options) bool {
	return steps != nil && (steps.Program || hasProgram(steps.Then))
}

// outbox returns nil unless the task is a sender.
func (l *loop) outbox() *outbox {
	if l.flow == nil {
		return nil
	}
	return l.flow.outbox
}

func (l *loop) newCallQueue(kept *keptCalls) *callQueue {
	_, stages := l.task.(connectors.Stager)
	q := &callQueue{leavesOut: l.holder.leavesOut, whole: stages, kept: kept, keptOpen: map[int]*keptCall{}}
	if l.function != nil {
		q.window = l.function.NewWindow()
	}
	return q
}

func (l *loop) isSlow() bool { return l.function != nil && l.function.IsSlow() }

// windsDown reports whether the task only finishes the calls that it has begun.
func (l *loop) windsDown() bool { return l.Gate.Paused() || l.ends() }

// hasOpenCalls reports whether a stop would now repeat calls.
func (l *loop) hasOpenCalls() bool {
	return l.flow.isBusy() || l.transactions.isBusy() || l.catcher.heldFlow.isBusy() && l.mayCatchUp()
}

// feed starts the calls for which a queue has room, and returns their number.
func (l *loop) feed(ctx context.Context, q *callQueue, limits callLimits) (int, error) {
	q.review(l.tables.holdChanges)
	limits.calls, limits.end = l.Throttle.Cut(q.room()), len(q.msgs)
	q.windDown(l.windsDown())
	if q.isPaused {
		limits.end = q.begun
	}
	picked := q.pick(limits)
	if len(picked) == 0 {
		return 0, nil
	}
	for i := 0; i < len(picked) && l.Settings.Late; i++ {
		picked[i] = l.tables.asFirstLoad(picked[i])
	}
	if err := l.Throttle.Wait(ctx, l.Live, len(picked)); err != nil {
		return 0, err
	}
	if err := l.Lease.Check(); err != nil {
		return 0, connectors.Retriable(err)
	}
	return len(picked), q.start(ctx, picked)
}

// passDue gives a queue's finished messages to pass, in batches. It reports whether there were any.
func (l *loop) passDue(
	ctx context.Context, q *callQueue, patience time.Duration,
	pass func(context.Context, []kafka.Fetched, []seam, []pipe.Outcome) error,
) (bool, error) {
	batchSize := func(msgs []kafka.Fetched) int { return cutAtRows(msgs[:l.Settings.Cut(msgs)], l.Settings.MaxRecords) }
	for passed := false; ; passed, patience = true, 0 {
		n := q.due(batchSize, patience)
		if n == 0 {
			return passed, nil
		}
		msgs, seams, outcomes := q.first(n)
		if err := pass(ctx, msgs, seams, outcomes); err != nil {
			return passed, err
		}
		l.now.reset()
		q.review(l.tables.holdChanges) // first, because the batch may have outcomes behind a failure
		q.remove(n)
	}
}

// isEmpty reports whether the target has got all messages that were read. f may be nil.
func (f *flow) isEmpty() bool { return f == nil || f.queue.isEmpty() && f.outbox.len() == 0 }

// isBusy reports whether the flow has begun work that it can finish during a pause. f may be nil.
func (f *flow) isBusy() bool {
	return f != nil && (f.queue.isBusy() && f.outbox.hasRoom() || f.outbox.isBusy())
}

func (f *flow) patience() time.Duration {
	if f.l.isSlow() {
		return slowPatience
	}
	return fastPatience
}

// turn runs one round of reads, calls and writes. It returns the consumer's place.
func (f *flow) turn(ctx context.Context) (*input, error) {
	l := f.l
	if err := f.advance(ctx); errors.Is(err, errRewind) {
		f.queue.reset()
		f.read = input{}
		return &f.read, l.rewind(ctx)
	} else if err != nil {
		return nil, err
	}
	f.queue.kept.sweep(l.offsets.done)
	if f.isEmpty() {
		l.settled(&f.read)
	} else {
		f.reportLag()
	}
	if min(time.Since(f.passedAt), time.Since(f.idledAt)) >= commitEvery {
		f.idledAt = time.Now()
		if err := l.idle(ctx); err != nil {
			return nil, err
		}
	}
	return &f.read, l.tendTables(ctx, &f.read)
}

func (f *flow) advance(ctx context.Context) error {
	l, wait := f.l, flowTick
	if f.outbox.isBusy() {
		defer l.Live.Enter(runner.WaitPut)()
	} else if f.queue.isBusy() {
		defer l.Live.Enter(runner.WaitFunction)()
	}
	if f.wantsInput() {
		if err := f.readInput(ctx); err != nil {
			return err
		}
		wait = 0
	}
	worked, err := f.runSteps(ctx, wait)
	if err != nil {
		return err
	}
	if !l.windsDown() {
		f.openAt = time.Now()
	}
	drainsStep := l.isSlow() && time.Since(f.openAt) < stepDrainTime
	passed, err := f.outbox.advance(ctx, l.windsDown() && !drainsStep)
	if passed {
		f.passedAt = time.Now()
	}
	if err != nil || worked || passed {
		return err
	}
	return backoff.Sleep(ctx, wait)
}

// runSteps feeds the steps, and passes their results on. It reports whether it has worked or waited.
func (f *flow) runSteps(ctx context.Context, wait time.Duration) (worked bool, err error) {
	l, q := f.l, f.queue
	if !f.outbox.hasRoom() {
		return false, nil
	}
	if l.function != nil {
		unread := int64(f.read.more) + l.backlog.Unfetched(f.read.passed)
		l.function.Expect(unread + int64(len(q.msgs)-q.cursor) + l.catcher.heldFlow.backlog())
	}
	started, err := l.feed(ctx, q, callLimits{})
	if err != nil {
		return false, err
	}
	worked = started > 0 || len(q.calls) > 0
	if err := q.collect(ctx, wait); err != nil {
		return false, err
	}
	if l.catcher.heldFlow.isHandingOver() && l.mayCatchUp() {
		return worked, nil
	}
	pass := l.passOutcomes
	if f.outbox != nil {
		pass = f.outbox.add
	}
	passed, err := l.passDue(ctx, q, f.patience(), pass)
	if passed {
		f.passedAt = time.Now()
	}
	return worked || passed, err
}

// wantsInput reports whether to read now. A fast function gets one input at a time, unless it hangs.
func (f *flow) wantsInput() bool {
	l, q := f.l, f.queue
	switch {
	case l.windsDown(), !f.outbox.hasRoom():
		return false
	case f.isEmpty():
		return true
	case l.sharing.sharesLoad(), l.Settings.Linger > 0 && !f.read.hasBacklog():
		return false
	}
	isLate := l.isSlow() || time.Since(q.movedAt) > fastPatience
	return q.isEmpty() || isLate && q.wantsInput(l.Settings.MaxBytes)
}

func (f *flow) readInput(ctx context.Context) error {
	in, err := f.l.reader.next(ctx, func() ([]kafka.Fetched, error) { return f.poll(ctx) })
	if err != nil {
		return err
	}
	if err := f.l.observe(ctx, in); err != nil {
		return err
	}
	f.read = input{passed: in.passed, more: in.more, awaitsWriter: in.awaitsWriter}
	if len(in.msgs) > 0 {
		f.queue.push(in)
		f.reportLag()
	}
	return nil
}

func (f *flow) poll(ctx context.Context) ([]kafka.Fetched, error) {
	l := f.l
	if !f.isEmpty() || l.catcher.heldFlow.isBusy() {
		return l.reader.poll(ctx, flowTick)
	}
	if isStored := l.offsets.last.After(f.passedAt) && !l.open.staged; isStored { // a stop need not wait for the poll
		l.Gate.Done(1)
		defer l.Gate.Join()
	}
	return l.gather(ctx)
}

func (f *flow) reportLag() {
	l := f.l
	l.backlog.WaitsSince(cmp.Or(l.open.oldest, f.outbox.oldestTime(), oldestTime(f.queue.msgs)))
	l.backlog.Holds(f.read.passed, f.read.more+len(f.queue.msgs)+f.outbox.len()+l.open.msgs)
}
