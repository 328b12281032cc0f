package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// successor gives a table the name that another source table has had: after a restore, a drop or a
// swap. The target's table stays under that name, with the views, grants and indexes of its users.
// The predecessor's rows go to another table, which a later event may rename.
type successor struct{ *event }

// swapWindow is the longest time between two renames that count as one swap. After it, views
// belong to the renamed table, as they would at the source.
const swapWindow = time.Minute

// succeeds reports whether the event's table takes the place of a state's table.
func (e successor) succeeds(o *State) bool {
	return o.partition() == e.s.partition() &&
		(e.isNamesake(o) || o.Naming.YieldTo != "" || o.Dropped && e.Stream && !e.f.Merge)
}

func (e *event) hasDependents(ctx context.Context, table string) (bool, error) {
	if mover, ok := e.f.target.(Mover); ok {
		return mover.HasDependents(ctx, table)
	}
	return false, nil
}

// recall undoes the rename of a table with dependents, if it was the first half of a swap.
func (e successor) recall(ctx context.Context) error {
	f, o := e.f, e.f.byFormer[e.table]
	if o == nil || o == e.s || o.Naming.Former != e.table || !e.hasSameSource(o) ||
		len(f.StatesOf(e.table)) > 0 || len(f.StatesOf(o.Target)) != 1 {
		return nil
	}
	if o.Naming.YieldTo == "" {
		if e.timeMS()-o.Naming.FormerMS > swapWindow.Milliseconds() {
			return nil
		}
		if used, err := e.hasDependents(ctx, o.Target); !used || err != nil {
			return err
		}
		// Its earlier records are durable. After a crash, they must not look for the table that moves now.
		o.Naming.YieldTo, o.Next, o.AppliedMS = o.Target, e.s.Next, e.s.AppliedMS
		if err := f.save(ctx, o); err != nil {
			return err
		}
	}
	renamed, err := f.target.Inspect(ctx, o.Target)
	if err == nil && renamed.Exists { // otherwise an earlier attempt has renamed it
		err = e.renameTable(ctx, o.Target, e.table)
	}
	if err != nil {
		return err
	}
	o.Naming.Former = ""
	f.setTarget(o, e.table)
	return f.save(ctx, o)
}

// vacate takes the event's table from its predecessor, if there is one.
func (e successor) vacate(ctx context.Context) error {
	f, s := e.f, e.s
	holders := f.holders(e.table, s)
	at := slices.IndexFunc(holders, e.succeeds)
	if at < 0 {
		return nil
	}
	old := holders[at]
	table, err := f.target.Inspect(ctx, e.table)
	if err != nil {
		return err
	}
	old.Next, old.AppliedMS, s.Stamp = s.Next, s.AppliedMS, max(s.Stamp, old.Stamp)
	aside := cmp.Or(old.Naming.YieldTo, e.asideName(e.table, old))
	switch {
	case !f.Rename && !f.transactional() || e.Partitions > 1 || e.strangers() != "":
		aside = "" // the reload replaces the rows
	case len(holders) > 1:
		err, aside = sharder(e).copyAside(ctx, old, table), ""
	case table.Exists: // otherwise an earlier attempt has renamed it
		aside, err = e.takeOver(ctx, old, table, aside)
	}
	if err != nil {
		return err
	}
	if aside == "" && s.Guard == (Guard{}) { // the rows stay in the table
		s.Guard = old.Guard
	}
	old.Naming = Naming{Aside: old.Naming.YieldTo == ""}
	f.setTarget(old, aside)
	return f.save(ctx, s, old) // after a crash between the two, the old state still holds the table
}

// takeOver sets the predecessor's rows aside, and returns the table that has them.
func (e successor) takeOver(ctx context.Context, old *State, table Copy, aside string) (string, error) {
	f, s := e.f, e.s
	if old.Naming.YieldTo == "" {
		old.Own = false // after a crash, the table may be aside already, and must not count as lost
	}
	used, err := e.hasDependents(ctx, e.table)
	if err == nil {
		err = f.save(ctx, old)
	}
	moves := e.renames() && e.copy.Exists
	if err == nil && moves && used {
		err = e.defineInPlace(ctx)
	}
	switch {
	case err != nil:
		return "", err
	case moves && (!used && old.Naming.YieldTo == "" || s.Todo.AddKey):
		return aside, e.renameTable(ctx, e.table, aside) // nothing refers to the table itself
	case old.Dropped && !table.HasRows:
		aside = ""
	default:
		if err := e.copyRows(ctx, e.table, aside, Shard{}); err != nil {
			return "", err
		}
		if !moves && old.Naming.YieldTo == "" && table.HasRows {
			if err := saver(e).noteAside(ctx, old, aside); err != nil {
				return "", err
			}
		}
	}
	from := ""
	if moves {
		from, err = s.Target, e.leaveBehind(ctx, old)
	} else if s.Name != "" && s.Target != e.table && !s.Dropped {
		e.noteUnfilled()
		err = reloader(e).abandon(ctx)
	}
	e.inherit(old, used, from)
	return aside, err
}

// defineInPlace applies the event's columns to the table's present copy, before its rows move.
func (e successor) defineInPlace(ctx context.Context) error {
	own := *e.event
	own.table = e.s.Target
	return own.define(ctx)
}

// leaveBehind gives the table's present copy to the state of a dropped table.
func (e successor) leaveBehind(ctx context.Context, old *State) error {
	s, dropped := e.s, e.TableEvent
	dropped.Definition = &connectors.TableDefinition{ID: fmt.Sprint(tables.IDOf(&e.TableEvent), "@", e.sample.Offset)}
	left := e.f.store.Identify(&dropped, partitionOf(e.sample))
	left.Name, left.Origin, left.Target, left.Dropped = s.Name, s.Origin, s.Target, true
	left.Layout, left.Naming.Aside = cloneLayout(s.Layout), s.Naming.Aside
	// A dropped predecessor cannot take the name in a swap. But SQL databases refuse to drop a table with views.
	left.Naming.Reserved = !s.Naming.Aside && (!old.Dropped || e.f.transactional())
	e.f.put(left)
	return e.f.save(ctx, left)
}

// inherit makes the predecessor's table the state's target. If the columns are the same, readers
// see the old rows until the reload has replaced them. Protected rows need only the same key.
func (e successor) inherit(old *State, used bool, rowsFrom string) {
	f, s, was := e.f, e.s, withoutIDs(old.Layout)
	now := withoutIDs(e.layout)
	fits := slices.Equal(was.Columns, now.Columns) || e.isGuarded(old)
	same := fits && slices.Equal(was.Key, now.Key) && !old.Todo.AddKey
	s.Layout, s.Aliases, s.Todo = was, nil, Todo{RowsFrom: rowsFrom, Purge: old.Todo.Purge}
	f.setTarget(s, e.table)
	if same && rowsFrom == "" && f.Truncate && f.Keeps == "" {
		s.Guard = old.Guard
		s.Todo.Retire = e.Kind != connectors.TableReloadBegun // no reload may follow
		return
	}
	s.Todo.Clear = true
	if used { // a view may read the other columns
		return
	}
	for _, c := range was.Columns {
		was.Kept = append(slices.Clip(was.Kept), c.Name)
	}
	s.Todo.Drop = slices.DeleteFunc(slices.Clone(was.Kept), func(name string) bool { return e.sampleHas(name) })
}
