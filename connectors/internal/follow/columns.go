package follow

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// definer adds, renames and drops the columns of a copy.
type definer struct{ *event }

// adopt continues with the layout that an existing table's former connector has stored.
func (e definer) adopt(ctx context.Context) error {
	adopter, ok := e.f.target.(Adopter)
	if !ok || !e.copy.Exists || len(e.s.Layout.Columns) > 0 {
		return nil
	}
	shard := ""
	if e.f.Shard != "" {
		shard = e.Origin
	}
	former, err := adopter.Adopt(ctx, e.table, shard)
	e.s.Layout = withoutIDs(former)
	return err
}

// described returns the sample's layout with the target's names. It ends the aliases that the table has outgrown.
func (e definer) described() tables.Layout {
	s, now := e.s, cloneLayout(e.layout)
	maps.DeleteFunc(s.Aliases, func(name, stored string) bool {
		return !now.Has(name) || columnOf(now, name).ID != columnOf(s.Layout, stored).ID
	})
	renameIn(&now, s.Aliases)
	e.keepLearned(&now)
	for _, old := range s.Layout.Columns {
		// The sample lacks the columns that a step adds.
		if e.Approximate && old.ID == 0 && !now.Has(old.Name) && !s.Todo.Reset {
			now.Columns = append(now.Columns, old)
		}
	}
	return now
}

// planColumns gives the state the sample's layout, and the steps that lead the target there.
func (e definer) planColumns(ctx context.Context) error {
	if err := e.renameColumns(ctx); err != nil { // those of an earlier attempt
		return err
	}
	keeper(e).notePurges()
	f, s, now := e.f, e.s, e.described()
	if s.shapes = nil; len(s.Layout.Columns) == 0 {
		err := converter(e).convertAdopted(ctx, now)
		s.Layout = now
		return err
	}
	// dropColumns drops the kept columns later, when the key has changed and no peer has them.
	may := tables.Following{Retype: (f.Retype || s.Todo.Reset) && !e.Approximate}
	alone := !e.concurrent() && e.shared() == "" && len(e.peers())+1 >= int(e.Partitions)
	old := s.Layout
	if may.Rename = f.Rename && alone; sharder(e).merged() {
		old = sharder(e).planShard(now)
	}
	plan := tables.PlanColumns(old, now, e.copy.Columns, f.FoldsCase, may)
	if slices.ContainsFunc(plan.Rename, func(m tables.Move) bool { return e.belongsToPeer(m.From) }) {
		may.Rename, alone = false, false
		plan = tables.PlanColumns(old, now, e.copy.Columns, f.FoldsCase, may)
	}
	// Without may.Rename, the plan only sets aside the dropped columns whose names are needed again.
	e.planRenames(&plan, now, may.Rename || alone && e.Stream && f.transactional())
	s.Todo.Fill = append(s.Todo.Fill, e.unfilled(now)...)
	s.Layout, s.Todo.Retype, s.Todo.Rekey = plan.Layout, append(s.Todo.Retype, plan.Retype...), s.Todo.Rekey || plan.Rekey
	return e.renameColumns(ctx)
}

func (e definer) planRenames(plan *tables.ColumnChanges, now tables.Layout, allowed bool) {
	s := e.s
	for _, m := range plan.Rename {
		if !allowed {
			e.flaw(e.renameFix(), "has the values of an earlier column in column %q", m.From)
		} else if !now.Has(m.To) && (s.Layout.Has(m.From) || slices.Contains(s.Layout.Kept, m.From)) {
			plan.Layout.Kept = append(plan.Layout.Kept, m.To)
		}
	}
	if allowed {
		s.Todo.Rename = tables.InOrder(plan.Rename)
	}
	for _, name := range plan.Unfilled {
		e.flaw(e.renameFix(), "lacks the older values of the renamed column %q", name)
	}
}

// unfilled returns the new columns in which the source's older rows have a value, or the target's may have one.
func (e definer) unfilled(now tables.Layout) (names []string) {
	merged := sharder(e).merged()
	for i, c := range now.Columns[:len(e.layout.Columns)] {
		hasValues := !Default(&e.row.Table.Columns[i]).IsNull() || merged && e.has(c.Name)
		if hasValues && !slices.Contains(now.Key, c.Name) {
			if _, known := e.s.Layout.Successor(now, c); !known {
				names = append(names, c.Name)
			}
		}
	}
	return names
}

// belongsToPeer reports whether a peer has a column that this table has never had.
func (e definer) belongsToPeer(column string) bool {
	return !e.s.Layout.Has(column) && !slices.Contains(e.s.Layout.Kept, column) && e.peerHas(column)
}

// renameColumns applies the planned renames to the target and to the peers.
func (e definer) renameColumns(ctx context.Context) error {
	for s := e.s; len(s.Todo.Rename) > 0; {
		m := s.Todo.Rename[0]
		if e.has(m.From) {
			what := fmt.Sprintf("rename column %q of table %s to %q", m.From, e.table, m.To)
			err := e.change(ctx, what, func() error { return e.f.target.RenameColumn(ctx, e.table, m.From, m.To) })
			if err != nil {
				return err
			}
		}
		if err := saver(e).renameBeside(ctx, m); err != nil {
			return err
		}
		peers := e.peers()
		for _, o := range peers {
			o.alias(m)
		}
		if at := slices.Index(s.Todo.Purge, m.From); at >= 0 {
			s.Todo.Purge[at] = m.To
		}
		s.Todo.Rename = s.Todo.Rename[1:]
		if err := e.f.save(ctx, append(peers, s)...); err != nil {
			return err
		}
	}
	return nil
}

// ensure creates the table and its columns.
func (e definer) ensure(ctx context.Context) error {
	if e.Kind == connectors.TableReloadEnded && e.copy.Exists && !slices.ContainsFunc(e.s.Layout.Columns,
		func(c tables.KnownColumn) bool { return !e.has(c.Name) }) {
		return nil
	}
	row := e.s.rewrite(e.row)
	if sharder(e).merged() {
		row = withoutDefaults(row)
	}
	if e.s.Todo.AddKey {
		row = &record.ChangeEvent{Table: new(*row.Table)}
		row.Table.Key = nil
	}
	if e.created = !e.copy.Exists; e.f.transactional() { // DDL may commit the states
		if err := e.f.save(ctx, e.s); err != nil {
			return err
		}
	}
	return e.f.target.Ensure(ctx, e.table, row)
}

// dropColumns drops the columns that no writer of the target has any more.
func (e definer) dropColumns(ctx context.Context) error {
	s := e.s
	names := s.Todo.Drop
	if e.f.Drop && !e.Approximate && len(s.Layout.Kept) > 0 {
		all, err := e.partitions(ctx)
		if err != nil {
			return err
		}
		if all != nil && e.shared() == "" {
			names = slices.Concat(names, s.Layout.Kept) // the next plan forgets those that are gone
		}
	}
	for _, name := range names {
		if !e.has(name) || e.peerHas(name) {
			continue
		}
		// A step removes the columns of Todo.Purge, so their values must not be saved.
		if !slices.Contains(s.Todo.Purge, name) {
			if mayDrop, err := saver(e).beforeLoss(ctx, s); !mayDrop || err != nil {
				return err
			}
		}
		if err := saver(e).noteDropped(ctx, name); err != nil {
			return err
		}
		if err := e.dropColumn(ctx, name); err != nil {
			return err
		}
	}
	s.Todo.Drop = nil
	return nil
}

// fillColumns gives older rows the defaults of added columns.
func (e definer) fillColumns(ctx context.Context) error {
	src := e.s.Aliased(e.row.Table)
	fills := e.f.Evolves && (!e.f.FillsItself || sharder(e).merged())
	for i := range src.Columns {
		switch c := &src.Columns[i]; {
		case !slices.Contains(e.s.Todo.Fill, c.Name) || !fills && !e.f.Installed:
		case e.Partitions > 1 || e.shared() != "":
			e.flaw("", "may lack the default of the added column %q in its older rows", c.Name)
		default:
			what := fmt.Sprintf("fill column %q of table %s", c.Name, e.table)
			if err := e.change(ctx, what, func() error { return e.f.target.Fill(ctx, e.table, c, e.shard()) }); err != nil {
				return err
			}
			if err := saver(e).fillSaved(ctx, c); err != nil {
				return err
			}
		}
	}
	e.s.Todo.Fill = nil
	return nil
}

func (e definer) describe(ctx context.Context) error {
	describer, ok := e.f.target.(Describer)
	if !ok {
		return nil
	}
	if err := e.f.save(ctx, e.s); err != nil {
		return err
	}
	d := Description{Event: &e.TableEvent, Table: e.s.Aliased(e.row.Table), Layout: e.layout, Created: e.created}
	return describer.Describe(ctx, e.s, d)
}
