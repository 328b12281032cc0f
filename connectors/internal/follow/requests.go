package follow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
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
	if err := g.saved.load(ctx); err != nil {
		return err
	}
	for _, table := range r.Undo {
		if err := g.undo(ctx, table); err != nil {
			return fmt.Errorf("cannot put the rows of %s back into %s: %w", table.Name, table.Copy, err)
		}
	}
	for _, name := range r.Discard {
		if err := g.saved.discard(ctx, name); err != nil {
			return fmt.Errorf("cannot drop table %s: %w", name, err)
		}
	}
	for _, s := range g.f.States() {
		if s.Target != "" && slices.Contains(r.Release, s.Name) {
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
	if r.Count {
		return g.saved.countAll(ctx)
	}
	return nil
}

// undo puts saved rows back. It works on a copy of them, because only the rows that differ now may
// become kept rows. They are kept first, so that no repair can follow a crash.
func (g *gate) undo(ctx context.Context, saved guard.SavedTable) error {
	f := g.f
	if err := g.checkUndo(ctx, saved); err != nil {
		return err
	}
	scratch := Destination{Table: f.workKeys(saved.Copy, "undo").Table}
	dropScratch := func(ctx context.Context) error { return g.dropIfExists(ctx, scratch.Table) }
	keep := func(ctx context.Context) error {
		if err := g.setKeeps(ctx, saved.Copy, true); err != nil {
			return err
		}
		return g.archive.SaveAll(ctx, scratch.Table, Stale{}, f.keptKeys(saved.Copy))
	}
	return runSteps(ctx,
		dropScratch,
		func(ctx context.Context) error { return g.archive.SaveAll(ctx, saved.Name, Stale{}, scratch) },
		func(ctx context.Context) error { return g.dropPresent(ctx, scratch.Table, saved) },
		keep,
		func(ctx context.Context) error { return g.archive.Restore(ctx, scratch.Table, saved.Copy) },
		dropScratch)
}

// dropPresent removes the rows that need no undo from a table with rows of saved. A row that a
// delivery has deleted needs none once a later delivery has its key.
func (g *gate) dropPresent(ctx context.Context, table string, saved guard.SavedTable) error {
	rows := Destination{Table: table}
	if saved.Kind == guard.UndeliveredRows {
		rows = g.f.keysIn(table, saved.Copy)
	}
	return g.archive.DropEqual(ctx, rows, saved.Copy)
}

// checkUndo says why a copy cannot take the saved rows.
func (g *gate) checkUndo(ctx context.Context, saved guard.SavedTable) error {
	f := g.f
	if err := f.CheckOwner(ctx, saved.Copy); err != nil {
		return err
	}
	former, err := f.target.Inspect(ctx, saved.Name)
	if err != nil {
		return err
	}
	present, err := f.target.Inspect(ctx, saved.Copy)
	lost, added := columnsBeyond(former, present), columnsBeyond(present, former)
	switch {
	case err != nil:
	case !former.Exists || !present.Exists:
		err = errors.New("one of the tables no longer exists")
	case slices.ContainsFunc(f.StatesOf(saved.Copy), (*State).Loading):
		err = errors.New("the copy is being loaded: wait until that has ended")
	case f.Shape == tables.History:
		err = errors.New("the copy is a history, which still has the former versions")
	case present.Keyless || slices.Contains(present.Columns, contract.RowColumn):
		err = errors.New("the table has no key, so the next repair would remove the rows again: " +
			"insert them at the source")
	case len(lost) > 0 && len(added) > 0:
		err = fmt.Errorf("the copy has column %s, but no longer %s: if that was a rename, rename the column in "+
			"the saved table too, otherwise drop it there", added[0], lost[0])
	}
	return err
}

// columnsBeyond returns the columns of a table that another one lacks, apart from the sink's own.
func columnsBeyond(table, other Copy) []string {
	return slices.DeleteFunc(slices.Clone(table.Columns), func(name string) bool {
		return name == StampColumn || slices.Contains(other.Columns, name)
	})
}
