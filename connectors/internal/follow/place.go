package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// placer decides which table of the target holds a source table's rows.
type placer struct{ *event }

// place gives the state the sample's table, and follows a rename.
func (e placer) place(ctx context.Context) error {
	s := e.s
	if s.Target != e.table || !e.isNamesake(s) {
		heir := successor(e)
		err := runSteps(ctx,
			saver(e).inherit, heir.recall, e.claim, e.checkConflict, saver(e).followName, heir.vacate, e.move)
		if err != nil {
			return err
		}
		e.f.setTarget(s, e.table)
		if err := e.inspect(ctx); err != nil {
			return err
		}
	}
	s.Origin, s.Name, s.Dropped, s.Naming.Aside = e.Origin, e.Name, false, false
	if e.f.transactional() {
		return nil
	}
	return e.addRoute(ctx)
}

// addRoute lets Row find the state by the table's records.
func (e placer) addRoute(ctx context.Context) error {
	s := e.s
	if s.Routed = e.sample.Topic; s.Routed == s.Origin {
		s.Routed = ""
	}
	to := route{Target: e.table, Database: e.row.Table.Database, Table: e.row.Table.Name}
	if e.f.shardIndex(e.row.Table) >= 0 {
		to.Shard = e.Origin
	}
	if !slices.Contains(s.Routes, to) {
		s.Routes = append(s.Routes, to)
	}
	former := e.f.others(s, func(o *State) bool { return o.partition() == s.partition() && slices.Contains(o.Routes, to) })
	if len(former) == 0 {
		return nil
	}
	for _, o := range former {
		o.Routes = slices.DeleteFunc(o.Routes, func(r route) bool { return r == to })
		s.Mixed = s.Mixed || o.Target == e.table && !o.Dropped
	}
	return e.f.save(ctx, append([]*State{s}, former...)...) // the route must never be without a state
}

// claim makes the pipeline the owner of the sample's table, unless that has another's rows.
func (e placer) claim(ctx context.Context) error {
	o := &e.f.owners
	if o.ledger == nil {
		return e.checkForeign(ctx)
	}
	planned := !e.New && e.s.Name == "" // the plan has warned that the load replaces the table
	now, next, err := o.decide(ctx, e.table, planned || !e.protects())
	if err == nil {
		err = e.checkForeign(ctx)
	}
	if err != nil {
		return err
	}
	if e.renames() && next != now {
		if exists, err := o.ledger.HasTable(ctx, e.table); exists || err != nil {
			return err // the rename will fail, so the table must keep its record
		}
	}
	return o.record(ctx, e.table, now, next)
}

// protects reports whether the config forbids a load into a table with other rows.
func (e placer) protects() bool {
	return strings.EqualFold(strings.TrimSpace(e.f.tc.Config[tables.ReplaceEnabled]), "false")
}

// checkForeign keeps a new table away from a user's rows, which its load would remove.
func (e placer) checkForeign(ctx context.Context) error {
	isFirst := e.Stream && len(e.f.StatesOf(e.table)) == 0
	if !e.protects() || !isFirst || e.renames() { // a rename refuses any existing table
		return nil
	}
	if foreign, err := e.f.target.IsForeign(ctx, e.table); !foreign || err != nil {
		return err
	}
	err := fmt.Errorf("table %s already has rows that Millrace has not written, which the first load would delete: "+
		"rename or empty it, choose another name with a route", e.table)
	err = configdef.WithAdvice(err, configdef.Advice{
		Connector: ", or set " + tables.ReplaceEnabled + "=true",
		Pipeline:  ", or set on_existing: replace",
	})
	return connectors.WithCode(err, connectors.CodeTargetHasRows, "")
}

// checkConflict keeps two tables of a stream apart. Targets with notes have tables.Owners for that.
func (e placer) checkConflict(context.Context) error {
	if !e.Stream || !e.f.transactional() || e.f.Merge {
		return nil
	}
	for _, o := range e.f.holders(e.table, e.s) {
		if !successor(e).succeeds(o) {
			err := fmt.Errorf("%s and %s (connector %s) would both be written to %s: give each its own name with a route",
				o.Name, e.Name, e.Connector, e.table)
			err = configdef.WithAdvice(err, configdef.Advice{
				Connector: " or with ${database}. If they are shards of one table, set " + tables.ShardColumn + " and " +
					tables.Merge + "=true",
				Pipeline: ". If they are shards of one table, set shard_column",
			})
			return connectors.WithCode(err, connectors.CodeNameConflict, "")
		}
	}
	return nil
}

// renames reports whether the state has a table of its own that can follow it to a new name.
func (e *event) renames() bool {
	s := e.s
	return e.f.Rename && s.Target != "" && s.Target != e.table && e.Partitions <= 1 && e.shard() == Shard{} &&
		e.shared() == ""
}

func (e *event) renameTable(ctx context.Context, from, to string) error {
	return e.change(ctx, "rename table "+from+" to "+to, func() error { return e.f.target.RenameTable(ctx, from, to) })
}

// move takes the rows of a renamed table along, or notes that they are missing.
func (e placer) move(ctx context.Context) error {
	f, s := e.f, e.s
	sharded := e.shard() != Shard{}
	if s.Name == "" || s.Target == "" && s.Dropped || s.Target == e.table && (!sharded || s.Origin == e.Origin) {
		return nil
	}
	if e.renames() && len(f.holders(e.table, s)) == 0 {
		if !s.Naming.Aside {
			s.Naming.Former, s.Naming.FormerMS = s.Target, e.timeMS()
		}
		if !e.copy.Exists { // an earlier attempt has renamed it
			return nil
		}
		if err := saver(e).changeKept(ctx, func(kept string) error {
			return f.target.RenameTable(ctx, kept, f.keptName(e.table))
		}); err != nil {
			return err
		}
		return e.renameTable(ctx, s.Target, e.table)
	}
	e.noteUnfilled()
	if !sharded && len(e.peers()) == 0 {
		if err := saver(e).changeKept(ctx, func(string) error {
			return f.gate.carry(ctx, s.Target, saver(e).carriedTo(e.table))
		}); err != nil {
			return err
		}
	}
	if sharded && f.Truncate && (s.Target == e.table || f.Drop) && e.Partitions <= 1 {
		if err := e.sweep(ctx, s, 0); err != nil {
			return err
		}
	}
	err := reloader(e).abandon(ctx)
	s.Layout, s.Todo = tables.Layout{}, Todo{}
	return err
}

// noteUnfilled reports that a renamed table has left its rows behind.
func (e *event) noteUnfilled() {
	e.copy.HasRows = e.copy.HasRows || e.s.Target == "" // another table has taken the rows over
	e.flaw(e.renameFix(), "lacks the rows that the table had under the name %s", e.s.Name)
}

// moveRows ends a swap of names in which the table has stayed; see successor.
func (e placer) moveRows(ctx context.Context) error {
	f, from := e.f, e.s.Todo.RowsFrom
	mover, ok := f.target.(Mover)
	if from == "" || !ok {
		return nil
	}
	err := e.change(ctx, "move the rows of table "+from+" to "+e.table, func() error {
		return mover.MoveRows(ctx, from, e.table)
	})
	if err != nil {
		return err
	}
	e.s.Todo.RowsFrom = ""
	for _, left := range f.holders(from, nil) {
		stays, err := mover.HasDependents(ctx, from) // for the table that takes the name next
		switch {
		case err != nil:
			return err
		case len(left.Layout.Kept) > 0: // only that table has the values of these columns
			return nil
		case stays && left.Naming.Reserved:
			return e.change(ctx, "empty table "+from, func() error { return f.target.Clear(ctx, from) })
		}
		if err := e.change(ctx, "drop table "+from, func() error { return f.target.DropTable(ctx, from) }); err != nil {
			return err
		}
		if err := e.release(ctx, left); err != nil {
			return err
		}
	}
	return nil
}

// release notes that states no longer have rows in any table.
func (e *event) release(ctx context.Context, states ...*State) error {
	for _, s := range states {
		e.f.setTarget(s, "")
		s.Layout, s.Todo = tables.Layout{}, Todo{}
	}
	return e.f.save(ctx, states...)
}

// dropTable drops the copy, or the rows of a shard, when all partitions have had the event.
func (e placer) dropTable(ctx context.Context) error {
	f, s := e.f, e.s
	s.Dropped, s.Flaw = true, nil
	if err := reloader(e).abandon(ctx); err != nil || !e.copy.Exists {
		return err
	}
	sharded := e.shard() != Shard{}
	// A drop with a cause is a rename. The source loads the rows again as another shard, so they must not stay.
	if renamed := e.Cause != "" && sharded && f.Truncate && f.Keeps == ""; f.KeepsTables || !f.Drop && !renamed {
		return sharder(e).retireDropped(ctx)
	}
	all, err := e.partitions(ctx)
	if all == nil || slices.ContainsFunc(all, func(o *State) bool { return !o.Dropped || o.Target != s.Target }) {
		return err
	}
	if why := e.shared(); why != "" {
		e.flaw("delete its rows yourself", "stays after the source has dropped the table, because %s", why)
		if s.Flaw != nil {
			s.Flaw.Code, s.Flaw.Action = connectors.CodeStaleRows, ""
		}
		return nil
	}
	drops := f.Drop && len(e.peers()) == 0
	if sharded && f.Keeps == "" && (!drops || f.transactional()) {
		if err := e.sweep(ctx, s, 0); err != nil {
			return err
		}
		drops = drops && !e.copy.HasRows // they are past rows, or those of another connector
	}
	if drops {
		if mayDrop, err := saver(e).beforeLoss(ctx, s); !mayDrop || err != nil {
			return err
		}
		// The table may have made way for its successor in an online migration.
		if err := saver(e).changeKept(ctx, func(string) error {
			return f.gate.carry(ctx, s.Target, saver(e).carriedTo(s.Target))
		}); err != nil {
			return err
		}
		err := e.change(ctx, "drop table "+s.Target, func() error { return f.target.DropTable(ctx, s.Target) })
		if err != nil {
			return err
		}
	}
	if !f.transactional() {
		all = []*State{s} // other tasks may be storing theirs
	}
	return e.release(ctx, all...)
}

// asideName returns the name under which the event keeps rows of a state. It is the same in each attempt.
func (e *event) asideName(table string, of *State) string {
	id := fmt.Sprint(of.Key, e.sample.Offset, e.timeUS)
	return e.f.rename(table, func(name string) string { return tables.AsideName(name, id) })
}
