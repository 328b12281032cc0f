package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
)

// converter changes the types and the key of a copy.
type converter struct{ *event }

// convertAdopted converts a table that is older than the connector. The source may have changed
// since it was last written.
func (e converter) convertAdopted(ctx context.Context, now tables.Layout) error {
	if e.s.Todo.Reset {
		for _, c := range now.Columns {
			if c.Type != "" && !e.Approximate {
				e.s.Todo.Retype = append(e.s.Todo.Retype, c.Name)
			}
		}
		return nil
	}
	if !e.f.Retype || !e.copy.Exists || e.copy.Designed || e.concurrent() || len(e.peers()) > 0 ||
		e.Approximate && !e.f.transactional() {
		return nil
	}
	change := Conversion{Table: e.s.Aliased(e.row.Table), Rekey: e.row.Table.HasKey(), Adopted: true}
	for i, c := range now.Columns {
		if c.Type != "" && !e.mayBeNarrow(c) {
			change.Columns = append(change.Columns, i)
		}
	}
	return e.apply(ctx, change)
}

// convert changes the types and the key on which all peers agree.
func (e converter) convert(ctx context.Context) error {
	s := e.s
	if !e.copy.Exists {
		s.Todo.Retype, s.Todo.Rekey, s.Todo.AddKey, s.Todo.Reset = nil, false, false, false
	}
	if !s.Todo.Reset && (!e.f.Retype || e.concurrent() || e.shared() != "") {
		s.Todo.Retype = nil
		return nil // the sink refuses the rows that do not fit
	}
	if s.Todo.Rekey {
		e.f.nextKeys[s.Key] = s.Layout.Key
	}
	waits := s.Todo.Rekey && !s.Todo.Reset && slices.ContainsFunc(e.peers(), func(o *State) bool {
		return !slices.Equal(o.Layout.Key, s.Layout.Key) && !slices.Equal(e.f.nextKeys[o.Key], s.Layout.Key)
	})
	change := Conversion{Table: s.Aliased(e.row.Table), Columns: e.agreedColumns()}
	change.Rekey = s.Todo.Rekey && !waits || s.Todo.Reset || s.Todo.AddKey && s.Side() != SideRows
	if change.Rekey || len(change.Columns) > 0 {
		if err := e.apply(ctx, change); err != nil {
			return err
		}
	}
	if s.Todo.Retype, s.Todo.Rekey, s.Todo.Reset = nil, waits, false; !waits {
		delete(e.f.nextKeys, s.Key)
		return nil
	}
	if err := e.f.save(ctx, s); err != nil {
		return err
	}
	return fmt.Errorf("the key of table %s has changed to (%s), but other shards or partitions of %s still have the old "+
		"key: the table can continue when all of them have changed", e.Name, strings.Join(s.Layout.Key, ", "), e.table)
}

// agreedColumns returns the indexes of the changed types that all peers have. Text without a limit
// also holds the values of the other peers. Only SQL databases limit it, and they widen by themselves.
func (e converter) agreedColumns() (indexes []int) {
	src, peers := e.s.Aliased(e.row.Table), e.peers()
	for i := range src.Columns {
		c := columnOf(e.s.Layout, src.Columns[i].Name)
		differs := func(o *State) bool { return o.hasOtherType(c.Name, c.Type) }
		text := !e.f.transactional() && (tables.DeclaredText(&src.Columns[i]) || c.Type == tables.UnboundedText)
		if slices.Contains(e.s.Todo.Retype, c.Name) && (text || !slices.ContainsFunc(peers, differs)) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// apply sets the rows aside first if the conversion would lose past rows, which no reload brings back.
func (e converter) apply(ctx context.Context, change Conversion) error {
	f, shared := e.f, len(e.peers()) > 0
	if err := saver(e).convertBeside(ctx, change); err != nil {
		return err
	}
	isUnsaved := saver(e).isAutomatic() && !e.saved[e.s.Key] && !saver(e).mayGoAhead()
	irreplaceable := e.isIrreplaceable() || e.isGuarded(e.s) || isUnsaved
	// A merged table cannot be without its key until one shard's reload has ended.
	change.Lossless = e.copy.HasRows && !e.s.Todo.Reset &&
		(f.Shape != tables.Mirror || irreplaceable || shared && change.Rekey && f.sides != nil)
	change.Irreplaceable = irreplaceable
	lost, err := e.convertTable(ctx, change)
	switch {
	case err != nil:
		return err
	case lost && change.Lossless && shared:
		return fmt.Errorf("the rows of table %s do not fit its new types or key: rename the table, and reload all its "+
			"shards", e.table)
	case lost && change.Lossless:
		if err := keeper(e).restart(ctx, "they do not fit its new types or key"); err != nil {
			return err
		}
		if err := keeper(e).makeWay(ctx); err != nil {
			return err
		}
		change.Adopted = false
		return e.apply(ctx, change)
	}
	return reloader(e).followConversion(ctx, change, lost)
}

func (e converter) convertTable(ctx context.Context, change Conversion) (lost bool, err error) {
	err = e.change(ctx, "change the types or the key of table "+e.table, func() (err error) {
		if lost, err = e.f.target.Convert(ctx, e.table, change); lost && !change.Lossless {
			e.flaw("", "lacks values or rows that did not fit its new types or key")
		}
		return err
	})
	return lost, err
}
