package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// delivery is the part of an event that begins or judges a copy's list of deletes (deletelist.go).
type delivery struct{ *event }

// follow runs before the event changes the table, so that the list still fits.
func (e delivery) follow(ctx context.Context) error {
	c := &e.s.Continuity
	c.Collects = false
	if !saver(e).isActive() || !c.Lists && e.Shortfall == nil {
		return nil
	}
	if c.Lists {
		if err := e.judge(ctx); err != nil {
			return fmt.Errorf("cannot apply the deletes of a delivery to table %s: %w", e.s.Target, err)
		}
	}
	if e.Shortfall == nil || !e.copy.HasRows || e.f.Shape == tables.History {
		return nil
	}
	if !c.Lists { // an earlier connector may have left a list
		if err := e.dropList(ctx); err != nil {
			return err
		}
	}
	c.Collects, c.Lists = true, true
	return nil
}

// judge deletes the listed rows, unless they are too many.
func (e delivery) judge(ctx context.Context) error {
	s := e.s
	listed, err := e.countListed(ctx)
	if err != nil {
		return err
	}
	if listed.Rows == 0 {
		return e.dropList(ctx)
	}
	rows, err := guardian(e).countRows(ctx)
	if err != nil {
		return err
	}
	removal, byUser := e.removal()
	isAnswer := byUser && e.EndsHiddenReload
	switch {
	case isAnswer && removal == connectors.RemoveNone:
		e.Unswept = false
		return e.dropList(ctx)
	case e.Shortfall != nil && e.keepsShape(): // further deletes follow
		return nil
	case isAnswer || !guard.DeletesMuch(listed.Rows, rows-s.Guard.Spared):
		if isRemoved, err := e.removeListed(ctx, isAnswer); isRemoved || err != nil {
			e.Unswept = e.Unswept && !isAnswer
			return err
		}
	}
	s.Guard.Had, s.Guard.Listed, s.Guard.Examples = rows, listed.Rows, printKeys(listed.Keys)
	if e.keepsShape() {
		return nil
	}
	// Only a reload can count these rows from now on.
	s.Guard.Spared, s.Guard.Kept = min(s.Guard.Spared+listed.Rows, rows), false
	return e.dropList(ctx)
}

// keepsShape reports whether the listed keys name the same rows after the event.
func (e delivery) keepsShape() bool {
	s := e.s
	hasOtherType := func(name string) bool { return columnOf(s.Layout, name).Type != columnOf(e.layout, name).Type }
	hasSameKey := slices.Equal(s.Layout.Key, e.layout.Key) && !slices.ContainsFunc(s.Layout.Key, hasOtherType)
	return e.Kind == connectors.TableDescribed && e.table == s.Target && hasSameKey
}

func (e delivery) listedRows() Stale {
	return Stale{Shard: e.shard(), Only: e.f.listedKeys(e.s.Target).Table}
}

// countListed takes the returned rows off the list, and counts the rest.
func (e delivery) countListed(ctx context.Context) (Tally, error) {
	g, table := e.f.gate, e.s.Target
	listed, returned := e.f.listedKeys(table), e.f.returnedKeys(table)
	hasList, err := g.archive.HasTable(ctx, listed.Table)
	if !hasList || !e.copy.Exists || err != nil {
		return Tally{}, err
	}
	hasReturned, err := g.archive.HasTable(ctx, returned.Table)
	if hasReturned && err == nil {
		err = g.archive.DropEqual(ctx, listed, returned.Table)
	}
	if hasReturned && err == nil {
		err = e.f.target.DropTable(ctx, returned.Table)
	}
	if err != nil {
		return Tally{}, err
	}
	return e.f.target.Count(ctx, table, e.listedRows(), guardian(e).keyColumns())
}

// removeListed saves and deletes the listed rows. The deletes of one day share their saved table.
func (e delivery) removeListed(ctx context.Context, isConfirmed bool) (isRemoved bool, _ error) {
	g, s, rows := e.f.gate, e.s, e.listedRows()
	of := savedFor{s.Target, s.Name, guard.DeliveryIncident(time.UnixMilli(e.timeMS()))}
	err := g.saved.add(ctx, of, func(to Destination) error { return g.archive.SaveAll(ctx, s.Target, rows, to) })
	_, isUnsaved := errors.AsType[unsavedError](err)
	if isUnsaved && !isConfirmed {
		return false, nil
	}
	if err != nil && !isUnsaved {
		return false, err
	}
	rows.TimeUS = e.stale(s, 0).TimeUS
	if err := e.change(ctx, "delete rows of table "+s.Target, func() error {
		return e.f.target.Sweep(ctx, s.Target, rows)
	}); err != nil {
		return false, err
	}
	return true, e.dropList(ctx)
}

// dropList ends the state's part in the list. Other shards may still need the tables.
func (e delivery) dropList(ctx context.Context) error {
	s := e.s
	if s.Guard.Listed > 0 && s.Guard.Spared == 0 {
		s.Guard = Guard{Unsaved: s.Guard.Unsaved, Kept: s.Guard.Kept}
	}
	s.Guard.Listed, s.Continuity.Lists = 0, false
	if slices.ContainsFunc(e.f.StatesOf(s.Target), func(o *State) bool { return o.Continuity.Lists }) {
		return nil
	}
	return e.f.gate.dropIfExists(ctx, e.f.listedKeys(s.Target).Table, e.f.returnedKeys(s.Target).Table)
}
