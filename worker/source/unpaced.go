package source

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/pacing"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Some sources read their whole snapshot before their log, and ask for no tickets. The poll loop counts
// their rows and waits for them, so that Kafka holds a bounded part of their loads too.

// hasLoadedRows reports whether a bundle has rows of a snapshot.
func (b *bundle) hasLoadedRows() bool {
	return slices.ContainsFunc(b.msgs, func(m kafka.Message) bool {
		return tableevent.Has(m.Headers, tableevent.SnapshotHeader)
	})
}

// charge counts a bundle whose rows were read without a ticket.
func (p *loadPacer) charge(b *bundle) {
	ticket := &loadTicket{p: p}
	p.update(func(pacer *pacing.Pacer) { ticket.ticket = pacer.Grant(time.Now(), 0) })
	b.done = ticket.Send(b.bytes)
}

// awaitRoom waits until Kafka may get more loaded rows. The last bundle must have been enqueued, so
// that a pause need not wait for it.
func (l *loop) awaitRoom(ctx context.Context, out chan<- *bundle) error {
	defer l.Live.EnterAs(runner.WaitLimit, runner.WaitSource)()
	for waited := 0; ; waited++ {
		mustQueue := l.parking.Backlog() > queueLeadMax && waited < int(queueWaitMax/pipe.AdvanceEvery)
		if !mustQueue {
			if ticket, _, _ := l.pacer.try(connectors.LoadRequest{HoldsLog: true}); ticket != nil {
				return nil
			}
		}
		if err := cmp.Or(l.awaitResume(ctx, out), l.retryParked(ctx, out)); err != nil {
			return err
		}
		if err := backoff.Sleep(ctx, pipe.AdvanceEvery); err != nil {
			return err
		}
	}
}
