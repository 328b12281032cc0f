package sink

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/tracing"
	"github.com/millrace/millrace/worker/pipe"
)

// sender is a sink that sends records before their Put, which then only returns the results. So
// errors and offsets work as for any sink. Only Recall blocks.
type sender interface {
	// BeginSending is called once. Requests end with ctx, and start only while mayAct returns nil.
	BeginSending(ctx context.Context, mayAct func() error)
	// SendAhead queues the first n records. Unless tolerant, it stops before one that it cannot send.
	SendAhead(records []record.Record, tolerant bool) (n int)
	// Answered returns the number of leading records that have a result. stuck says that the others
	// get none before a Put has returned an error. Records that an earlier Put has blamed count as
	// tolerated from now on, and so do records that were never queued.
	Answered(records []record.Record) (n int, stuck bool)
	// Rest keeps the sender from going beyond the newest record that it has sent, or ends that. It
	// reports whether records up to that one still await their Put.
	Rest(rests bool) (busy bool)
	// Recall waits for the open requests, forgets all records, and ends a rest. Its result reports
	// whether the receiver has accepted one of those records.
	Recall(ctx context.Context) (accepted func(*record.Record) bool, err error)
	// Trouble returns why requests are being repeated, or "".
	Trouble() string
}

// outbox has the messages whose records a sender works on. A nil outbox is empty, and has room.
type outbox struct {
	l                     *loop
	task                  sender
	batches               []*sentBatch
	messages, rows, bytes int
	busy                  bool
	// yields is true while a retry waits for the sender.
	yields bool
}

// sentBatch is a decoded batch. The sender has the messages before sent, and those before
// next are done.
type sentBatch struct {
	msgs       []kafka.Fetched
	seams      []seam
	rows       rows
	next, sent int
	// stopped is true if the message at sent must pass alone.
	stopped bool
}

func newOutbox(ctx context.Context, l *loop, task sender) *outbox {
	task.BeginSending(ctx, l.Lease.Check)
	return &outbox{l: l, task: task}
}

func (o *outbox) len() int {
	if o == nil {
		return 0
	}
	return o.messages
}

func (o *outbox) isBusy() bool { return o.len() > 0 && o.busy }

// hasRoom is false when the outbox is full (I8), or has a message that may end the task.
func (o *outbox) hasRoom() bool {
	if o.len() == 0 {
		return true
	}
	last := o.batches[len(o.batches)-1]
	return last.sent == len(last.msgs) && o.rows < dispatch.WindowMax && o.bytes < o.l.Settings.MaxBytes
}

func (o *outbox) oldestTime() int64 {
	if o.len() == 0 {
		return 0
	}
	return oldestTime(o.batches[0].msgs[o.batches[0].next:])
}

// add decodes messages that have passed the steps.
func (o *outbox) add(ctx context.Context, msgs []kafka.Fetched, seams []seam, outcomes []pipe.Outcome) error {
	b := &sentBatch{msgs: slices.Clone(msgs), seams: seams}
	o.l.noteLostValues(ctx, msgs, outcomes)
	o.l.decoder.decodeOutcomes(&b.rows, b.msgs, outcomes, nil)
	if n := len(b.rows.unread); n > 0 && connectors.IsRetriable(b.rows.unread[n-1].err) {
		return b.rows.unread[n-1].err // it is not the message's fault
	}
	o.batches = append(o.batches, b)
	o.messages, o.rows, o.bytes = o.messages+len(msgs), o.rows+countRows(msgs), o.bytes+kafka.Size(msgs)
	return nil
}

// advance sends new records, and passes the answered ones. It reports whether it has passed any.
func (o *outbox) advance(ctx context.Context, rests bool) (passed bool, err error) {
	if o == nil {
		return false, nil
	}
	o.task.Rest(rests || o.yields)
	if err := o.send(ctx); err != nil {
		return false, err
	}
	for len(o.batches) > 0 {
		n := o.countAnswered(o.batches[0])
		if n == 0 {
			break
		}
		if err := o.pass(ctx, n); err != nil {
			return passed, err
		}
		passed = true
	}
	o.busy = o.task.Rest(rests || o.yields) || !rests
	o.l.Live.Resending(o.task.Trouble())
	return passed, nil
}

// send gives the sender all messages before the first one that may end the task.
func (o *outbox) send(ctx context.Context) error {
	tolerant := o.l.Settings.Dead.TolerateAll
	for _, b := range o.batches {
		if o.l.courier != nil {
			if err := o.sendAdmitted(ctx, b); err != nil || b.sent < len(b.msgs) {
				return err
			}
			continue
		}
		end := len(b.msgs)
		for i := len(b.rows.unread) - 1; i >= 0 && !tolerant && b.rows.unread[i].at >= b.sent; i-- {
			end = b.rows.unread[i].at
		}
		if end > b.sent {
			records, from := b.rows.of(b.sent, end-b.sent)
			o.l.traces.Begin(records, from)
			b.sent += b.rows.countWhole(b.sent, end, o.task.SendAhead(records, tolerant))
		}
		b.stopped = b.sent < len(b.msgs)
		if b.stopped {
			break
		}
	}
	return nil
}

// sendAdmitted gives the sender the records that the courier admits. It stops at a rename, which may
// hold the table under its new name.
func (o *outbox) sendAdmitted(ctx context.Context, b *sentBatch) error {
	if b.stopped || b.sent == len(b.msgs) {
		return nil
	}
	l, end := o.l, len(b.msgs)
	for at := range b.rows.events {
		if t := l.tables.tableOf(&b.msgs[at]); at >= b.sent && t != nil && t.Formers[b.msgs[at].Offset] != "" {
			end = min(end, at)
		}
	}
	if end > b.sent {
		first, last := b.rows.span(b.sent, end-b.sent)
		picked, err := l.courier.pick(ctx, &b.rows, first, last)
		if err != nil || len(picked) > 0 && (o.yields || l.courier.retrier.claimsTurn()) {
			return err
		}
		records, from := b.rows.subset(picked, l.holder.partitionFor)
		l.traces.Begin(records, from)
		l.courier.probe(false)
		if n := o.task.SendAhead(records, false); n < len(picked) {
			last = picked[n]
		}
		b.sent += b.rows.countWhole(b.sent, end, last-first)
	}
	b.stopped = b.sent < len(b.msgs)
	return nil
}

// recall takes all records back from the sender, because other rows must wait from now on. The next
// advance sends the unaccepted ones again.
func (o *outbox) recall(ctx context.Context) (accepted func(*record.Record) bool, err error) {
	accepted, err = o.task.Recall(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range o.batches {
		for i, end := b.rows.span(b.next, min(b.sent+1, len(b.msgs))-b.next); i < end; i++ {
			if accepted(&b.rows.records[i]) {
				o.l.courier.accept(&b.rows.states[i])
				o.l.traces.End(b.rows.records[i:i+1], tracing.Delivered)
			}
		}
		b.sent, b.stopped = b.next, false
	}
	return accepted, nil
}

// yield reports whether a retry that is due may use the sink now. A sender first finishes the requests
// that it has begun.
func (o *outbox) yield(ctx context.Context, isDue bool) (bool, error) {
	if o == nil {
		return isDue, nil
	}
	o.yields = isDue && o.task.Rest(true)
	if !isDue || o.yields {
		return false, nil
	}
	_, err := o.recall(ctx)
	return true, err
}

// countAnswered returns how many messages of the oldest batch can pass. One that needs a decision
// about an error passes alone.
func (o *outbox) countAnswered(b *sentBatch) int {
	if b.next == b.sent {
		if !b.stopped {
			return 0
		}
		b.sent, b.stopped = b.sent+1, false
		return 1
	}
	records, _ := b.rows.of(b.next, b.sent-b.next)
	n, stuck := o.task.Answered(records)
	if n = b.rows.countWhole(b.next, b.sent, n); n == 0 && stuck {
		return 1
	}
	return n
}

// pass takes the next n messages through Put and Flush.
func (o *outbox) pass(ctx context.Context, n int) error {
	b := o.batches[0]
	msgs := b.msgs[b.next : b.next+n]
	if err := o.l.passDecoded(ctx, msgs, seamsOf(b.seams, b.next, n), &b.rows, b.next); err != nil {
		return err
	}
	b.next += n
	b.sent = max(b.sent, b.next) // after a recall
	o.messages, o.rows, o.bytes = o.messages-n, o.rows-countRows(msgs), o.bytes-kafka.Size(msgs)
	if b.next == len(b.msgs) {
		o.batches[0] = nil
		o.batches = o.batches[1:]
	}
	return nil
}
