package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// otherShards returns the other tables with rows in the target, including dropped ones.
func (e *event) otherShards() []*state {
	return e.f.others(e.s, func(o *state) bool { return o.Target == e.s.Target })
}

// merged reports whether the target has other shards, and the sink can change the rows of this shard alone.
func (e *event) merged() bool {
	return e.shard() != Shard{} && e.f.Evolves && e.Partitions <= 1 && !e.concurrent() && len(e.otherShards()) > 0
}

// planShard plans the values of a merged shard's added and renamed columns. It returns the old layout in a form in
// which names identify these columns, so that the planner leaves them in place for the other shards.
func (e *event) planShard(now tables.Layout) tables.Layout {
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
				continue
			}
		case lives:
			e.flaw(e.renameFix(), "lacks the older values of the renamed column %q", next.Name)
		}
		was.ID = columnOf(now, was.Name).ID
		old.Columns = append(old.Columns, was)
	}
	return old
}

// canCopy reports whether a renamed column's values can be copied without a conversion, and overwrite no others.
func (e *event) canCopy(was, next tables.KnownColumn) bool {
	otherType := func(o *state) bool { return o.Layout.Has(next.Name) && columnOf(o.Layout, next.Name).Type != was.Type }
	return e.f.Rename && was.Type == next.Type && !e.s.Layout.Has(next.Name) && !slices.ContainsFunc(e.peers(), otherType)
}

// copyColumns gives a shard's renamed columns their values. The last shard drops the old column.
func (e *event) copyColumns(ctx context.Context) error {
	for s := e.s; len(s.Todo.Copy) > 0; s.Todo.Copy = s.Todo.Copy[1:] {
		m := s.Todo.Copy[0]
		if !e.has(m.From) { // an earlier attempt has dropped it
			continue
		}
		what := fmt.Sprintf("copy column %q of table %s to %q", m.From, e.table, m.To)
		err := e.change(ctx, what, func() error { return e.f.target.CopyColumn(ctx, e.table, m.From, m.To, e.shard()) })
		uses := func(o *state) bool { return o.Layout.Has(m.From) || slices.Contains(o.Layout.Kept, m.From) }
		if err == nil && e.has(m.To) && !slices.ContainsFunc(append(e.otherShards(), s), uses) {
			err = e.dropColumn(ctx, m.From)
		}
		if err != nil {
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
