package follow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/pipeline/guard"
)

// serveRequest carries out a guard.Request. A transactional target calls FinishRequest itself.
func (f *Follower) serveRequest(ctx context.Context, text string) error {
	var r guard.Request
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return fmt.Errorf("cannot read the request for saved rows: %w", err)
	}
	if f.gate == nil {
		return errors.New("the sink saves no rows")
	}
	f.committed, f.marks.written = nil, true
	if err := f.gate.serve(ctx, r); err != nil {
		f.gate.forget()
		return err
	}
	if f.transactional() {
		return nil
	}
	return f.FinishRequest(ctx)
}

// afterCommit delays a change of the notes until the request's changes of the target are durable.
func (f *Follower) afterCommit(store step) { f.committed = append(f.committed, store) }

// FinishRequest notes the results of a connectors.SavedRowsRequest. A transactional target calls it
// after its commit.
func (f *Follower) FinishRequest(ctx context.Context) error {
	steps := f.committed
	f.committed = nil
	return runSteps(ctx, steps...)
}

func (g *gate) serve(ctx context.Context, r guard.Request) error {
	g.positions = r.Positions
	if err := g.saved.load(ctx); err != nil {
		return err
	}
	for _, table := range r.Adopt {
		if _, err := g.adopt(ctx, table); err != nil {
			return fmt.Errorf("cannot take over table %s: %w", table.Name, err)
		}
	}
	for _, table := range r.Undo {
		if err := g.serveUndo(ctx, table); err != nil {
			return fmt.Errorf("cannot put the rows of %s back into %s: %w", table.Name, table.Copy, err)
		}
	}
	for _, name := range r.Discard {
		if err := g.saved.discard(ctx, name); err != nil {
			return fmt.Errorf("cannot drop table %s: %w", name, err)
		}
	}
	for _, s := range g.f.States() {
		// Rows return by an undo or after a move, also while a comparison runs. Without their keys,
		// the next repair would remove them.
		asOf, isCompared := r.ReleaseAsOf[s.Name]
		isOutdated := isCompared && g.hasKeptSince(s.Target, asOf)
		if s.Target != "" && slices.Contains(r.Release, s.Name) && !isOutdated {
			if err := g.release(ctx, s.Target); err != nil {
				return fmt.Errorf("cannot end the keeping of rows in %s: %w", s.Target, err)
			}
		}
	}
	if err := g.keepRows(ctx, r.Keep); err != nil {
		return fmt.Errorf("cannot keep the rows: %w", err)
	}
	if err := g.removeRows(ctx, r.Remove, guard.ParseMark(r.Mark)); err != nil {
		return fmt.Errorf("cannot delete the rows: %w", err)
	}
	if r.Check {
		if err := g.saved.checkAll(ctx); err != nil {
			return err
		}
	}
	if r.Count || r.Check {
		return g.saved.countAll(ctx)
	}
	return nil
}

// serveUndo notes the result of an undo with its table, where the leader finds it.
func (g *gate) serveUndo(ctx context.Context, saved guard.SavedTable) error {
	saved, err := g.adopt(ctx, saved)
	if err != nil {
		return err
	}
	result, err := g.undo(ctx, saved)
	if err != nil {
		return err
	}
	saved.Undo, saved.Unkept = result, false
	g.f.afterCommit(func(ctx context.Context) error { return g.saved.store(ctx, saved, true) })
	return nil
}
