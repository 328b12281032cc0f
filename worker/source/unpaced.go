package source

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Some sources read their whole snapshot before their log, and ask for no tickets. The poll loop takes
// the tickets for them, so that Kafka holds a bounded part of their loads too.

// hasLoadedRows reports whether a bundle has rows of a snapshot.
func (b *bundle) hasLoadedRows() bool {
	return slices.ContainsFunc(b.msgs, func(m kafka.Message) bool {
		return tableevent.Has(m.Headers, tableevent.SnapshotHeader)
	})
}

// chargeUnpaced waits for a ticket before the next poll, and counts a batch that had none. The batch
// must have been enqueued, so that a pause need not wait for it.
func (l *loop) chargeUnpaced(ctx context.Context, bytes int, out chan<- *bundle) error {
	defer l.Live.EnterAs(runner.WaitLimit, runner.WaitSource)()
	for waited := 0; ; waited++ {
		mustQueue := l.parking.Backlog() > queueLeadMax && waited < int(queueWaitMax/pipe.AdvanceEvery)
		if !mustQueue {
			if ticket, _, _ := l.pacer.try(connectors.LoadRequest{Bytes: bytes, HoldsLog: true}); ticket != nil {
				ticket.Send(bytes)()
				ticket.Release()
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
