package follow

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// described returns the sample's layout with the target's names. It ends the aliases that the table has outgrown.
func (e *event) described() tables.Layout {
	s, now := e.s, tables.LayoutOf(e.row.Table, e.Definition)
	maps.DeleteFunc(s.Aliases, func(name, stored string) bool {
		return !now.Has(name) || columnOf(now, name).ID != columnOf(s.Layout, stored).ID
	})
	renameIn(&now, s.Aliases)
	return now
}

// planColumns gives the state the sample's layout, and the steps that lead the target there.
func (e *event) planColumns(ctx context.Context) error {
	if err := e.renameColumns(ctx); err != nil { // those of an earlier attempt
		return err
	}
	s, now := e.s, e.described()
	if s.shapes = nil; len(s.Layout.Columns) == 0 {
		err := e.adopt(ctx, now)
		s.Layout = now
		return err
	}
	// dropColumns drops the kept columns later, when the key has changed and no peer has them.
	may := tables.Following{Retype: e.f.Retype && !e.Approximate}
	may.Rename = e.f.Rename && !e.concurrent() && e.shared() == "" && len(e.peers())+1 >= int(e.Partitions)
	old := s.Layout
	if e.merged() {
		old = e.planShard(now)
	}
	plan := tables.PlanColumns(old, now, e.copy.Columns, false, may)
	if slices.ContainsFunc(plan.Rename, func(m tables.Move) bool { return e.belongsToPeer(m.From) }) {
		may.Rename = false
		plan = tables.PlanColumns(old, now, e.copy.Columns, false, may)
	}
	for _, m := range plan.Rename {
		if !may.Rename {
			e.flaw(e.renameFix(), "has the values of an earlier column in column %q", m.From)
		} else if !now.Has(m.To) && (s.Layout.Has(m.From) || slices.Contains(s.Layout.Kept, m.From)) {
			plan.Layout.Kept = append(plan.Layout.Kept, m.To)
		}
	}
	if may.Rename {
		s.Todo.Rename = tables.InOrder(plan.Rename)
	}
	for _, name := range plan.Unfilled {
		e.flaw(e.renameFix(), "lacks the older values of the renamed column %q", name)
	}
	s.Todo.Fill = append(s.Todo.Fill, e.unfilled(now)...)
	s.Layout, s.Todo.Retype, s.Todo.Rekey = plan.Layout, append(s.Todo.Retype, plan.Retype...), s.Todo.Rekey || plan.Rekey
	return e.renameColumns(ctx)
}

// unfilled returns the new columns in which the source's older rows have a value, or the target's may have one.
func (e *event) unfilled(now tables.Layout) (names []string) {
	merged := e.merged()
	for i, c := range now.Columns {
		hasValues := !Default(&e.row.Table.Columns[i]).IsNull() || merged && e.has(c.Name)
		if hasValues && !slices.Contains(now.Key, c.Name) {
			if _, known := e.s.Layout.Successor(now, c); !known {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

func (e *event) peerHas(column string) bool {
	return slices.ContainsFunc(e.peers(), func(o *state) bool { return o.Layout.Has(column) })
}

// belongsToPeer reports whether a peer has a column that this table has never had.
func (e *event) belongsToPeer(column string) bool {
	return !e.s.Layout.Has(column) && !slices.Contains(e.s.Layout.Kept, column) && e.peerHas(column)
}

func (e *event) has(column string) bool { return slices.Contains(e.copy.Columns, column) }

// renameColumns applies the planned renames to the target and to the peers.
func (e *event) renameColumns(ctx context.Context) error {
	for s := e.s; len(s.Todo.Rename) > 0; {
		m := s.Todo.Rename[0]
		if e.has(m.From) {
			what := fmt.Sprintf("rename column %q of table %s to %q", m.From, e.table, m.To)
			err := e.change(ctx, what, func() error { return e.f.target.RenameColumn(ctx, e.table, m.From, m.To) })
			if err != nil {
				return err
			}
		}
		peers := e.peers()
		for _, o := range peers {
			o.alias(m)
		}
		s.Todo.Rename = s.Todo.Rename[1:]
		if err := e.f.save(ctx, append(peers, s)...); err != nil {
			return err
		}
	}
	return nil
}

// adopt converts a table that is older than the connector. The source may have changed since it was last written.
func (e *event) adopt(ctx context.Context, now tables.Layout) error {
	if !e.f.Retype || !e.copy.Exists || e.copy.Designed || e.Approximate || e.concurrent() || len(e.peers()) > 0 {
		return nil
	}
	change := Conversion{Table: e.s.shape(e.row.Table), Rekey: e.row.Table.HasKey(), Adopted: true}
	for i, c := range now.Columns {
		if c.Type != "" {
			change.Columns = append(change.Columns, i)
		}
	}
	return e.applyConversion(ctx, change)
}

// convert changes the types and the key on which all peers agree. Text also holds the values of the other peers.
func (e *event) convert(ctx context.Context) error {
	s, peers := e.s, e.peers()
	if !e.f.Retype || e.concurrent() || e.shared() != "" {
		s.Todo.Retype = nil
		return nil // the sink refuses the rows that do not fit
	}
	otherKey := slices.ContainsFunc(peers, func(o *state) bool { return !slices.Equal(o.Layout.Key, s.Layout.Key) })
	change := Conversion{Table: s.shape(e.row.Table), Rekey: s.Todo.Rekey && !otherKey}
	for i, c := range s.Layout.Columns {
		differs := func(o *state) bool { return o.Layout.Has(c.Name) && columnOf(o.Layout, c.Name).Type != c.Type }
		text := tables.DeclaredText(&change.Table.Columns[i]) || c.Type == tables.UnboundedText
		if slices.Contains(s.Todo.Retype, c.Name) && (text || !slices.ContainsFunc(peers, differs)) {
			change.Columns = append(change.Columns, i)
		}
	}
	if e.copy.Exists && (change.Rekey || len(change.Columns) > 0) {
		if err := e.applyConversion(ctx, change); err != nil {
			return err
		}
	}
	if s.Todo.Retype, s.Todo.Rekey = nil, s.Todo.Rekey && otherKey; !s.Todo.Rekey {
		return nil
	}
	if err := e.f.save(ctx, s); err != nil {
		return err
	}
	return fmt.Errorf("the key of table %s has changed to (%s), but other shards or partitions of %s still have the old "+
		"key: the table can continue when all of them have changed", e.Name, strings.Join(s.Layout.Key, ", "), e.table)
}

// applyConversion sets the table aside if it would lose past rows, which no reload brings back.
func (e *event) applyConversion(ctx context.Context, change Conversion) error {
	change.Lossless = e.f.Shape != tables.Mirror && e.copy.HasRows
	return e.change(ctx, "change the types or the key of table "+e.table, func() error {
		lost, err := e.f.target.Convert(ctx, e.table, change)
		if !lost || err != nil {
			return err
		}
		if e.flaw(fixByReload, "lacks values or rows that did not fit its new types or key"); !change.Lossless {
			return nil
		}
		if len(e.peers()) > 0 {
			return errors.New("its past rows do not fit: rename the table, and reload all its shards")
		}
		return e.renameTable(ctx, e.table, asideName(e.table, fmt.Sprint(e.s.note(), e.sample.Offset)))
	})
}

// dropColumns drops the columns that no writer of the target has any more.
func (e *event) dropColumns(ctx context.Context) error {
	if !e.f.Drop || e.Approximate || len(e.s.Layout.Kept) == 0 {
		return nil
	}
	if all, err := e.partitions(ctx); all == nil || e.shared() != "" {
		return err
	}
	for _, name := range e.s.Layout.Kept { // the next plan forgets those that are gone
		if e.has(name) && !e.peerHas(name) {
			if err := e.dropColumn(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *event) dropColumn(ctx context.Context, name string) error {
	what := fmt.Sprintf("drop column %q of table %s", name, e.table)
	return e.change(ctx, what, func() error { return e.f.target.DropColumn(ctx, e.table, name) })
}

// ensure creates the table and its columns.
func (e *event) ensure(ctx context.Context) error {
	if e.Kind == connectors.TableReloadEnded && e.copy.Exists && !slices.ContainsFunc(e.s.Layout.Columns,
		func(c tables.KnownColumn) bool { return !e.has(c.Name) }) {
		return nil
	}
	row := e.s.rewrite(e.row)
	if e.merged() {
		row = withoutDefaults(row)
	}
	return e.f.target.Ensure(ctx, e.table, row)
}

// fillColumns gives older rows the defaults of added columns.
func (e *event) fillColumns(ctx context.Context) error {
	row := e.s.rewrite(e.row)
	for i := range row.Table.Columns {
		switch c := &row.Table.Columns[i]; {
		case !slices.Contains(e.s.Todo.Fill, c.Name) || e.f.FillsItself && !e.merged() || !e.f.Evolves:
		case e.Partitions > 1 || e.shared() != "":
			e.flaw(fixByReload, "may lack the default of the added column %q in its older rows", c.Name)
		default:
			what := fmt.Sprintf("fill column %q of table %s", c.Name, e.table)
			if err := e.change(ctx, what, func() error { return e.f.target.Fill(ctx, e.table, c, e.shard()) }); err != nil {
				return err
			}
		}
	}
	e.s.Todo.Fill = nil
	return nil
}
