package follow

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/pipeline/guard"
)

// A user can keep rows that differ from the source. A table beside the copy has their keys.

// keeps reports whether a copy has a table of kept rows.
func (g *gate) keeps(ctx context.Context, table string) (bool, error) {
	if exists, known := g.hasKept[table]; known {
		return exists, nil
	}
	exists, err := g.archive.HasTable(ctx, g.f.keptName(table))
	if err == nil {
		g.hasKept[table] = exists
	}
	return exists, err
}

// setKeeps stores whether a copy may have kept rows.
func (g *gate) setKeeps(ctx context.Context, table string, keeps bool) error {
	delete(g.hasKept, table)
	if keeps {
		if err := g.pointToKept(ctx, table); err != nil {
			return err
		}
		// No comparison that has begun before the commit can see the rows.
		g.f.afterCommit(func(ctx context.Context) error { return g.pointToKept(ctx, table) })
	}
	for _, s := range g.f.StatesOf(table) {
		if s.Continuity.Keeps == keeps {
			continue
		}
		s.Continuity.Keeps = keeps
		if err := g.f.save(ctx, s); err != nil {
			s.Continuity.Keeps = !keeps
			return err
		}
	}
	return nil
}

// pointToKept notes a guard.KeptPointer with the present time. A check of the saved tables removes it
// when the keeping has ended.
func (g *gate) pointToKept(ctx context.Context, table string) error {
	sources := g.f.sourcesOf(table)
	if err := g.saved.load(ctx); err != nil {
		return err
	}
	if len(sources) == 0 {
		return nil
	}
	pointer := guard.SavedTable{
		Name: g.f.workKeys(table, "pointer "+g.f.tc.Connector).Table, Copy: table, Table: sources[0],
		Kind: guard.KeptPointer, Whole: true,
	}
	notes := g.saved.of(table)
	if at := slices.IndexFunc(notes, isPointer); at >= 0 {
		pointer = notes[at]
	}
	pointer.BeganUnixMS = time.Now().UnixMilli()
	return g.saved.store(ctx, pointer, true)
}

// hasKeptSince reports whether a copy has got further kept rows since a time in Unix milliseconds.
func (g *gate) hasKeptSince(table string, unixMS int64) bool {
	return slices.ContainsFunc(g.saved.of(table), func(note guard.SavedTable) bool {
		return isPointer(note) && note.BeganUnixMS >= unixMS
	})
}

func isPointer(table guard.SavedTable) bool { return table.Kind == guard.KeptPointer && !table.Gone }

// release ends the keeping of a copy's rows.
func (g *gate) release(ctx context.Context, table string) error {
	if keeps, err := g.keeps(ctx, table); !keeps || err != nil {
		return err
	}
	delete(g.hasKept, table)
	if err := g.f.target.DropTable(ctx, g.f.keptName(table)); err != nil {
		return err
	}
	return g.setKeeps(ctx, table, false)
}

// saveReplacedKept saves the kept rows that the log is about to replace. A target cannot remove their
// keys within a batch, so releaseReplaced does that later. The log goes ahead if saving is impossible.
func (g *gate) saveReplacedKept(ctx context.Context, a *admission) error {
	isKept, err := g.archive.HasKeys(ctx, a.table, a.keys, g.f.keptName(a.table))
	if err != nil || !slices.Contains(isKept, true) {
		return err
	}
	return g.saveKept(ctx, a.table, a.keys.Table.Database+"."+a.keys.Table.Name, func(to Destination) error {
		return g.archive.SaveKeys(ctx, a.table, a.keys.only(isKept), to)
	})
}

// KeptTable returns the table with the keys of a copy's kept rows, or "" if there is none.
func (f *Follower) KeptTable(ctx context.Context, table string) (string, error) {
	if f.gate == nil {
		return "", nil
	}
	if keeps, err := f.gate.keeps(ctx, table); !keeps || err != nil {
		return "", err
	}
	return f.keptName(table), nil
}

// SaveDisplaced saves kept rows that stand in the way of a row of the source, as in a unique index.
// The sink then deletes them. save copies them to a table as Archive.SaveKeys does.
func (f *Follower) SaveDisplaced(ctx context.Context, table string, save func(Destination) error) error {
	if err := f.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	source := table
	if names := f.sourcesOf(table); len(names) > 0 {
		source = names[0]
	}
	return f.gate.saveKept(ctx, table, source, save)
}

func (g *gate) saveKept(ctx context.Context, table, source string, save func(Destination) error) error {
	err := g.saved.add(ctx, savedFor{table, source, guard.KeptIncident(time.Now())}, save)
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved {
		return nil
	}
	return err
}

// releaseReplaced ends the keeping of the rows that saveReplacedKept has put into a table. Otherwise
// their keys would hide later damage.
func (g *gate) releaseReplaced(ctx context.Context, saved guard.SavedTable) error {
	if saved.Kind != guard.ReplacedKeptRows || saved.Misfit {
		return nil
	}
	return g.subtract(ctx, g.f.keptKeys(saved.Copy), saved.Name)
}
