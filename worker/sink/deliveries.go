package sink

import (
	"context"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/worker/runner"
)

// listedInOutage is the number of a batch's first rows that the recent deliveries list while the
// receiver accepts nothing.
const listedInOutage = 10

// attempt delivers the picked records once, and lists a failure that is no record's fault.
func (c *courier) attempt(ctx context.Context, r *rows, picked []int) error {
	err := c.l.deliver(ctx)
	if err == nil || ctx.Err() != nil || len(blamedRecords(err, c.l.records)) > 0 {
		return err
	}
	for n, i := range picked[:min(len(picked), listedInOutage)] {
		c.listFailure(r, blame{i, &rejection{err: err}}, api.DeliveryRetrying, c.answerFor(n).Attempts)
	}
	return err
}

// answerFor returns the sink's account of the record with an index in the last Put.
func (c *courier) answerFor(n int) connectors.Answer {
	if task, ok := c.l.task.(connectors.Answerer); ok {
		return task.Answer(n)
	}
	return connectors.Answer{Attempts: 1}
}

// listAccepted lists the last picked records that are done, and all that have failed before.
func (c *courier) listAccepted(r *rows, picked []int) {
	log := &c.l.Progress.Deliveries
	first, failing := len(picked)-log.Sample(len(picked), time.Now()), log.Failing()
	for n, i := range picked {
		if n < first && !failing[runner.MessagePlace{Topic: r.from[i].Topic, Offset: r.from[i].Offset}] {
			continue
		}
		if !r.states[i].isDone {
			continue
		}
		answer, d := c.answerFor(n), c.deliveryOf(r, blame{i, &rejection{}})
		d.Outcome, d.Attempts, d.Answer = api.DeliveryAccepted, answer.Attempts, answer.Text
		if answer.Omitted {
			d.Outcome = api.DeliveryOmitted
		}
		c.l.Progress.NoteDelivery(d)
	}
}

// listRejection lists a row that the receiver, a step or a converter has failed on.
func (c *courier) listRejection(r *rows, b blame, attempts int) {
	outcome := api.DeliveryRejected
	switch {
	case isSuspect(b.err):
		outcome = api.DeliveryRetrying
	case c.tolerates(&r.from[b.index], b):
		outcome = api.DeliverySkipped
	}
	c.listFailure(r, b, outcome, attempts)
}

func (c *courier) listFailure(r *rows, b blame, outcome api.DeliveryOutcome, attempts int) {
	d := c.deliveryOf(r, b)
	d.Outcome, d.Attempts, d.Answer = outcome, attempts, b.err.Error()
	c.l.Progress.NoteDelivery(d)
}

func (c *courier) deliveryOf(r *rows, b blame) api.Delivery {
	m := &r.from[b.index]
	label, _ := tableevent.StreamOf(m)
	return api.Delivery{Table: label.Table, Key: c.rows.label(r, b.index, b.rejection), Topic: m.Topic, Offset: m.Offset}
}
