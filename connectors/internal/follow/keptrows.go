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
	of := savedFor{a.table, a.keys.Table.Database + "." + a.keys.Table.Name, guard.KeptIncident(time.Now())}
	err = g.saved.add(ctx, of, func(to Destination) error {
		return g.archive.SaveKeys(ctx, a.table, a.keys.only(isKept), to)
	})
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved {
		return nil
	}
	return err
}

// releaseReplaced ends the keeping of the rows that saveReplacedKept has put into a table. Otherwise
// their keys would hide later damage.
func (g *gate) releaseReplaced(ctx context.Context, saved guard.SavedTable) error {
	if saved.Kind != guard.ReplacedKeptRows {
		return nil
	}
	for _, name := range []string{saved.Name, g.f.keptName(saved.Copy)} {
		if exists, err := g.archive.HasTable(ctx, name); !exists || err != nil {
			return err
		}
	}
	return g.archive.DropEqual(ctx, g.f.keptKeys(saved.Copy), saved.Name)
}
