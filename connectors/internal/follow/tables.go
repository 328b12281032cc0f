package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
)

// place gives the state the sample's table, and follows a rename.
func (e *event) place(ctx context.Context) (err error) {
	s := e.s
	if e.table, e.row, err = e.f.target.Locate(ctx, e.sample); err != nil {
		return err
	}
	if e.row, err = e.f.withShape(s, e.sample, e.row); err != nil {
		return err
	}
	if s.Target != e.table || s.Origin != e.Origin {
		if err := e.checkForeign(ctx); err != nil {
			return err
		}
		if err := e.vacate(ctx); err != nil {
			return err
		}
		if err := e.move(ctx); err != nil {
			return err
		}
		s.Target = e.table
		if err := e.inspect(ctx); err != nil {
			return err
		}
	}
	s.Origin, s.Name, s.Dropped = e.Origin, e.Name, false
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
	former := e.f.others(s, func(o *state) bool { return o.partition() == s.partition() && slices.Contains(o.Routes, to) })
	if len(former) == 0 {
		return nil
	}
	for _, o := range former {
		o.Routes = slices.DeleteFunc(o.Routes, func(r route) bool { return r == to })
		s.Mixed = s.Mixed || o.Target == e.table && !o.Dropped
	}
	return e.f.save(ctx, append([]*state{s}, former...)...) // the route must never be without a state
}

// checkForeign keeps a new table away from a user's rows, which its load would remove.
func (e *event) checkForeign(ctx context.Context) error {
	protects := strings.EqualFold(strings.TrimSpace(e.f.tc.Config[tables.ReplaceEnabled]), "false")
	known := e.f.others(nil, func(o *state) bool { return o.Target == e.table })
	if !protects || !e.Stream || len(known) > 0 || e.s.Target != "" { // a rename refuses any existing table
		return nil
	}
	if foreign, err := e.f.target.IsForeign(ctx, e.table); !foreign || err != nil {
		return err
	}
	return fmt.Errorf("table %s has rows that Millrace has not written: rename or drop it, or allow their removal with "+
		"%s=true (in a pipeline, on_existing: replace)", e.table, tables.ReplaceEnabled)
}

// vacate deals with the copy of an earlier table that had the event's name. It renames that copy if it may. Otherwise
// the new table takes the copy over, and its reload removes the old rows.
func (e *event) vacate(ctx context.Context) error {
	f, s := e.f, e.s
	users := f.others(s, func(o *state) bool { return o.Target == e.table })
	for _, o := range users {
		if o.partition() != s.partition() || o.Origin != e.Origin || o.Name != e.Name {
			continue
		}
		old, err := f.target.Inspect(ctx, e.table)
		if err != nil {
			return err
		}
		aside := ""
		if f.Rename && e.Partitions <= 1 && len(users) == 1 && !e.mayHaveStrangers() {
			aside = asideName(e.table, o.ID)
		}
		if o.Next, o.AppliedMS = s.Next, s.AppliedMS; aside != "" && old.Exists {
			if err := f.save(ctx, o); err != nil {
				return err
			}
			if err := e.renameTable(ctx, e.table, aside); err != nil {
				return err
			}
		}
		o.Target, s.Stamp = aside, max(s.Stamp, o.Stamp)
		if err := f.save(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

func asideName(table, id string) string {
	dot := strings.LastIndexByte(table, '.') + 1 // a namespace stays whole
	return table[:dot] + tables.AsideName(table[dot:], id)
}

func (e *event) renameTable(ctx context.Context, from, to string) error {
	return e.change(ctx, "rename table "+from+" to "+to, func() error { return e.f.target.RenameTable(ctx, from, to) })
}

// move takes the rows of a renamed table along, or notes that they are missing.
func (e *event) move(ctx context.Context) error {
	f, s := e.f, e.s
	sharded := e.shard() != Shard{}
	if s.Origin == "" || s.Target == "" && s.Dropped || s.Target == e.table && !sharded {
		return nil
	}
	taken := len(f.others(s, func(o *state) bool { return o.Target == e.table })) > 0
	if f.Rename && s.Target != "" && e.Partitions <= 1 && !sharded && !taken && e.shared() == "" {
		if !e.copy.Exists { // an earlier attempt has renamed it
			return nil
		}
		return e.renameTable(ctx, s.Target, e.table)
	}
	e.copy.HasRows = e.copy.HasRows || s.Target == "" // another table has taken the rows over
	e.flaw(e.renameFix(), "lacks the rows that the table had under the name %s", s.Name)
	if sharded && f.Truncate && s.Target == e.table && e.Partitions <= 1 {
		if err := e.sweep(ctx, 0); err != nil {
			return err
		}
	}
	s.Layout, s.Todo, s.Begun = tables.Layout{}, todo{}, reload{}
	return nil
}

func (e *event) renameFix() string {
	if e.f.Rename {
		return fixByReload
	}
	return "set " + tables.RenameEnabled + "=true for later renames"
}

// dropTable drops the copy, or the rows of a shard, when all partitions have had the event.
func (e *event) dropTable(ctx context.Context) error {
	s := e.s
	s.Dropped, s.Flaw, s.Begun = true, nil, reload{}
	// A drop with a cause is a rename. The source loads the rows again as another shard, so they must not stay.
	renamed := e.Cause != "" && e.shard() != Shard{} && e.f.Truncate && e.f.Keeps == ""
	if !e.f.Drop && !renamed || !e.copy.Exists {
		return nil
	}
	all, err := e.partitions(ctx)
	if all == nil || slices.ContainsFunc(all, func(o *state) bool { return !o.Dropped || o.Target != s.Target }) {
		return err
	}
	switch why := e.shared(); {
	case why != "":
		e.flaw("delete its rows yourself", "stays after the source has dropped the table, because %s", why)
		return nil
	case len(e.peers()) == 0 && e.f.Drop:
		err = e.change(ctx, "drop table "+s.Target, func() error { return e.f.target.DropTable(ctx, s.Target) })
	case e.shard() != Shard{} && e.f.Keeps == "":
		err = e.sweep(ctx, 0)
	}
	s.Target, s.Layout = "", tables.Layout{}
	return err
}
