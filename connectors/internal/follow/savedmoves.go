package follow

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// Saved and kept rows belong to a table, whatever happens to its name, columns and key. A saved
// table keeps its own name, and its note says which copy it belongs to. Kept rows that cannot stay
// in place are carried: they wait in a saved table, and return when the copy has its new form.

// followName gives the saved tables of a state's former copy and name to the event's.
func (e saver) followName(ctx context.Context) error {
	s := e.s
	if !e.isActive() || s.Target == "" || s.Target == e.table && s.Name == e.Name {
		return nil
	}
	isAlone := len(e.peers()) == 0
	return e.f.gate.saved.edit(ctx, s.Target, func(saved *guard.SavedTable) {
		if isAlone || saved.Table == s.Name && s.Target == e.table {
			saved.Copy, saved.Table = e.table, e.Name
		}
	})
}

// inherit gives the event's table the saved and kept rows of the table whose name it takes. An
// online migration ends with such a swap, and then drops the former table.
func (e saver) inherit(ctx context.Context) error {
	f := e.f
	if !e.isActive() || e.isLimited() { // the rows of a restored source stay in the table
		return nil
	}
	former, holders := f.byFormer[e.table], f.holders(e.table, e.s)
	isSwapped := former != nil && former != e.s && former.Naming.Former == e.table && e.hasSameSource(former) &&
		e.timeMS()-former.Naming.FormerMS <= swapWindow.Milliseconds()
	switch {
	case len(holders) == 1 && successor(e).succeeds(holders[0]):
		former = holders[0]
	case len(holders) > 0:
		return nil
	case !isSwapped || former.Target == "":
		e.inherits = true // a dropped table may have left saved rows
		return f.gate.saved.edit(ctx, e.table, func(saved *guard.SavedTable) {
			saved.Carried = saved.Carried && time.Since(time.UnixMilli(saved.BeganUnixMS)) <= swapWindow
		})
	}
	e.inherits, e.inheritsOtherKey = true, !slices.Equal(former.Layout.Key, e.layout.Key)
	if err := f.gate.carry(ctx, former.Target, e.carriedTo(e.table)); err != nil {
		return err
	}
	return f.gate.saved.edit(ctx, former.Target, func(saved *guard.SavedTable) {
		saved.Copy, saved.Table = e.table, e.Name
	})
}

func (e saver) carriedTo(copyName string) savedFor {
	return savedFor{copyName, e.Name, "carried " + e.asideName("", e.s)}
}

// carry saves the kept rows of a table for their return to a copy, and ends their keeping in that
// table.
func (g *gate) carry(ctx context.Context, from string, to savedFor) error {
	if keeps, err := g.keeps(ctx, from); !keeps || err != nil {
		return err
	}
	present, err := g.f.target.Inspect(ctx, from)
	if err == nil && present.HasRows {
		err = g.saved.add(ctx, to, func(into Destination) error {
			note := g.saved.known[into.Table]
			note.Carried = true
			if err := g.saved.store(ctx, note, true); err != nil {
				return err
			}
			return g.archive.SaveAll(ctx, from, Stale{Only: g.f.keptName(from)}, into)
		})
	}
	if _, isUnsaved := errors.AsType[unsavedError](err); err != nil && !isUnsaved {
		return err
	}
	return g.release(ctx, from)
}

// canReturn reports whether a copy is ready for carried rows. An empty one may still wait for its
// load.
func (g *gate) canReturn(ctx context.Context, copyName string) (bool, error) {
	states := g.f.StatesOf(copyName)
	isBusy := func(s *State) bool { return s.Loading() || s.Todo.AddKey || s.Dropped }
	if len(states) == 0 || slices.ContainsFunc(states, isBusy) {
		return false, nil
	}
	present, err := g.f.target.Inspect(ctx, copyName)
	return present.HasRows || states[0].Ended.ID != "", err
}

// returnCarried puts carried rows back if their copy is ready. Those that it refuses stay saved.
func (g *gate) returnCarried(ctx context.Context, saved *guard.SavedTable) error {
	if !saved.Carried {
		return nil
	}
	if isReady, err := g.canReturn(ctx, saved.Copy); !isReady || err != nil {
		return err
	}
	err := g.checkUndo(ctx, *saved)
	if err == nil {
		err = g.saved.attempt(ctx, saved.Name, func() error {
			_, err := g.undo(ctx, *saved)
			return err
		})
	}
	if err != nil && isLasting(ctx, err) {
		g.f.tc.Logger.Warn("kept rows do not fit their table any more, and stay saved", "table", saved.Name, "err", err)
		err = nil
	}
	saved.Carried = err != nil
	return err
}

// finishMoves fits inherited tables to the copy, and asks for the count that returns carried rows.
func (e saver) finishMoves(ctx context.Context) error {
	if !e.isActive() {
		return nil
	}
	if e.inherits && !e.Approximate {
		change := Conversion{Table: e.s.Aliased(e.row.Table), Rekey: e.inheritsOtherKey}
		for i, c := range e.layout.Columns {
			if c.Type != "" {
				change.Columns = append(change.Columns, i)
			}
		}
		if err := e.convertSaved(ctx, change); err != nil {
			return err
		}
	}
	return e.f.gate.saved.edit(ctx, e.table, func(saved *guard.SavedTable) {
		saved.Uncounted = saved.Uncounted || saved.Carried && e.Kind != connectors.TableReloadBegun
	})
}

// changeSaved applies a step to the saved tables of the event's copy, and to the tables beside
// them. It returns the saved tables for which a step has failed. They must not suspend the copy.
func (e saver) changeSaved(ctx context.Context, step func(table string, found Copy) error) (failed []string, _ error) {
	if !e.isActive() {
		return nil, nil
	}
	if err := e.f.gate.saved.load(ctx); err != nil {
		return nil, err
	}
	for _, saved := range e.f.gate.saved.of(e.table) {
		if saved.Whole { // the rows of a replaced table stay as they are
			continue
		}
		for _, table := range []string{saved.Name, e.f.changedName(saved.Name), e.f.baselineName(saved.Name)} {
			found, err := e.f.target.Inspect(ctx, table)
			if err == nil && found.Exists {
				err = step(table, found)
			}
			if err != nil && !isLasting(ctx, err) {
				return nil, err
			} else if err != nil {
				e.f.tc.Logger.Warn("saved rows cannot follow a change of their table", "table", table, "err", err)
				failed = append(failed, saved.Name)
				break
			}
		}
	}
	return failed, nil
}

// renameBeside renames a column in the kept keys and the saved rows of the event's copy.
func (e saver) renameBeside(ctx context.Context, m tables.Move) error {
	rename := func(table string, found Copy) error {
		if !slices.Contains(found.Columns, m.From) || slices.Contains(found.Columns, m.To) {
			return nil
		}
		return e.f.target.RenameColumn(ctx, table, m.From, m.To)
	}
	if _, err := e.changeSaved(ctx, rename); err != nil {
		return err
	}
	return e.changeKept(ctx, func(kept string) error {
		found, err := e.f.target.Inspect(ctx, kept)
		if err != nil {
			return err
		}
		return rename(kept, found)
	})
}

// fillSaved gives the saved rows the default of an added column, like all older rows.
func (e saver) fillSaved(ctx context.Context, c *record.Column) error {
	if Default(c).IsNull() || sharder(e).merged() {
		return nil
	}
	_, err := e.changeSaved(ctx, func(table string, found Copy) error {
		src := *e.s.Aliased(e.row.Table)
		keep := func(at int) bool {
			name := src.Columns[at].Name
			return name == c.Name || slices.Contains(src.Key, at) || slices.Contains(found.Columns, name)
		}
		narrow, _ := project(&src, keep)
		if err := e.f.target.Ensure(ctx, table, &record.ChangeEvent{Table: narrow}); err != nil {
			return err
		}
		return e.f.target.Fill(ctx, table, c, Shard{})
	})
	return err
}

// noteDropped follows the drop of a column. Saved rows keep its values, and baselines equal the
// copy.
func (e saver) noteDropped(ctx context.Context, column string) error {
	if !e.isActive() {
		return nil
	}
	isBaseline := func(table string) bool {
		return slices.ContainsFunc(e.f.gate.saved.of(e.table), func(saved guard.SavedTable) bool {
			return e.f.baselineName(saved.Name) == table
		})
	}
	_, err := e.changeSaved(ctx, func(table string, found Copy) error {
		if !isBaseline(table) || !slices.Contains(found.Columns, column) {
			return nil
		}
		return e.f.target.DropColumn(ctx, table, column)
	})
	if err != nil {
		return err
	}
	return e.f.gate.saved.edit(ctx, e.table, func(saved *guard.SavedTable) { saved.Dropped += "," + column })
}

// convertBeside precedes a conversion of the copy. Kept keys cannot become other keys, so their
// rows are carried.
func (e saver) convertBeside(ctx context.Context, change Conversion) error {
	if change.Adopted || !e.isActive() {
		return nil
	}
	ofKey := change
	ofKey.Columns = slices.DeleteFunc(slices.Clone(change.Columns), func(at int) bool {
		return !slices.Contains(change.Table.Key, at)
	})
	err := e.changeKept(ctx, func(kept string) (err error) {
		if change.Rekey {
			return e.f.gate.carry(ctx, e.s.Target, e.carriedTo(e.table))
		}
		if len(ofKey.Columns) > 0 {
			_, err = e.f.target.Convert(ctx, kept, ofKey)
		}
		return err
	})
	if err != nil {
		return err
	}
	change.Rekey = change.Rekey && e.s.Todo.Rekey // a cleared copy also gets the same key again
	return e.convertSaved(ctx, change)
}

var errMisfit = errors.New("its rows do not fit the new types or key")

// convertSaved never loses a saved value. A table that cannot take the new key becomes a Misfit.
func (e saver) convertSaved(ctx context.Context, change Conversion) error {
	change.Lossless, change.Irreplaceable = true, true
	src := change.Table
	isKey := func(at int) bool { return slices.Contains(src.Key, at) }
	failed, err := e.changeSaved(ctx, func(table string, found Copy) error {
		lacks := func(at int) bool { return !e.f.Schemaless && !slices.Contains(found.Columns, src.Columns[at].Name) }
		if slices.ContainsFunc(src.Key, lacks) || !src.HasKey() {
			return errMisfit
		}
		own := change
		own.Columns = slices.DeleteFunc(slices.Clone(change.Columns), lacks)
		lost, err := e.f.target.Convert(ctx, table, own)
		if lost && err == nil {
			// The saved values keep their type if they do not fit the new one. Only the key must
			// follow.
			own.Columns = slices.DeleteFunc(own.Columns, func(at int) bool { return !isKey(at) })
			if own.Rekey || len(own.Columns) > 0 {
				return e.convertAfterTrial(ctx, table, own)
			}
		}
		return err
	})
	if err != nil || !change.Rekey && !slices.ContainsFunc(change.Columns, isKey) {
		return err
	}
	return e.f.gate.saved.edit(ctx, e.table, func(saved *guard.SavedTable) {
		saved.Misfit = saved.Misfit || slices.Contains(failed, saved.Name)
	})
}

// convertAfterTrial converts a table if a copy of it keeps all rows and values. Some targets refuse
// any other key as a lossless change.
func (e saver) convertAfterTrial(ctx context.Context, table string, change Conversion) error {
	target, trial := e.f.target, e.f.workKeys(e.table, "trial").Table
	change.Lossless = false
	if err := target.CopyRows(ctx, table, trial, Shard{}); err != nil {
		return err
	}
	lost, errConvert := target.Convert(ctx, trial, change)
	before, errBefore := target.Count(ctx, table, Stale{}, nil)
	after, errAfter := target.Count(ctx, trial, Stale{}, nil)
	if err := cmp.Or(errConvert, errBefore, errAfter, target.DropTable(ctx, trial)); err != nil {
		return err
	}
	if lost || after.Rows != before.Rows {
		return errMisfit
	}
	_, err := target.Convert(ctx, table, change)
	return err
}

// adopt takes over a saved table of an earlier connector, whose notes this one lacks. The edit that
// has replaced the connector may have given the copy another name.
func (g *gate) adopt(ctx context.Context, saved guard.SavedTable) (guard.SavedTable, error) {
	if own, isKnown := g.saved.known[saved.Name]; isKnown {
		return own, nil
	}
	states := g.f.others(nil, func(s *State) bool { return s.Name == saved.Table && s.Target != "" && !s.Dropped })
	if len(states) > 0 && len(g.f.StatesOf(saved.Copy)) == 0 {
		to := savedFor{states[0].Target, saved.Table, "carried " + saved.Copy}
		if err := g.carry(ctx, saved.Copy, to); err != nil {
			return saved, err
		}
		saved.Copy = states[0].Target
	}
	exists, err := g.exists(ctx, saved)
	if err != nil {
		return saved, err
	}
	if !exists {
		saved.Gone, saved.Rows, saved.Uncounted = true, 0, false
	}
	return saved, g.saved.store(ctx, saved, true)
}
