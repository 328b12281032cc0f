package pipe

import (
	"context"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
)

// This file connects the loop of a transform connector with its Parking.

// submit starts the work on a batch. While changes wait, the writer calls the function instead,
// because only it knows which messages must wait too. Such a batch has no outcomes. The writer also
// calls a destination, whose effects must not overtake a failed change, and a step whose tables may queue.
func (l *loop) submit(ctx context.Context, b *batch, behind int64) error {
	writerCalls := l.parking != nil && (l.parking.Busy() || l.opts.Destination || l.parking.queuesSlowTables())
	if !writerCalls && l.uncalled.Load() == 0 {
		return l.crew.submit(ctx, b, behind)
	}
	l.uncalled.Add(1)
	b.outcomes, b.done = nil, make(chan struct{})
	close(b.done)
	return nil
}

// portion returns the largest size of the next batch.
func (l *loop) portion() int {
	if l.parking.queuesSlowTables() {
		return l.Settings.MaxRecords
	}
	return l.crew.pool.state().portion()
}

// park replaces the outcomes of the messages that must wait.
func (l *loop) park(ctx context.Context, run []*batch) (err error) {
	for _, b := range run {
		if l.parking == nil || len(b.in) == 0 {
			continue
		}
		uncalled := b.outcomes == nil
		released := ReportHeld(l.Progress, len(b.in), TimeOf(&b.in[0]))
		b.outcomes, err = l.parking.Run(ctx, b.in, b.outcomes)
		released()
		if err != nil {
			return err
		}
		if uncalled {
			l.uncalled.Add(-1)
		}
		l.within = endsWithin(l.within, b.in)
	}
	return nil
}

// endsWithin reports whether a source's transaction is open after messages. within says so for their start.
func endsWithin(within bool, msgs []kafka.Fetched) bool {
	for i := range msgs {
		within = !tableevent.IsCommit(&msgs[i]) && (within || OpensTransaction(&msgs[i]))
	}
	return within
}

// readsDuringPause reports whether the reader must reach the end of a source's transaction, because
// the results of queued changes can be written only after it.
func (l *loop) readsDuringPause() bool {
	return l.hasReadWithin && (l.parking.Busy() || l.parking.queuesSlowTables())
}

// enterGate passes the gate with the reader's next batch.
func (l *loop) enterGate(ctx context.Context, b *batch) (err error) {
	if l.readsDuringPause() {
		l.Gate.Join()
	} else {
		err = l.Gate.Pass(ctx)
	}
	l.hasReadWithin = l.parking != nil && endsWithin(l.hasReadWithin, b.in)
	return err
}

// OpensTransaction reports whether a commit mark follows a message, sooner or later.
func OpensTransaction(m *kafka.Fetched) bool {
	if !tableevent.Has(m.Headers, tableevent.StreamHeader) {
		return false
	}
	if tableevent.Is(m) {
		e := eventOf(m)
		return e != nil && e.RemovesRows()
	}
	return !tableevent.Has(m.Headers, tableevent.SnapshotHeader) && !tableevent.Has(m.Headers, deadletter.ReplayedHeader)
}

// retryParked commits the waiting changes that pass now.
func (l *loop) retryParked(ctx context.Context) error {
	if l.within {
		return nil
	}
	msgs, committed, err := l.parking.Advance(ctx)
	if len(msgs) == 0 {
		return err
	}
	r := newResult(msgs)
	if err := l.publish(ctx, &r); err != nil {
		return err
	}
	if committed != nil {
		committed()
	}
	l.Gate.Done(1)
	return nil
}
