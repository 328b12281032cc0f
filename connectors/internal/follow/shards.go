package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// sharder changes the rows of one shard in a merged table.
type sharder struct{ *event }

// otherShards returns the other tables with rows in the target, including dropped ones.
func (e sharder) otherShards() []*State { return e.f.holders(e.s.Target, e.s) }

// merged reports whether the target has other shards, and the sink can change the rows of this shard alone.
func (e sharder) merged() bool {
	return e.shard() != Shard{} && e.f.Evolves && e.Partitions <= 1 && !e.concurrent() && len(e.otherShards()) > 0
}

// planShard plans the values of a merged shard's added and renamed columns. It returns the old layout in a form in
// which names identify these columns, so that the planner leaves them in place for the other shards.
func (e sharder) planShard(now tables.Layout) tables.Layout {
	s := e.s
	old := tables.Layout{Key: s.Layout.Key, Kept: slices.DeleteFunc(slices.Clone(s.Layout.Kept), now.Has)}
	for _, was := range s.Layout.Columns {
		next, lives := now.Successor(s.Layout, was)
		switch {
		case slices.Contains(old.Key, was.Name), lives && strings.EqualFold(was.Name, next.Name):
			old.Columns = append(old.Columns, was) // a table has one key, and one spelling of a name
			continue
		case lives && e.canCopy(was, next) && !slices.Contains(now.Key, next.Name):
			s.Todo.Copy = append(s.Todo.Copy, tables.Move{From: was.Name, To: next.Name})
			if !now.Has(was.Name) {
				s.Todo.Empty = append(s.Todo.Empty, was.Name)
				continue
			}
		case lives:
			e.flaw(e.renameFix(), "lacks the older values of the renamed column %q", next.Name)
		case e.f.Drop && !e.Approximate && !now.Has(was.Name):
			s.Todo.Empty = append(s.Todo.Empty, was.Name)
		}
		was.ID = columnOf(now, was.Name).ID
		old.Columns = append(old.Columns, was)
	}
	return old
}

// canCopy reports whether a renamed column's values can be copied, and overwrite no others. Only a
// transaction can undo a conversion that fails halfway.
func (e sharder) canCopy(was, next tables.KnownColumn) bool {
	otherType := func(o *State) bool { return o.hasOtherType(next.Name, was.Type) }
	converts := !tables.SameMeaning(was.Type, next.Type) || slices.ContainsFunc(e.peers(), otherType)
	return e.f.Rename && !e.s.Layout.Has(next.Name) && (!converts || e.f.transactional())
}

// copyColumns gives a shard's renamed columns their values. The last shard drops the old column.
func (e sharder) copyColumns(ctx context.Context) error {
	for s := e.s; len(s.Todo.Copy) > 0; s.Todo.Copy = s.Todo.Copy[1:] {
		m := s.Todo.Copy[0]
		if !e.has(m.From) { // an earlier attempt has dropped it
			continue
		}
		what := fmt.Sprintf("copy column %q of table %s to %q", m.From, e.table, m.To)
		err := e.change(ctx, what, func() error { return e.f.target.CopyColumn(ctx, e.table, m.From, m.To, e.shard()) })
		uses := func(o *State) bool { return o.Layout.Has(m.From) || slices.Contains(o.Layout.Kept, m.From) }
		if err == nil && e.has(m.To) && !slices.ContainsFunc(append(e.otherShards(), s), uses) {
			err = e.dropColumn(ctx, m.From)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// emptyColumns removes a shard's values from the columns that only other shards still have. Targets
// without transactions replace whole rows, so there the values go with the next change of a row.
func (e sharder) emptyColumns(ctx context.Context) error {
	for _, name := range e.s.Todo.Empty {
		if !e.has(name) || !e.f.transactional() {
			continue
		}
		if mayEmpty, err := saver(e).beforeLoss(ctx, e.s); !mayEmpty || err != nil {
			return err
		}
		if err := e.emptyColumn(ctx, name); err != nil {
			return err
		}
	}
	e.s.Todo.Empty = nil
	return nil
}

// copyAside keeps the rows of a mirror's shard in a table of their own. Other shapes keep them in place.
func (e sharder) copyAside(ctx context.Context, of *State, table Copy) error {
	shard := e.shardOf(of)
	if shard == (Shard{}) || !table.HasRows || e.f.Shape != tables.Mirror || e.f.Drop {
		return nil
	}
	return e.copyRows(ctx, of.Target, e.asideName(of.Target, of), shard)
}

// retireDropped takes the rows of dropped shards out of a table that other shards still use. It
// needs a transaction, because a repeated copy would replace the rows that are already aside.
func (e sharder) retireDropped(ctx context.Context) error {
	shards := e.f.holders(e.s.Target, nil)
	if !e.f.transactional() || !slices.ContainsFunc(shards, func(o *State) bool { return !o.Dropped }) {
		return nil
	}
	for _, o := range shards {
		if !o.Dropped || e.shardOf(o) == (Shard{}) || o.Guard != (Guard{}) {
			continue
		}
		if err := e.copyAside(ctx, o, e.copy); err != nil {
			return err
		}
		if err := e.sweep(ctx, o, 0); err != nil {
			return err
		}
		if err := e.release(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

// withoutDefaults returns a row whose added columns give no value to older rows, which may be those of other shards.
func withoutDefaults(c *record.ChangeEvent) *record.ChangeEvent {
	out := *c
	out.Table = new(*c.Table)
	out.Table.Columns = slices.Clone(c.Table.Columns)
	for i := range out.Table.Columns {
		out.Table.Columns[i].Added, out.Table.Columns[i].Filled = false, nil
	}
	return &out
}
