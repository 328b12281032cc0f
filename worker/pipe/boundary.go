package pipe

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/runner"
)

// protectStep stands for the setting protect in messages.
const protectStep = "protect"

// boundary checks the messages that enter and leave a task's steps: for protect (I11), and for the
// joins, sums and templates behind the task. A nil boundary checks nothing.
type boundary struct {
	*checkpoint
	// recent is nil unless a column is protected.
	recent *contracts.Recent
	keys   contracts.KeyHider
}

// newBoundary returns nil if the task's config asks for no such check.
func newBoundary(book *contractBook) (*boundary, error) {
	protections, err := contracts.ParseProtections(book.deps.Settings.Protect)
	if err != nil {
		return nil, fmt.Errorf("cannot read the protected columns in the config: %w", err)
	}
	var steps []*checkedStep
	for i := range protections {
		steps = append(steps, &checkedStep{Step: protections[i].Step(), name: protectStep, path: protections[i].Path})
	}
	for _, use := range book.rules.Later {
		steps = append(steps, &checkedStep{Step: book.rules.StepOf(use), name: use.Step})
	}
	if len(steps) == 0 {
		return nil, nil
	}
	b := &boundary{checkpoint: newCheckpoint(book, steps...)}
	for _, step := range steps[:len(protections)] {
		step.AlsoProtects = b.protectsColumn
	}
	if len(protections) > 0 {
		b.recent = &contracts.Recent{}
		book.deps.Secrets.HideAlso(b.recent.Hide)
		b.keys = contracts.KeyHider{
			Protections: protections, Secret: book.deps.Settings.ParkSecret, HideText: b.recent.Hide,
		}
	}
	return b, nil
}

func (b *boundary) protects() bool { return b != nil && b.recent != nil }

// Protects reports whether the task protects a column of a schema.table. f may be nil.
func (f *Inline) Protects(table, column string) bool {
	return f != nil && f.boundary.protects() && f.boundary.protectsColumn(contracts.Table{Name: table}, column)
}

func (b *boundary) protectsColumn(t contracts.Table, column string) bool {
	protects := func(s *checkedStep) bool { return s.Protects && s.Masks[0] == column && s.Gets(t) }
	return slices.ContainsFunc(b.steps, protects)
}

// enter returns the outcomes of the messages that must wait. A function can print the values of the
// others, so with hasProgram, the task's log begins to hide them.
func (b *boundary) enter(ctx context.Context, in []kafka.Fetched, hasProgram bool) (map[int]Outcome, error) {
	if b == nil {
		return nil, nil
	}
	refused, err := b.screen(ctx, in)
	if hasProgram && b.protects() {
		b.collectValues(in, b.recent.Add)
	}
	return refused, err
}

// leave fails the outcomes that have a protected value, and removes these values from all failures.
func (b *boundary) leave(ctx context.Context, in []kafka.Fetched, out []Outcome) error {
	if !b.protects() {
		return nil
	}
	if err := b.checkValues(ctx, in, out); err != nil {
		return err
	}
	for i := range out {
		o := &out[i]
		if o.Action != Fail {
			continue
		}
		if !o.Skipped && !contracts.IsAboutTable(o.code) {
			b.collectValues(in[i:i+1], b.recent.Add)
			o.Reason, o.Trace = b.recent.Hide(o.Reason), b.recent.Hide(o.Trace)
		}
		o.Key = b.keys.Hide(tableOf(&in[i]), o.Key)
	}
	return nil
}

// passThrough is the step of a task that has only a boundary.
type passThrough struct{}

var noTables = regexp.MustCompile(`\b\B`)

func passThroughOptions() *Options {
	open := func(context.Context) (Function, error) { return passThrough{}, nil }
	return &Options{Plan: Plan{Scale: Scale{Min: 1, Max: 1}, Open: open}, Tables: noTables, Usage: &runner.Usage{}}
}

// Apply implements Function.
func (passThrough) Apply(_ context.Context, in []kafka.Fetched) ([]Outcome, error) {
	return keepAll(len(in)), nil
}

// Close implements Function.
func (passThrough) Close() error { return nil }
