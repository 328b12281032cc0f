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
func (l *loop) submit(b *batch, behind int64) {
	writerCalls := l.parking != nil && (l.parking.Busy() || l.opts.Destination || l.parking.queuesSlowTables())
	if !writerCalls && l.uncalled.Load() == 0 {
		l.crew.submit(b, behind)
		return
	}
	l.uncalled.Add(1)
	b.outcomes, b.done = nil, make(chan struct{})
	close(b.done)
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
		for i := range b.in {
			l.within = !tableevent.IsCommit(&b.in[i]) && (l.within || OpensTransaction(&b.in[i]))
		}
	}
	return nil
}

// OpensTransaction reports whether a commit mark follows a message, sooner or later.
func OpensTransaction(m *kafka.Fetched) bool {
	if !tableevent.Has(m.Headers, tableevent.StreamHeader) {
		return false
	}
	if tableevent.Is(m) {
		e := eventOf(m)
		return e != nil && e.Empties()
	}
	return !tableevent.Has(m.Headers, tableevent.SnapshotHeader) && !tableevent.Has(m.Headers, deadletter.ReplayedHeader)
}

// retryParked commits the waiting changes that pass now.
func (l *loop) retryParked(ctx context.Context) error {
	if l.within {
		if l.Gate.Paused() { // the transaction's end does not come, so results cannot be written
			l.parking.rewind()
		}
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
