package pipe

import (
	"context"
	"slices"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// flight is a list of messages on their way through the steps. They have passed the steps before the
// main one, and pass the later steps when the caller takes their outcomes.
type flight struct {
	steps *Inline
	in    []kafka.Fetched
	// earlier has the outcomes before the main step. It is nil if that step gets the messages unchanged.
	earlier []Outcome
	// batch is the main step's work. With earlier, its messages bounds[i] to bounds[i+1] come from in[i].
	batch  *batch
	bounds []int
	// groups has the messages with settled rows, by their indexes.
	groups map[int]*rowGroup
	// failsEarly is true if a message has failed on its way to a destination.
	failsEarly bool
}

// ticket stands for one message of a flight.
type ticket struct {
	flight *flight
	index  int
}

// parts returns the range of the batch that comes from the messages from to to.
func (f *flight) parts(from, to int) (first, end int) {
	if f.earlier == nil {
		return from, to
	}
	return f.bounds[from], f.bounds[to]
}

// take returns the outcomes of the finished messages from to to, after all steps.
func (f *flight) take(ctx context.Context, from, to int) ([]Outcome, error) {
	first, end := f.parts(from, to)
	for i := first; i < end; i++ {
		f.batch.jobs[i].Item.isTaken.Store(true)
	}
	out := f.batch.outcomes[first:end:end]
	if f.steps == nil {
		return f.earlier[from:to], nil
	}
	f.steps.main.showCopies(f.batch.in[first:end], out)
	if f.earlier != nil {
		out = f.earlier[from:to:to]
		combineAll(out, f.batch.outcomes, f.bounds[from:to+1])
		if err := f.narrowFailures(ctx, from, to); err != nil {
			return nil, err
		}
	}
	for i, step := range f.steps.after {
		isContinued := i+1 < len(f.steps.after) || f.steps.endsWithDrafts()
		if err := step.continueWith(ctx, f.in[from:to], out, isContinued); err != nil {
			return nil, err
		}
	}
	if err := f.steps.boundary.leave(ctx, f.in[from:to], out); err != nil {
		return nil, err
	}
	if !f.steps.keepsDrafts {
		encodeResults(out)
	}
	return out, nil
}

// takeAll is take for finished tickets of any flights.
func takeAll(ctx context.Context, tickets []ticket) (all []Outcome, _ error) {
	for len(tickets) > 0 {
		first, n := tickets[0], 1
		for n < len(tickets) && tickets[n] == (ticket{first.flight, first.index + n}) {
			n++
		}
		out, err := first.flight.take(ctx, first.index, first.index+n)
		if err != nil || all == nil && n == len(tickets) {
			return out, err
		}
		all, tickets = append(all, out...), tickets[n:]
	}
	return all, nil
}

func (t ticket) message() *kafka.Fetched { return &t.flight.in[t.index] }

func (t ticket) jobs() []job {
	first, end := t.flight.parts(t.index, t.index+1)
	return t.flight.batch.jobs[first:end]
}

func (t ticket) isFinished() bool {
	jobs := t.jobs()
	for i := range jobs {
		if !jobs[i].Item.isFinished.Load() {
			return false
		}
	}
	return true
}

// withdraw skips a message unless the function has got a part of it, and reports whether it has done so.
// Withdraw the later messages of a key first, or they would start.
func (t ticket) withdraw() bool {
	jobs := t.jobs()
	for i := range jobs {
		if owner := jobs[i].Item.pool; owner != nil {
			return owner.withdraw(jobs)
		}
	}
	return true
}

// withdrawParts skips a message's unstarted parts.
func (t ticket) withdrawParts() {
	jobs := t.jobs()
	for end := len(jobs); end > 0; end-- {
		if owner := jobs[end-1].Item.pool; owner != nil {
			owner.withdraw(jobs[end-1 : end])
		}
	}
}

// abandon tells the step that nobody will take the outcomes of tickets.
func abandon(tickets []ticket) {
	for _, t := range slices.Backward(tickets) {
		jobs := t.jobs()
		for i := range jobs {
			jobs[i].Item.isTaken.Store(true)
		}
		t.withdrawParts()
	}
}

func (t ticket) isEvent() bool { return tableevent.Is(t.message()) }
