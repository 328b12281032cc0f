package verify

import (
	"context"
	"database/sql"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
)

// Shortcut predicts the results of simple steps from the source's table, at about the cost of a
// comparison without steps. A row of the copy that equals its prediction is right. All other rows
// pass through the steps, so a wrong prediction raises no alarm.
//
// A column of the results that is neither in Masks nor in Outputs has the table's value.
type Shortcut struct {
	// Masks are computed by the source's server.
	Masks map[string]Mask
	// Evaluate computes the Outputs of a row from the values of its Inputs. An output that it leaves
	// out is NULL. The result is valid until the next call. Optional.
	Evaluate func(ctx context.Context, inputs []sql.RawBytes) (change.Row, Prediction)
	Inputs   []Input
	Outputs  []string
}

// Mask replaces each value of a column but NULL, by Text or by its SHA-256 in hexadecimal digits.
type Mask struct {
	Text string
	Hash bool
}

// Input is a column of the source's table, read as text. Booleans are 0 and 1, and instants are in
// UTC without a zone.
type Input struct {
	Name string
	// Opaque means that the text only tells NULL from other values.
	Opaque bool
}

// Prediction is the fate of a row in the steps.
type Prediction uint8

// The predictions. With Unsure, the row passes through the steps.
const (
	Unsure Prediction = iota
	Written
	Dropped
)

// trialRows is the number of rows on which a Shortcut must agree with the steps before its use.
const trialRows = 200

// openShortcut sets c.predictor if the table is large enough, and its Shortcut passes the trial.
func (c *Comparison) openShortcut(ctx context.Context) error {
	source := c.sides[0]
	if source.Derived == nil {
		return nil
	}
	err := c.patiently(ctx, func() error {
		if source.Derived.Shortcut == nil || source.scanOnly() || c.o.Exact {
			return nil
		}
		hi, err := source.bound(ctx, source.span(c.start.after, nil), trialRows)
		if err != nil || hi == nil {
			return err
		}
		p, err := c.newPredictor(ctx)
		if err != nil || p == nil {
			return source.readerError(err)
		}
		agrees, err := p.agrees(ctx, source.span(c.start.after, hi))
		if agrees {
			c.predictor = p
		}
		return err
	})
	c.sums = c.sums && c.predictor != nil
	return err
}

// agrees compares predictions with the results of the steps. It ignores rows that change meanwhile.
func (p *predictor) agrees(ctx context.Context, where string) (bool, error) {
	before, err := p.rows(ctx, where)
	if err != nil {
		return false, ctx.Err() // the server may lack a function
	}
	actual, err := p.steps.rows(ctx, where, false)
	if err != nil {
		return false, err
	}
	doubts := disagreements(before, actual)
	if len(doubts) == 0 {
		return true, nil
	}
	after, err := p.rows(ctx, where)
	return err == nil && !slices.ContainsFunc(doubts, func(key []string) bool {
		r := before[id(key)]
		return (r == nil || !r.failed) && r.state() == after[id(key)].state()
	}), err
}

// disagreements returns the keys of the predictions that are unsure, or differ from other rows.
func disagreements(predicted, others map[string]*row) (keys [][]string) {
	shared := 0
	for k, r := range predicted {
		other := others[k]
		if shared += b2i(other != nil); r.failed || r.sum != other.state() {
			keys = append(keys, r.key)
		}
	}
	if shared == len(others) {
		return keys
	}
	for k, r := range others {
		if predicted[k] == nil {
			keys = append(keys, r.key)
		}
	}
	return keys
}

// readChunk reads rows of either side. The source's rows need a call of confirm.
func (c *Comparison) readChunk(ctx context.Context, s *side, where string) (map[string]*row, error) {
	if c.predictor != nil && s.at == 0 {
		return c.predictor.rows(ctx, where)
	}
	return s.rows(ctx, where, false)
}

// confirm replaces the predictions that differ from the copy by the results of the steps. where has
// selected the source's rows.
func (c *Comparison) confirm(ctx context.Context, where string, source, copied map[string]*row) error {
	if c.predictor == nil {
		return nil
	}
	steps, doubts := c.sides[0], disagreements(source, copied)
	if c.predictor.Evaluate == nil { // masks drop no rows, so the table lacks these
		doubts = slices.DeleteFunc(doubts, func(key []string) bool { return source[id(key)] == nil })
	}
	if len(doubts) > max(lookupRows, len(source)/2) {
		actual, err := steps.rows(ctx, where, false)
		clear(source)
		maps.Copy(source, actual)
		return err
	}
	for keys := range slices.Chunk(doubts, lookupRows) {
		actual, err := steps.rows(ctx, steps.among(keys), false)
		if err != nil {
			return err
		}
		for _, key := range keys {
			if k := id(key); actual[k] != nil {
				source[k] = actual[k]
			} else {
				delete(source, k)
			}
		}
	}
	return nil
}

// fetchStates is fetch for a caller that only looks for rows of the source that equal the copy's.
func (c *Comparison) fetchStates(ctx context.Context, keys [][]string) (map[string]*row, error) {
	if c.predictor == nil || c.predictor.Evaluate != nil {
		return c.fetch(ctx, c.sides[0], keys)
	}
	return c.fetch(ctx, c.predictor.table, keys)
}

// scansWithShortcut is scans for a source that may have a Shortcut.
func (c *Comparison) scansWithShortcut(ctx context.Context) error {
	if c.o.SkipMoving { // a wrong prediction would look like a change of the source
		return c.scans(ctx)
	}
	if err := c.openShortcut(ctx); err != nil {
		return err
	}
	err := c.scans(ctx)
	undecided := c.report.Pending > 0 && len(c.report.Differences) == 0
	if err != nil || c.predictor == nil || !undecided {
		return err
	}
	// Wrong predictions may have used up the passes.
	c.predictor, c.kept, c.report.Pending, c.report.Moving = nil, keptRows{}, 0, 0
	c.rows.Store(0)
	return c.scans(ctx)
}

// scanPredicted is scan for the source. Only the unsure rows pass through the steps.
func (c *Comparison) scanPredicted(ctx context.Context, each func(*row, []sql.RawBytes)) error {
	p := c.predictor
	for after := []string(nil); ; p.table.share.Advance(c.o.ChunkRows) {
		chunk, isLast, err := c.nextChunk(ctx, p.table, after, c.o.ChunkRows)
		if err != nil {
			return err
		}
		var unsure [][]string
		read := 0
		err = p.read(ctx, chunk, func(r *row, values []sql.RawBytes, fate Prediction) {
			if after, read = r.position(), read+1; fate == Written {
				each(r, values)
			} else if fate == Unsure {
				unsure = append(unsure, r.key)
			}
		})
		if err != nil {
			return err
		}
		for keys := range slices.Chunk(unsure, lookupRows) {
			if err := p.steps.readDerived(ctx, p.steps.among(keys), false, each); err != nil {
				return err
			}
		}
		if err := c.pace(ctx, read); err != nil || isLast(read) {
			return err
		}
	}
}
