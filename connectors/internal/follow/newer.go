package follow

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file gathers the evidence for guard.UndoRule: the saved keys that the log changes, and the
// rows that an incident has left in the copy.

func (f *Follower) changedName(saved string) string  { return f.rename(saved, guard.ChangedName) }
func (f *Follower) baselineName(saved string) string { return f.rename(saved, guard.BaselineName) }

func isWatched(table guard.SavedTable) bool { return table.UndoRule().Logged && !table.Gone }

// noteLogged notes the saved keys that a batch's changes from the log will write. It runs after the
// batch's own rows are saved: a restored source replaces a row by giving its key to a new one.
func (g *gate) noteLogged(ctx context.Context, records []record.Record) error {
	all, err := g.loggedChanges(ctx, records)
	if err != nil {
		return err
	}
	for _, a := range all {
		keys := a.keys.narrowed()
		keys.Copy = a.table
		for _, saved := range g.saved.of(a.table) {
			if !isWatched(saved) {
				continue
			}
			err := g.saved.attempt(ctx, saved.Name, func() error { return g.noteChanged(ctx, saved, keys) })
			// The log must not wait for saved rows. The baseline still shows the changed values.
			if _, isUnsaved := errors.AsType[unsavedError](err); err != nil && !isUnsaved {
				return blame(ctx, records, a.records[0], tables.OfTable(a.table, err))
			}
		}
	}
	return nil
}

// loggedChanges returns the keys that the log changes in the copies with watched tables.
func (g *gate) loggedChanges(ctx context.Context, records []record.Record) (all []*admission, _ error) {
	// A history can have saved rows, but no undo. Its key is also wider than that of the log.
	if g.f.Shape == tables.History || g.saved.known != nil && len(g.saved.watched) == 0 {
		return nil, nil
	}
	type kind struct {
		topic string
		table *record.Table
	}
	known, unwatched := map[kind]*admission{}, map[kind]bool{}
	for i := range records {
		r := &records[i]
		if mark, _ := markOf(r); r.Value == nil || mark.By != guard.ByLog {
			continue
		}
		if err := g.saved.load(ctx); err != nil || len(g.saved.watched) == 0 {
			return nil, err
		}
		id := kind{topic: r.Topic}
		if c, isChange := r.Value.(*record.ChangeEvent); isChange {
			id.table = c.Table
		}
		if id.table != nil && unwatched[id] {
			continue
		}
		table, c, err := g.locate(ctx, r)
		if err != nil {
			return nil, err
		}
		if c == nil {
			continue
		}
		if !g.saved.watched[table] || !c.Table.HasKey() {
			unwatched[id] = true
			continue
		}
		a := known[id]
		if a == nil || a.table != table || a.keys.Table != c.Table {
			a = &admission{table: table, keys: Keys{Table: c.Table}}
			known[id], all = a, append(all, a)
		}
		a.add(i, c)
	}
	return slices.DeleteFunc(all, func(a *admission) bool { return len(a.records) == 0 }), nil
}

// noteChanged copies whole rows, so that they can follow a change of the key.
func (g *gate) noteChanged(ctx context.Context, saved guard.SavedTable, keys Keys) error {
	isSaved, err := g.archive.HasKeys(ctx, saved.Copy, keys, saved.Name)
	if err != nil || !slices.Contains(isSaved, true) {
		return err
	}
	// A row that changes often must not cost a write each time.
	keys, changed := keys.only(isSaved), g.f.changedName(saved.Name)
	isNoted, err := g.archive.HasKeys(ctx, saved.Copy, keys, changed)
	if err != nil || !slices.Contains(isNoted, false) {
		return err
	}
	if err := g.f.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	return g.archive.SaveKeys(ctx, saved.Name, keys, Destination{Table: changed})
}

// noteEmptied counts a truncation as a newer change of all saved rows of a copy.
func (g *gate) noteEmptied(ctx context.Context, copyName string, shard Shard) error {
	if err := g.saved.load(ctx); err != nil {
		return err
	}
	for _, saved := range g.saved.of(copyName) {
		exists, err := g.archive.HasTable(ctx, saved.Name)
		if err == nil && exists && isWatched(saved) {
			changed := Destination{Table: g.f.changedName(saved.Name)}
			err = g.archive.SaveAll(ctx, saved.Name, Stale{Shard: shard}, changed)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// takeBaseline notes the copy's rows for the keys of a saved table, unless it has noted them
// before.
func (g *gate) takeBaseline(ctx context.Context, saved *guard.SavedTable) error {
	if !saved.NeedsBaseline() || g.isLoading(saved.Copy) {
		return nil
	}
	present, err := g.f.target.Inspect(ctx, saved.Copy)
	if err != nil || !present.Exists || g.checkShape(present) != nil {
		return err
	}
	to := Destination{Table: g.f.baselineName(saved.Name)}
	err = g.saved.attempt(ctx, to.Table, func() error {
		return g.archive.SaveAll(ctx, saved.Copy, Stale{Only: saved.Name}, to)
	})
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved {
		return nil
	}
	saved.HasBaseline = err == nil
	return err
}

func (g *gate) isLoading(copyName string) bool {
	return slices.ContainsFunc(g.f.StatesOf(copyName), (*State).Loading)
}
