package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// keeper decides which data may leave a copy. It sets aside the rows that no reload brings back.
type keeper struct{ *event }

// sampleHas reports whether rows have a column. Some targets ignore the case of names.
func (e *event) sampleHas(column string) bool {
	named := func(c record.Column) bool { return strings.EqualFold(c.Name, column) }
	return slices.ContainsFunc(e.row.Table.Columns, named)
}

func (e *event) copyRows(ctx context.Context, from, to string, shard Shard) error {
	return e.change(ctx, "copy the rows of table "+from+" to "+to, func() error {
		return e.f.target.CopyRows(ctx, from, to, shard)
	})
}

// changeShape starts the table again if its rows have another shape, or lack the shard column.
func (e keeper) changeShape(ctx context.Context) error {
	s := e.s
	// A target's columns can outlive their values, so a stored layout counts more, if it has the shape's columns.
	has, adopts := e.has, len(s.Layout.Columns) == 0
	if _, adapted := e.f.target.(Adapter); !adapted && !adopts {
		has = s.Layout.Has
	}
	defined := func(o *State) bool { return len(o.Layout.Columns) > 0 }
	if !e.copy.Exists || s.Todo.CopyTo != "" || s.Todo.Reset || adopts && slices.ContainsFunc(e.peers(), defined) {
		return nil
	}
	extra := slices.DeleteFunc([]string{tables.DeletedAt, tables.ValidFrom, tables.ValidTo}, func(name string) bool {
		return !has(name) || e.sampleHas(name) || slices.Contains(s.Todo.Drop, name)
	})
	listsColumns := !e.f.Schemaless || e.copy.Own // a user's index need not map the fields of its documents
	lacks := func(name string) bool { return e.sampleHas(name) && !has(name) && e.copy.HasRows && listsColumns }
	if len(extra) == 0 && !(e.f.Shape == tables.History && lacks(tables.ValidTo)) && !(e.Stream && lacks(e.f.Shard)) {
		return nil
	}
	if e.Partitions > 1 || e.concurrent() || e.strangers() != "" || e.copy.Designed && e.copy.HasRows {
		return connectors.WithCode(fmt.Errorf("table %s has rows of another shape, or without the shard column: rename it, "+
			"and the sink creates a new one", e.table), connectors.CodeTableUnsuitable, connectors.ActionReload)
	}
	s.Todo.Drop = append(s.Todo.Drop, extra...)
	for _, o := range e.peers() {
		o.Layout, o.Todo, o.Aliases = tables.Layout{}, Todo{}, nil
	}
	return e.restart(ctx, "its shape or its shards have changed")
}

// restart plans to copy all rows aside, and to clear the table. why completes "… because".
func (e keeper) restart(ctx context.Context, why string) error {
	s, all := e.s, append(e.peers(), e.s)
	if s.Todo.Clear = true; e.copy.HasRows {
		s.Todo.CopyTo = e.asideName(e.table, s)
		for _, o := range all {
			o.setFlaw(o.Name, "", "lacks its older rows, which are now in "+s.Todo.CopyTo+", because "+why)
		}
	}
	return e.f.save(ctx, all...)
}

// makeWay copies aside and removes the rows that the state's Todo names.
func (e keeper) makeWay(ctx context.Context) error {
	todo := &e.s.Todo
	if todo.CopyTo != "" && e.copy.Exists {
		if err := e.copyRows(ctx, e.table, todo.CopyTo, Shard{}); err != nil {
			return err
		}
	}
	if todo.CopyTo = ""; todo.Clear && e.copy.Exists {
		if err := e.change(ctx, "empty table "+e.table, func() error { return e.f.target.Clear(ctx, e.table) }); err != nil {
			return err
		}
		todo.Reset = true
		if todo.RowsFrom == "" {
			e.s.Guard = Guard{}
		}
	}
	if todo.Clear = false; todo.Retire && e.copy.HasRows {
		if err := guardian(e).retire(ctx); err != nil {
			return err
		}
	}
	todo.Retire = false
	return nil
}

// notePurges notes the source's columns that the copy has had, and that a step now removes.
func (e keeper) notePurges() {
	s := e.s
	if !e.Stream || !e.f.Retype || e.Approximate || e.Definition == nil {
		return
	}
	for _, c := range e.Definition.Columns {
		had := len(s.Layout.Columns) == 0 || s.Layout.Has(c.Name) || slices.Contains(s.Layout.Kept, c.Name)
		if had && e.has(c.Name) && !e.sampleHas(c.Name) && !slices.Contains(s.Todo.Purge, c.Name) {
			s.Todo.Purge = append(s.Todo.Purge, c.Name)
		}
	}
}

// purgeColumns takes the values that a step removes out of a mirror. It waits for a reload: a
// function may remove a column only from some rows, and the reload restores the others.
func (e keeper) purgeColumns(ctx context.Context) error {
	s := e.s
	s.Todo.Purge = slices.DeleteFunc(s.Todo.Purge, func(name string) bool { return !e.has(name) || e.sampleHas(name) })
	if e.Kind != connectors.TableReloadBegun || e.f.Shape != tables.Mirror && e.copy.HasRows || e.shared() != "" {
		return nil
	}
	for ; len(s.Todo.Purge) > 0; s.Todo.Purge = s.Todo.Purge[1:] {
		name := s.Todo.Purge[0]
		used, err := e.hasDependents(ctx, e.table)
		switch {
		case err != nil:
		case used || e.copy.Designed || len(e.peers()) > 0:
			err = e.emptyColumn(ctx, name)
		default:
			err = e.dropColumn(ctx, name)
		}
		if err != nil {
			return err
		}
		s.Layout.Kept = slices.DeleteFunc(s.Layout.Kept, func(kept string) bool { return kept == name })
	}
	return nil
}

func (e *event) dropColumn(ctx context.Context, name string) error {
	what := fmt.Sprintf("drop column %q of table %s", name, e.table)
	return e.change(ctx, what, func() error { return e.f.target.DropColumn(ctx, e.table, name) })
}

// emptyColumn sets a column to null in the rows of the event's shard.
func (e *event) emptyColumn(ctx context.Context, name string) error {
	what, null := fmt.Sprintf("empty column %q of table %s", name, e.table), &record.Column{Name: name, Nullable: true}
	return e.change(ctx, what, func() error { return e.f.target.Fill(ctx, e.table, null, e.shard()) })
}
