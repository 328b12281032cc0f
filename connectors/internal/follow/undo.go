package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// undoer puts the rows of one saved table back, as its guard.UndoRule allows. Targets can only copy
// and subtract whole tables, so it works on copies of the saved rows.
type undoer struct {
	*gate
	table guard.SavedTable
	rule  guard.UndoRule
	// wanted begins with the rows that differ from the copy, and ends with those that have stayed
	// out.
	// allowed has the rows that go back, and scratch the keys for one subtraction.
	wanted, allowed, scratch string
	result                   guard.UndoResult
}

// undo can be repeated after a crash, and at any later time.
func (g *gate) undo(ctx context.Context, saved guard.SavedTable) (guard.UndoResult, error) {
	if err := g.checkUndo(ctx, saved); err != nil {
		return guard.UndoResult{}, err
	}
	work := func(purpose string) string { return g.f.workKeys(saved.Copy, purpose).Table }
	u := &undoer{
		gate: g, table: saved, rule: saved.UndoRule(),
		wanted: work("wanted"), allowed: work("undo"), scratch: work("scratch"),
	}
	err := runSteps(ctx, u.dropWork, u.findWanted, u.leaveOutNewer, u.putBack, u.nameRest, u.dropWork)
	return u.result, err
}

func (u *undoer) dropWork(ctx context.Context) error {
	return u.dropIfExists(ctx, u.wanted, u.allowed, u.scratch)
}

// findWanted leaves out the rows that the copy has, because only rows that differ may become kept
// rows. Carried rows have been kept before.
func (u *undoer) findWanted(ctx context.Context) error {
	wanted := Destination{Table: u.wanted}
	if err := u.archive.SaveAll(ctx, u.table.Name, Stale{}, wanted); err != nil || u.table.Carried {
		return err
	}
	return u.subtract(ctx, wanted, u.table.Copy)
}

func (u *undoer) leaveOutNewer(ctx context.Context) (err error) {
	if err := u.copyAll(ctx, u.wanted, Destination{Table: u.allowed}); err != nil {
		return err
	}
	var newer []string
	if u.rule.All {
		newer = append(newer, u.table.Name)
	}
	if u.rule.Present {
		newer = append(newer, u.table.Copy)
	}
	if u.rule.Logged {
		newer = append(newer, u.f.changedName(u.table.Name))
	}
	for _, other := range newer {
		if err := u.subtract(ctx, u.keysOf(u.allowed), other); err != nil {
			return err
		}
	}
	if u.rule.Differing {
		return runSteps(ctx, u.leaveOutWritten, u.leaveOutDeleted)
	}
	return nil
}

// leaveOutWritten leaves out the keys whose present rows are not those of the baseline.
func (u *undoer) leaveOutWritten(ctx context.Context) error {
	if exists, err := u.archive.HasTable(ctx, u.allowed); !exists || err != nil {
		return err
	}
	written := Destination{Table: u.scratch}
	if err := u.archive.SaveAll(ctx, u.table.Copy, Stale{Only: u.allowed}, written); err != nil {
		return err
	}
	if err := u.subtract(ctx, written, u.f.baselineName(u.table.Name)); err != nil {
		return err
	}
	return u.leaveOutScratch(ctx)
}

// leaveOutDeleted leaves out the keys that the baseline has, and the copy no longer.
func (u *undoer) leaveOutDeleted(ctx context.Context) error {
	if err := u.copyAll(ctx, u.f.baselineName(u.table.Name), Destination{Table: u.scratch}); err != nil {
		return err
	}
	if err := u.subtract(ctx, u.keysOf(u.scratch), u.table.Copy); err != nil {
		return err
	}
	return u.leaveOutScratch(ctx)
}

func (u *undoer) leaveOutScratch(ctx context.Context) error {
	if err := u.subtract(ctx, u.keysOf(u.allowed), u.scratch); err != nil {
		return err
	}
	return u.dropIfExists(ctx, u.scratch)
}

// putBack keeps the rows before it writes them, so that no repair can follow a crash.
func (u *undoer) putBack(ctx context.Context) error {
	if allowed, err := u.f.target.Inspect(ctx, u.allowed); !allowed.HasRows || err != nil {
		return err
	}
	kept := u.f.keptKeys(u.table.Copy)
	if err := u.setKeeps(ctx, u.table.Copy, true); err != nil {
		return err
	}
	// The target may refuse some rows. Their keys must not stay kept, unless they have been before.
	if err := u.copyAll(ctx, u.allowed, Destination{Table: u.scratch}); err != nil {
		return err
	}
	if err := u.subtract(ctx, u.keysOf(u.scratch), kept.Table); err != nil {
		return err
	}
	if err := u.archive.SaveAll(ctx, u.allowed, Stale{}, kept); err != nil {
		return err
	}
	refused, err := u.restore(ctx, u.allowed, u.table.Copy)
	if err != nil {
		return err
	}
	u.result.Refused = refused
	if refused > 0 {
		if err := u.subtract(ctx, u.keysOf(u.scratch), u.allowed); err != nil {
			return err
		}
		if err := u.subtract(ctx, kept, u.scratch); err != nil {
			return err
		}
	}
	return u.subtract(ctx, u.keysOf(u.wanted), u.allowed)
}

// nameRest counts the rows that have stayed out.
func (u *undoer) nameRest(ctx context.Context) error {
	if exists, err := u.archive.HasTable(ctx, u.wanted); !exists || err != nil {
		return err
	}
	var key []string
	for _, name := range u.keysOf(u.wanted).Key {
		if !slices.Contains(key, name) { // each shard has the key
			key = append(key, name)
		}
	}
	rest, err := u.f.target.Count(ctx, u.wanted, Stale{Examples: guard.NamedKeys}, key)
	u.result.Newer, u.result.Keys = max(0, rest.Rows-u.result.Refused), printKeys(rest.Keys)
	return err
}

func (u *undoer) keysOf(table string) Destination { return u.f.keysIn(table, u.table.Copy) }

// copyAll is Archive.SaveAll for a table that may be missing. Some targets create no empty table.
func (g *gate) copyAll(ctx context.Context, from string, to Destination) error {
	if exists, err := g.archive.HasTable(ctx, from); !exists || err != nil {
		return err
	}
	return g.archive.SaveAll(ctx, from, Stale{}, to)
}

// subtract is Archive.DropEqual for tables that may be missing.
func (g *gate) subtract(ctx context.Context, from Destination, other string) error {
	for _, name := range []string{from.Table, other} {
		if exists, err := g.archive.HasTable(ctx, name); !exists || err != nil {
			return err
		}
	}
	return g.archive.DropEqual(ctx, from, other)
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
	if err != nil {
		return err
	}
	isDropped := func(name string) bool { return slices.Contains(strings.Split(saved.Dropped, ","), name) }
	lost, added := slices.DeleteFunc(columnsBeyond(former, present), isDropped), columnsBeyond(present, former)
	switch {
	case g.mixesVersions(saved.Copy):
		return errors.New("several tables write to the copy without a shard column, so the rows' versions could " +
			"hide later changes: insert them at the source")
	case !former.Exists || !present.Exists:
		return errors.New("one of the tables no longer exists")
	case g.isLoading(saved.Copy):
		return errors.New("the copy is being loaded: wait until that has ended")
	case saved.Misfit:
		return errors.New("the rows do not fit the table's new key: insert them at the source")
	case len(lost) > 0 && len(added) > 0:
		return fmt.Errorf("the copy has column %s, but no longer %s: if that was a rename, rename the column in "+
			"the saved table too, otherwise drop it there", added[0], lost[0])
	}
	return g.checkShape(present)
}

// checkShape says why a copy can never keep rows by their keys.
func (g *gate) checkShape(present Copy) error {
	switch {
	case g.f.Shape == tables.History:
		return errors.New("the copy is a history, which still has the former versions")
	case present.Keyless || slices.Contains(present.Columns, contract.RowColumn):
		return errors.New("the table has no key, so the next repair would remove the rows again: " +
			"insert them at the source")
	}
	return nil
}

// columnsBeyond returns the columns of a table that another one lacks, apart from the sink's own.
func columnsBeyond(table, other Copy) []string {
	return slices.DeleteFunc(slices.Clone(table.Columns), func(name string) bool {
		return name == StampColumn || slices.Contains(other.Columns, name)
	})
}
