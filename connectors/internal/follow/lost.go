package follow

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// CheckAddition returns an error if a user has dropped the table or column that the sink is about to create for a row.
// Older rows would silently lack their values. column is empty for a new table.
func (f *Follower) CheckAddition(table, column string) error {
	if f.inEvent {
		return nil
	}
	for _, s := range f.StatesOf(table) {
		switch {
		case !s.Complete || s.Dropped:
		case column == "":
			return ErrLost(table, "no longer exists")
		case columnOf(s.Layout, column).Type != "" && !f.LeavesOut:
			return ErrLost(table, "no longer has column "+column)
		}
	}
	return nil
}

// NoteWidening is called after a sink has widened a column for a row's type. If the last event had the
// same type, a user has narrowed the column since, which may have changed its values.
func (f *Follower) NoteWidening(ctx context.Context, table string, src *record.Table, column int) error {
	if f.inEvent {
		return nil
	}
	now := columnOf(tables.LayoutOf(src, nil), src.Columns[column].Name)
	for _, s := range f.StatesOf(table) {
		if s.Complete && !s.Dropped && now.Type != "" && columnOf(s.Layout, now.Name).Type == now.Type {
			s.Differ("column " + now.Name + " was narrowed in the target")
			if err := f.save(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// ErrLost returns the error of a copy that a user has damaged. what completes "table t …".
func ErrLost(table, what string) error {
	err := tables.Errorf(table, "table %s %s: reload its source table", table, what)
	return connectors.WithCode(err, connectors.CodeCopyDiffers, connectors.ActionReload)
}

// noteLosses stores a flaw for a table or column that a user has dropped, before the event creates it again.
func (e *event) noteLosses(ctx context.Context) error {
	s := e.s
	complete := s.Complete && s.Target != "" && !s.Dropped
	if s.Complete = false; !complete {
		return nil
	}
	lost := func(c tables.KnownColumn) bool {
		same := func(name string) bool { return strings.EqualFold(name, c.Name) }
		return c.Type != "" && !slices.ContainsFunc(e.copy.Columns, same)
	}
	replaced, damaged := s.Own && !e.copy.Own, []*State{s}
	if s.Own = e.copy.Own; !e.copy.Exists || replaced {
		if !e.concurrent() {
			damaged = append(e.peers(), s)
		}
		for _, o := range damaged {
			o.setFlaw(o.Name, "", "lacks its older rows, because it was dropped in the target")
		}
	} else if at := slices.IndexFunc(s.Layout.Columns, lost); at >= 0 && e.f.hasAllColumns() && len(e.peers()) == 0 {
		e.flaw("", "lacks the older values of column %q, which was dropped in the target", s.Layout.Columns[at].Name)
	} else {
		return nil
	}
	return e.f.save(ctx, damaged...)
}

func (f *Follower) hasAllColumns() bool { return !f.Schemaless && !f.LeavesOut }

// findOwner notes whether the sink has created the table. Otherwise it could not tell a table that a user has dropped,
// and that the server has created again for the next row.
func (e *event) findOwner(ctx context.Context) error {
	if !e.f.Schemaless || e.s.Own && e.copy.Own {
		return nil
	}
	err := e.inspect(ctx)
	e.s.Own = e.copy.Own
	return err
}

// mustBeOwn reports whether the state's table must exist with Copy.Own, and is not known to be lost.
func (s *State) mustBeOwn() bool {
	flawed := s.Flaw != nil && !s.Heals
	moving := s.Naming.YieldTo != "" // an interrupted swap may have renamed the table
	return s.Own && s.Complete && !flawed && !moving
}

// ownEvery is the shortest time between two checks of CheckOwnTables.
const ownEvery = 10 * time.Second

// CheckOwnTables is the part of ConfirmTarget that finds replaced tables, for a sink outside a
// pipeline. A sink whose server creates missing tables calls it after its writes, which never fail.
func (f *Follower) CheckOwnTables(ctx context.Context) {
	m := &f.marks
	if m.noted != nil || f.tc.Tasks > 1 || time.Since(m.checked) < ownEvery {
		return
	}
	m.checked = time.Now()
	f.showLosses()
	if m.pacer.Paused() || !slices.ContainsFunc(f.States(), (*State).mustBeOwn) {
		return
	}
	if _, err := f.checkTables(ctx, nil); err != nil { // writes report a server that is away
		f.tc.Logger.Debug("cannot check the sink's tables", "err", err)
	}
}

// completes reports whether the target is known to have all typed columns of the layout after the event.
func (e *event) completes() bool {
	evolves := strings.TrimSpace(e.f.tc.Config[tables.Evolution]) == "evolve"
	return e.Stream && (e.f.transactional() || evolves && !e.Approximate)
}
