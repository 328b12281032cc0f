package pipe

import (
	"context"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// ParkingPoll is how often a task must ask Parking.Due while changes wait.
//
// Deprecated: Use AdvanceEvery.
const ParkingPoll = 250 * time.Millisecond

// ApplyFunc runs messages through a task's steps.
type ApplyFunc func(context.Context, []kafka.Fetched) ([]Outcome, error)

// Due reports whether the task should call Retry.
//
// Deprecated: Call Advance, which decides this itself.
func (p *Parking) Due() bool { return p.isAdvanceDue() }

// Retry is Advance for a caller that has entered the gate itself.
//
// Deprecated: Use Advance.
func (p *Parking) Retry(ctx context.Context) (msgs []kafka.Message, committed func(), err error) {
	if msgs, committed, err = p.Advance(ctx); len(msgs) > 0 {
		p.Gate.Done(1)
	}
	if committed == nil {
		committed = func() {}
	}
	return msgs, committed, err
}

// start begins a flight through Steps. With Apply instead, the flight is finished at once.
func (p *Parking) start(ctx context.Context, in []kafka.Fetched, s *sequence, isBackground bool) (*flight, error) {
	started, err := p.Steps.start(ctx, in, s, isBackground)
	if p.Steps == nil && p.Apply != nil {
		started.earlier, err = p.Apply(ctx, in)
	}
	return started, err
}

// ColumnNamer is a Function whose text may show the columns that it uses, under any condition.
//
// Deprecated: No task asks for them. Set Plan.Contract.
type ColumnNamer interface {
	// NamedColumns returns those columns for a table's topic. ok is false if the text is not available.
	NamedColumns(topic string) (columns []string, ok bool)
}

// RenameAcceptor is a Function whose user can confirm that a rename hides nothing from it.
//
// Deprecated: No task asks for that. Set Plan.Contract.
type RenameAcceptor interface {
	// AcceptsRename gets the new name, as TABLE or TABLE.COLUMN.
	AcceptsRename(name string) bool
}
