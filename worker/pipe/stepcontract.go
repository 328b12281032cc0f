package pipe

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
)

// This file connects a crew with its checkpoint.

// Contract is the use that one version of a step makes of columns.
type Contract struct {
	// ID identifies the step. All versions of a function have the same.
	ID    string
	Needs contracts.Needs
	// Effects collect the columns that a function changes.
	Effects []*change.EffectLog
}

// newStepCheckpoint returns the checkpoint of the next step in a task, or nil if it uses no column.
func newStepCheckpoint(book *contractBook, o *Options) *checkpoint {
	contract := o.Plan.Contract
	if contract == nil {
		return nil
	}
	step := &checkedStep{
		name: o.Name,
		ID:   contract.ID, Upstream: book.upstream, Rewritten: book.rewritten,
		Gets: func(t contracts.Table) bool { return o.Tables == nil || o.Tables.MatchString(t.Topic) },
	}
	book.upstream = fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, book.upstream, contract.ID, o.Tables)))
	book.rewritten = slices.Concat(book.rewritten, contract.Needs.Masks)
	return newCheckpoint(book, step)
}

// screen returns the outcomes of the messages that break the step's contract.
func (c *crew) screen(ctx context.Context, in []kafka.Fetched) (map[int]Outcome, error) {
	if c.checkpoint == nil {
		return nil, nil
	}
	if contract := c.pool.current().Contract; contract != c.contract.Load() && contract != nil {
		c.book.mu.Lock()
		c.checkpoint.steps[0].Needs = contract.Needs
		clear(c.checkpoint.passed)
		c.contract.Store(contract)
		c.book.mu.Unlock()
	}
	return c.checkpoint.screen(ctx, in)
}

// applyChecked is ApplyToRows with the part of the contract that needs the results.
func (c *crew) applyChecked(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	out, err := c.applyTraced(ctx, f, in)
	c.locateFailures(in, out)
	if err == nil && len(out) == len(in) {
		err = c.learnFrom(ctx, f, in)
	}
	if err == nil && len(out) == len(in) {
		err = c.checkpoint.checkValues(ctx, in, out)
	}
	return out, err
}

// learnFrom stores the columns that a call of a function has changed, before its results leave.
func (c *crew) learnFrom(ctx context.Context, f Function, in []kafka.Fetched) error {
	contract := c.contract.Load()
	if contract == nil || !contract.Needs.Learns {
		return nil
	}
	c.book.mu.Lock()
	defer c.book.mu.Unlock()
	for i := 0; i < len(in) && !TakesDrafts(f); i++ { // nobody can compare the bytes of raw records with rows
		if i == 0 || tableKey(&in[i]) != tableKey(&in[i-1]) {
			c.book.Learn(c.checkpoint.steps[0].ID, tableOf(&in[i]), nil, true)
		}
	}
	var effects []change.EffectNote
	for _, log := range contract.Effects {
		effects = append(effects, log.TakeNews()...)
	}
	return c.checkpoint.learn(ctx, effects)
}
