package sink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// heldFlow is the catch-up of a sink with a user's function. Its calls stay open between the turns,
// so a slow retry does not stop the normal reading. A nil heldFlow is idle.
type heldFlow struct {
	l     *loop
	queue *callQueue
	// read has the offsets after the messages that the current catch-up has read.
	read map[kafka.TopicPartition]int64
	// slowest is its longest wait for a call that has ended.
	slowest time.Duration
	// handOverEnd is when the normal reading stops waiting for it.
	handOverEnd time.Time
}

// handOverEvery is how long the normal reading runs freely after a hand-over that took too long.
const handOverEvery = 5 * time.Second

func (f *heldFlow) isBusy() bool { return f != nil && f.queue.isBusy() }

// reset ends the current catch-up. from has the offsets at which the next one begins.
func (f *heldFlow) reset(from map[kafka.TopicPartition]int64) {
	if f != nil {
		f.queue.reset()
		f.read, f.slowest, f.handOverEnd = maps.Clone(from), 0, time.Time{}
	}
}

// isEarly reports whether the normal reading has yet to pass a message.
func (f *heldFlow) isEarly(m *kafka.Fetched) bool {
	return m.Offset >= f.l.offsets.done[partitionOf(m)]
}

// unread returns the number of offsets between the catch-up's reader and the normal reading.
func (f *heldFlow) unread() (n int64) {
	for tp, offset := range f.read {
		n += max(0, f.l.offsets.done[tp]-offset)
	}
	return n
}

// isRetrying reports whether the catch-up waits for a message that has failed before.
func (f *heldFlow) isRetrying() bool {
	q := f.queue
	return q.cursor < len(q.msgs) && f.l.holder.hasFailedAt(&q.msgs[q.cursor])
}

// backlog estimates the messages that more instances of the function could work on.
func (f *heldFlow) backlog() int64 {
	if !f.isBusy() || f.isRetrying() {
		return 0
	}
	return int64(len(f.queue.msgs)-f.queue.cursor) + f.unread()
}

// isHandingOver reports whether the normal reading must wait for the catch-up's last calls. Otherwise
// a table that changes all the time would never reach it. The wait is short, because a call may hang.
func (f *heldFlow) isHandingOver() bool {
	if !f.hasStartedAll() {
		return false
	}
	if time.Since(f.handOverEnd) > handOverEvery {
		f.handOverEnd = time.Now().Add(catchUpTurn + f.slowest)
	}
	return time.Now().Before(f.handOverEnd)
}

func (f *heldFlow) hasStartedAll() bool {
	if !f.isBusy() {
		return false
	}
	if q := f.queue; q.cursor < len(q.msgs) {
		return f.isEarly(&q.msgs[q.cursor])
	}
	return f.unread() == 0
}

// advance is catcher.readBehind without a wait for slow calls. yields says that the turn should end.
func (f *heldFlow) advance(ctx context.Context, turn time.Duration) (more, yields bool, err error) {
	l, q := f.l, f.queue
	reads := !l.windsDown() && q.wantsInput(l.Settings.MaxBytes) && f.unread() > 0
	if reads {
		if err := f.readInput(ctx); errors.Is(err, kafka.ErrOutOfRange) {
			return false, true, nil // the next catch-up finds the tables that have lost records
		} else if err != nil {
			return false, true, err
		}
	}
	if err := l.flow.queue.collect(ctx, 0); err != nil { // it may have kept calls that are still open
		return false, true, err
	}
	if _, err := l.feed(ctx, q, callLimits{isEarly: f.isEarly, isLast: l.holder.hasFailedAt}); err != nil {
		return false, true, err
	}
	var wait time.Duration
	if isPrompt := !l.isSlow() && time.Since(q.movedAt) < fastPatience; isPrompt && len(q.calls) > 0 {
		wait = flowTick
	}
	if err := q.collect(ctx, wait); err != nil {
		return false, true, err
	}
	waited := time.Since(q.movedAt)
	passed, err := l.passDue(ctx, q, turn/2, l.passOutcomes)
	if err != nil {
		return false, true, err
	}
	if passed {
		f.slowest = max(f.slowest, waited)
	}
	return l.catcher.advanceHolds(f.reached()), !reads && !passed && wait == 0, nil
}

func (f *heldFlow) readInput(ctx context.Context) error {
	wanted, reached, err := f.l.catcher.readHeld(ctx)
	if err != nil {
		return err
	}
	maps.Copy(f.read, reached)
	for i := range wanted.msgs { // a few messages must not keep a whole response of Kafka in memory (I8)
		m := &wanted.msgs[i]
		m.Key, m.Value, m.Headers = slices.Clone(m.Key), slices.Clone(m.Value), cloneHeaders(m.Headers)
	}
	f.queue.push(wanted)
	return nil
}

func cloneHeaders(headers []kafka.Header) []kafka.Header {
	headers = slices.Clone(headers)
	for i := range headers {
		headers[i].Value = slices.Clone(headers[i].Value)
	}
	return headers
}

// reached returns the offsets before which the target has got all messages of the catch-up.
func (f *heldFlow) reached() map[kafka.TopicPartition]int64 {
	reached, lowered := maps.Clone(f.read), 0
	for i := 0; i < len(f.queue.msgs) && lowered < len(reached); i++ {
		if m := &f.queue.msgs[i]; m.Offset < reached[partitionOf(m)] {
			reached[partitionOf(m)] = m.Offset
			lowered++
		}
	}
	return reached
}
