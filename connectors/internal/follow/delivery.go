package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// delivery is the part of an event that judges the lists of deletes (deletelist.go).
type delivery struct{ *event }

// judgeLists runs before the event changes the table, which may give the listed rows other keys.
func (e delivery) judgeLists(ctx context.Context) error {
	s := e.s
	s.Continuity.Collects = e.Shortfall != nil && saver(e).isActive() && e.f.Shape != tables.History
	s.Guard.Listed, s.Guard.ListedIn = 0, ""
	if len(s.Continuity.Lists) > 0 && s.Guard.Spared == 0 {
		s.Guard.Examples = ""
	}
	for _, table := range slices.Sorted(maps.Keys(s.Continuity.Lists)) {
		if err := e.judge(ctx, e.f.listsOf(s, table)); err != nil {
			return fmt.Errorf("cannot apply the deletes of a delivery to table %s: %w", table, err)
		}
	}
	e.listed = Guard{Listed: s.Guard.Listed, ListedIn: s.Guard.ListedIn}
	return nil
}

// keepQuestion restores the question about a list, which the steps of a reload do not answer.
func (e delivery) keepQuestion(context.Context) error {
	e.s.Guard.Listed, e.s.Guard.ListedIn = e.listed.Listed, e.listed.ListedIn
	return nil
}

// answer returns a user's decision about the listed rows, if the event has one.
func (e delivery) answer() (removal connectors.Removal, isAnswer bool) {
	removal, byUser := e.removal()
	return removal, byUser && (e.Kind == connectors.TableReloadBegun || e.EndsHiddenReload)
}

// judge deletes the listed rows of a table, unless they are too many.
func (e delivery) judge(ctx context.Context, lists keyLists) error {
	s := e.s
	listed, rows, err := e.countListed(ctx, lists)
	if err != nil {
		return err
	}
	asked := s.Continuity.Lists[lists.table]
	rows = min(rows, cmp.Or(asked, rows)) // new rows do not answer a question
	removal, isAnswer := e.answer()
	e.Unswept = e.Unswept && !isAnswer
	switch {
	case listed.Rows == 0, isAnswer && removal == connectors.RemoveNone:
		return e.dropLists(ctx, lists)
	case s.Continuity.Collects && asked == 0 && e.keepsKeys(lists): // further deletes follow
		return nil
	case isAnswer || !guard.DeletesMuch(listed.Rows, rows):
		if isRemoved, err := e.removeListed(ctx, lists, isAnswer); isRemoved || err != nil {
			return err
		}
	}
	s.Guard.Examples = cmp.Or(printKeys(listed.Keys), s.Guard.Examples)
	if !e.keepsKeys(lists) { // only a reload can count these rows from now on
		s.Guard.Had, s.Guard.Spared, s.Guard.Kept = rows, min(s.Guard.Spared+listed.Rows, rows), false
		return e.dropLists(ctx, lists)
	}
	s.Continuity.Lists[lists.table] = rows
	s.Guard.Listed, s.Guard.ListedIn = listed.Rows, lists.table
	return nil
}

// keepsKeys reports whether the listed keys name the same rows after the event. Events do not change
// the tables that a function creates.
func (e delivery) keepsKeys(lists keyLists) bool {
	s := e.s
	hasOtherType := func(name string) bool { return columnOf(s.Layout, name).Type != columnOf(e.layout, name).Type }
	hasSameKey := slices.Equal(s.Layout.Key, e.layout.Key) && !slices.ContainsFunc(s.Layout.Key, hasOtherType)
	return lists.table != s.Target || e.Kind == connectors.TableDescribed && e.table == s.Target && hasSameKey
}

func (e delivery) listedRows(lists keyLists) Stale {
	return Stale{Shard: e.shard(), Only: lists.listed.Table}
}

// countListed takes the returned rows off a list. It counts the rest, and the rows that the table has
// without those of an earlier question.
func (e delivery) countListed(ctx context.Context, lists keyLists) (listed Tally, rows int64, _ error) {
	archive, target := e.f.gate.archive, e.f.target
	hasList, err := archive.HasTable(ctx, lists.listed.Table)
	if !hasList || err != nil {
		return listed, 0, err
	}
	if present, err := target.Inspect(ctx, lists.table); !present.Exists || err != nil {
		return listed, 0, err
	}
	hasReturned, err := archive.HasTable(ctx, lists.returned.Table)
	if hasReturned && err == nil {
		err = archive.DropEqual(ctx, lists.listed, lists.returned.Table)
	}
	if hasReturned && err == nil {
		err = target.DropTable(ctx, lists.returned.Table)
	}
	if err != nil {
		return listed, 0, err
	}
	all, err := target.Count(ctx, lists.table, Stale{Shard: e.shard()}, nil)
	if err != nil {
		return listed, 0, err
	}
	var key []string
	if lists.table == e.s.Target {
		key, all.Rows = guardian(e).keyColumns(), all.Rows-e.s.Guard.Spared
	}
	listed, err = target.Count(ctx, lists.table, e.listedRows(lists), key)
	return listed, max(all.Rows, listed.Rows), err
}

// removeListed saves and deletes the listed rows. The deletes of one day share their saved table.
func (e delivery) removeListed(ctx context.Context, lists keyLists, isConfirmed bool) (isRemoved bool, _ error) {
	g, rows := e.f.gate, e.listedRows(lists)
	of := savedFor{lists.table, e.s.Name, guard.DeliveryIncident(time.UnixMilli(e.timeMS()))}
	err := g.saved.add(ctx, of, func(to Destination) error {
		// A row may have returned since an earlier delete. Its newer version must take the place of the saved one.
		exists, err := g.archive.HasTable(ctx, to.Table)
		if exists && err == nil {
			err = g.archive.DropEqual(ctx, e.f.keysIn(to.Table, lists.table), lists.table)
		}
		if err != nil {
			return err
		}
		return g.archive.SaveAll(ctx, lists.table, rows, to)
	})
	_, isUnsaved := errors.AsType[unsavedError](err)
	if isUnsaved && !isConfirmed {
		return false, nil
	}
	if err != nil && !isUnsaved {
		return false, err
	}
	rows.TimeUS = e.stale(e.s, 0).TimeUS
	if err := e.change(ctx, "delete rows of table "+lists.table, func() error {
		return e.f.target.Sweep(ctx, lists.table, rows)
	}); err != nil {
		return false, err
	}
	return true, e.dropLists(ctx, lists)
}

func (e delivery) dropLists(ctx context.Context, lists keyLists) error {
	err := e.f.gate.dropIfExists(ctx, lists.listed.Table, lists.returned.Table)
	if err == nil {
		delete(e.s.Continuity.Lists, lists.table)
	}
	return err
}
