package sink

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/runner"
)

// input is a part of one answer of the consumer: as much as may go to the target together.
type input struct {
	msgs []kafka.Fetched
	// seams has the seam after each message. It is nil if the sink may commit anywhere.
	seams []seam
	// passed is the consumer's place behind the answer, of which more messages follow. Control records move it, too.
	passed map[kafka.TopicPartition]kafka.Position
	more   int
	// awaitsWriter is true if the topic has no more messages, and ends inside a transaction of the source.
	awaitsWriter bool
	// rows are those of all messages, if they were decoded ahead.
	rows *rows
	err  error
}

// hasBacklog reports whether more messages follow at once.
func (in *input) hasBacklog() bool { return in.more > 0 || runner.Lag(in.passed) > 0 }

// event returns the table event of a message.
func (in *input) event(at int) (*tableevent.Event, error) {
	if in.rows != nil && in.rows.events[at] != nil {
		return in.rows.events[at].event, nil
	}
	return tableevent.Decode(&in.msgs[at])
}

// next waits for input for a short time. Without any, it returns an empty one.
func (l *loop) next(ctx context.Context) (*input, error) {
	if l.ahead == nil {
		return l.reader.next(ctx, func() ([]kafka.Fetched, error) { return l.gather(ctx) })
	}
	wait := runner.WaitInput
	if l.decoding.Load() {
		wait = runner.WaitPut
	}
	defer l.Live.Enter(wait)()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(commitEvery):
		return &input{}, nil
	case in := <-l.ahead:
		l.ahead = nil
		return in, in.err
	}
}

// After restTimeouts empty polls, a task without other work wakes only once in restPause.
const (
	restTimeouts = 100
	restPause    = time.Second
)

// poll waits for messages until the task's other work is due.
func (l *loop) poll(ctx context.Context) ([]kafka.Fetched, error) {
	hasWork := len(l.offsets.held) > 0 || len(l.tables.holding) > 0 || len(l.tables.syncs) > 0
	hasRetryTimers := l.courier != nil || l.transactions != nil
	if hasWork || hasRetryTimers || l.reader.timeouts < restTimeouts {
		return l.reader.poll(ctx, commitEvery)
	}
	return l.reader.pollFor(ctx, backoff.Align(restPause))
}

// lookAhead reads and decodes the next input while the target works on in. Then both cores are busy, and the target
// does not wait. The next input takes as much memory again (I8), so there is none while in is a large message.
func (l *loop) lookAhead(ctx context.Context, in *input) {
	if l.ahead != nil || l.function != nil || l.Settings.Linger > 0 || kafka.Size(in.msgs) > fetchBytes {
		return
	}
	if l.sharing.offered > 0 { // helpers may have written the rows
		return
	}
	if in.rows == nil { // now: a decoder serves one goroutine at a time
		leave := l.Live.Enter(runner.WaitPut)
		in.rows = &l.now
		l.decoder.decode(in.rows, in.msgs, nil, nil)
		leave()
	}
	ahead, r := make(chan *input, 1), &l.later[0]
	if in.rows == r {
		r = &l.later[1]
	}
	l.ahead = ahead
	l.reading.Go(func() {
		var next *input
		err := runner.Guard(l.Logger, func() (err error) {
			next, err = l.reader.next(ctx, func() ([]kafka.Fetched, error) { return l.reader.poll(ctx, commitEvery) })
			if err == nil && len(next.msgs) > 0 && kafka.Size(next.msgs) <= fetchBytes {
				l.decoding.Store(true)
				defer l.decoding.Store(false)
				l.decoder.decode(r, next.msgs, nil, nil)
				next.rows = r
			}
			return err
		})()
		if err != nil {
			next = &input{err: err}
		}
		ahead <- next
	})
}
