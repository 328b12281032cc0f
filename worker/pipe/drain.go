package pipe

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/deadletter"
)

// rampFactor is how much a drain's limit grows with each success.
const rampFactor = 8

// drain takes the changes of one queue through the steps, until the queue is empty.
// It has the head of the queue in memory. New changes join that directly while it is complete, and
// are otherwise read from the topic.
type drain struct {
	queue    *parked.Queue
	sequence *sequence
	// maySkip is true if the user has asked to discard a change that fails again.
	maySkip bool
	// isStopped is true from a failure to its retry. Such a drain only keeps the results of later changes.
	isStopped bool
	// entries is the head of the queue. The first started of them have gone to the steps.
	entries []waitingEntry
	started int
	// limit bounds started. After a failure it begins at 1, so a step that still fails gets few changes.
	limit int
	// rows and bytes measure entries.
	rows  int64
	bytes int
	// readTo is an offset before which the topic has no entry that the drain lacks.
	readTo int64
}

// waitingEntry is a queued change in memory.
type waitingEntry struct {
	message kafka.Fetched
	// number is that of its entry in the topic. A message that went to the steps before it was queued
	// may have several rows, each with an entry. number is then the last one's.
	number, rows int64
	timeMS       int64
	// ticket has no flight if the change has not started, or gets no call because it follows a parked key.
	ticket ticket
	// outcome replaces the ticket once it has been taken.
	outcome *Outcome
	// hasParts is true if the message has had several calls.
	hasParts bool
}

// isComplete reports whether the whole queue is in memory.
func (d *drain) isComplete() bool { return d.rows == d.queue.Waiting }

// loaded returns the number up to which the drain needs no entries from the topic.
func (d *drain) loaded() int64 {
	if len(d.entries) == 0 {
		return d.queue.Done
	}
	return d.entries[len(d.entries)-1].number
}

// fullness returns the used share of the drain's memory.
func (d *drain) fullness(bytesMax int) float64 {
	entriesMax := min(dispatch.WindowMax, rampFactor*rampFactor*d.limit)
	return max(float64(len(d.entries))/float64(entriesMax), float64(d.bytes)/float64(bytesMax))
}

func (d *drain) push(e waitingEntry) {
	if d.queue.Key != "" { // it is late, so it belongs to no transaction or reload around it
		e.message.Headers = append([]kafka.Header{{Key: deadletter.ReplayedHeader}}, e.message.Headers...)
	}
	d.entries, d.rows, d.bytes = append(d.entries, e), d.rows+e.rows, d.bytes+e.message.Size()
}

// offer takes a change that has just joined the queue, if all earlier ones are in memory. rows are its
// single rows. It reports whether it has taken the change's ticket. d may be nil.
func (d *drain) offer(e waitingEntry, rows []kafka.Fetched, bytesMax int) (hasTicket bool) {
	if d == nil || d.rows+e.rows != d.queue.Waiting {
		return false
	}
	if e.ticket.flight != nil && d.started == len(d.entries) && d.queue.Key == "" {
		d.push(e)
		d.started++
		return true
	}
	if d.fullness(bytesMax) < 1 {
		d.pushRows(e, rows)
	}
	return false
}

// pass removes the first entry from the queue.
func (d *drain) pass() {
	e, q := d.entries[0], d.queue
	d.entries[0] = waitingEntry{}
	d.entries, d.started = d.entries[1:], d.started-1
	d.rows, d.bytes = d.rows-e.rows, d.bytes-e.message.Size()
	d.limit = min(d.limit+rampFactor, dispatch.WindowMax)
	q.Done, q.Waiting, q.Cause, q.OldestMS = e.number, q.Waiting-e.rows, "", e.timeMS
	if len(d.entries) > 0 {
		q.OldestMS = d.entries[0].timeMS
	}
}

// finished returns the number of entries at the head that have their outcomes.
func (d *drain) finished() int {
	n := slices.IndexFunc(d.entries[:d.started], func(e waitingEntry) bool {
		return e.ticket.flight != nil && !e.ticket.isFinished()
	})
	if n < 0 {
		return d.started
	}
	return n
}

// takeOutcomes replaces the finished tickets of the first n entries by their outcomes.
func (d *drain) takeOutcomes(ctx context.Context, n int) error {
	var tickets []ticket
	var owners []*waitingEntry
	for i := range n {
		e := &d.entries[i]
		if e.ticket.flight == nil {
			continue
		}
		e.hasParts = len(e.ticket.jobs()) > 1
		if e.ticket.isFinished() {
			tickets, owners = append(tickets, e.ticket), append(owners, e)
		}
	}
	out, err := takeAll(ctx, tickets)
	for i := range out {
		owners[i].ticket, owners[i].outcome = ticket{}, &out[i]
	}
	return err
}

// withdrawTail takes back the entries behind the last one that the function has got.
func (d *drain) withdrawTail() {
	for ; d.started > 0; d.started-- {
		e := &d.entries[d.started-1]
		if e.ticket.flight != nil && !e.ticket.withdraw() {
			return
		}
		e.ticket = ticket{}
	}
}

// rewind starts the entries again from the first. It keeps their successful outcomes, because calls
// may cost money. Those after a failure that needs a corrected step stay only for a destination, which
// has got no later change of the failed key.
func (d *drain) rewind(ctx context.Context, isDestination bool) error {
	var tickets []ticket
	for i := range d.started {
		if t := d.entries[i].ticket; t.flight != nil {
			tickets = append(tickets, t)
		}
	}
	abandon(tickets)
	err := d.takeOutcomes(ctx, d.started)
	keeps := true
	for i := range d.entries {
		e := &d.entries[i]
		hasFailed := e.outcome != nil && e.outcome.Action == Fail
		keeps = keeps && (!hasFailed || e.outcome.Retriable || isDestination)
		if hasFailed || !keeps {
			e.outcome = nil
		}
		if e.outcome == nil && e.hasParts { // its finished parts run again, so later changes of their keys must too
			keeps = false
		}
		e.ticket = ticket{}
	}
	d.started = 0
	return err
}

// splitFirst replaces the first entry, which has not started, by one for each of its rows.
func (d *drain) splitFirst() {
	first, rest := d.entries[0], d.entries[1:]
	d.entries, d.rows, d.bytes, d.limit = nil, d.rows-first.rows, d.bytes-first.message.Size(), 1
	d.pushRows(first, change.Split(first.message))
	d.entries = append(d.entries, rest...)
}

// pushRows adds an entry for each row of e.
func (d *drain) pushRows(e waitingEntry, rows []kafka.Fetched) {
	for i, row := range rows {
		d.push(waitingEntry{message: row, number: e.number - e.rows + 1 + int64(i), rows: 1, timeMS: e.timeMS})
	}
}
