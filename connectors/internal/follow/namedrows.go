package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// A comparison can name rows of a copy that no record of the source leads to, such as the results of a
// join or a function. The leader sends their keys in a request.

// locateRows returns the copy of some rows, and those of their keys that it has.
func (g *gate) locateRows(ctx context.Context, rows *guard.Rows) (table string, keys Keys, _ error) {
	if g.f.Shape == tables.History {
		return "", keys, errors.New("the copy is a history")
	}
	deletes := rows.Deletes()
	for i := range deletes {
		name, c, err := g.f.target.Locate(ctx, &deletes[i])
		if err != nil {
			return "", keys, err
		}
		table, keys.Table, keys.Rows = name, c.Table, append(keys.Rows, c.Before)
	}
	if len(keys.Rows) == 0 {
		return "", keys, nil
	}
	if err := g.f.CheckOwner(ctx, table); err != nil {
		return "", keys, err
	}
	exists, err := g.archive.HasKeys(ctx, table, keys, table)
	if err != nil {
		return "", keys, err
	}
	return table, keys.only(exists), nil
}

// keepRows notes rows as kept. rows may be nil.
func (g *gate) keepRows(ctx context.Context, rows *guard.Rows) error {
	if rows == nil {
		return nil
	}
	table, keys, err := g.locateRows(ctx, rows)
	if len(keys.Rows) == 0 || err != nil {
		return err
	}
	if err := g.setKeeps(ctx, table, true); err != nil {
		return err
	}
	return g.archive.SaveKeys(ctx, table, keys, g.f.keptKeys(table))
}

// removeRows saves rows, and deletes them. rows may be nil. Only a user can order that without saving.
func (g *gate) removeRows(ctx context.Context, rows *guard.Rows, mark guard.Mark) error {
	if rows == nil {
		return nil
	}
	table, keys, err := g.locateRows(ctx, rows)
	if len(keys.Rows) == 0 || err != nil {
		return err
	}
	if slices.ContainsFunc(g.f.StatesOf(table), (*State).Loading) {
		return errors.New("the copy is being loaded")
	}
	of := savedFor{table, rows.Table.Database + "." + rows.Table.Name, cmp.Or(mark.Incident, "repair")}
	err = g.saved.add(ctx, of, func(to Destination) error { return g.archive.SaveKeys(ctx, table, keys, to) })
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved && mark.By == guard.ByUser {
		err = nil
	}
	if err != nil {
		return err
	}
	list := g.f.workKeys(table, "removed")
	dropList := func(ctx context.Context) error { return g.dropIfExists(ctx, list.Table) }
	return runSteps(ctx,
		dropList,
		func(ctx context.Context) error { return g.archive.SaveKeys(ctx, table, keys, list) },
		func(ctx context.Context) error {
			return g.f.target.Sweep(ctx, table, Stale{Only: list.Table, TimeUS: time.Now().UnixMicro()})
		},
		dropList)
}
