package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// reloader begins and ends the reloads of a copy.
type reloader struct{ *event }

// beginWithStamp starts the event's reload, and abandons any other.
func (e reloader) beginWithStamp(context.Context) error {
	s := e.s
	if e.f.sides != nil || s.Begun.ID == e.Reload {
		return nil
	}
	// The rows of a partition that is ahead need their stamp until the slowest partition has ended the reload.
	s.Begun, s.Heals, s.Stamping, s.shapes = Reload{}, false, s.Stamping && e.Partitions > 1, nil
	if e.Kind != connectors.TableReloadBegun {
		return nil
	}
	s.Begun.ID, s.Heals = e.Reload, true
	if !e.copy.HasRows && e.Partitions <= 1 {
		return nil
	}
	if s.Begun.Keeps = e.keeps(); s.Begun.Keeps == "" {
		s.Stamp, s.Stamping = max(s.Stamp+1, e.timeMS()), true
		s.Begun.Stamp = s.Stamp
	}
	return nil
}

// beginWithSide is beginWithStamp for a target with side tables. These need the table's columns.
func (e reloader) beginWithSide(ctx context.Context) error {
	s, begins := e.s, e.Kind == connectors.TableReloadBegun
	switch {
	case e.f.sides == nil:
		return nil
	case begins && (s.Begun.ID != e.Reload || !e.row.Table.HasKey()): // without a key, the rows would be there twice
		s.Ended = Reload{ID: s.Ended.ID, Side: s.Ended.Side}
		if err := e.abandon(ctx); err != nil {
			return err
		}
		return e.startLoad(ctx)
	case s.Todo.AddKey && s.Side() == "": // readers see the old rows until the source's reload has ended
		return e.createSide(ctx, Reload{Side: SideRows, Stamp: 1})
	case begins || !s.Loading() || s.Begun.ID == e.Reload || s.Todo.AddKey:
		return nil
	case s.Begun.Side == SideRows:
		s.Differ("its reload was stopped")
	}
	return e.abandon(ctx)
}

func (e reloader) startLoad(ctx context.Context) (err error) {
	s, r := e.s, Reload{ID: e.Reload, Side: SideKeys, Stamp: 1}
	hasRows, keeps := e.copy.HasRows || e.Partitions > 1, e.keeps()
	if hasRows && e.shard() != (Shard{}) {
		if hasRows, err = e.f.sides.HasRows(ctx, e.table, e.shard()); err != nil {
			return err
		}
	}
	seeded := e.f.Installed && s.Ended == Reload{} && e.row.Table.HasKey()
	startsEmpty := e.Cause != "" || seeded && !e.isGuarded(s)
	switch keyless := !e.row.Table.HasKey(); {
	case s.Todo.AddKey:
		r.Side = SideRows
	case !hasRows:
		r = Reload{ID: e.Reload}
	case keeps != "":
		if s.Begun, s.Heals = (Reload{ID: e.Reload, Keeps: keeps}), true; keyless && e.Stream {
			s.Differ("a reload has repeated its rows, and " + keeps)
		}
		return nil
	case startsEmpty && e.Stream && !e.isLimited() && !s.Continuity.Withholds:
		// A truncation needs no side table, whose DDL may commit the transaction.
		r, err = Reload{ID: e.Reload}, e.sweep(ctx, s, 0)
	case keyless:
		r.Side = SideRows
	}
	if err == nil {
		err = e.createSide(ctx, r)
	}
	s.Heals = err == nil
	return err
}

// createSide makes r the running reload, with a side table if it needs one.
func (e reloader) createSide(ctx context.Context, r Reload) error {
	if r.Side != "" {
		if err := e.f.save(ctx, e.s); err != nil {
			return err
		}
		if err := e.f.sides.CreateSide(ctx, e.s, e.s.Aliased(e.row.Table), r); err != nil {
			return fmt.Errorf("cannot prepare the reload of table %s: %w", e.table, err)
		}
	}
	e.s.Begun = r
	return nil
}

// abandon ends a reload without removing rows.
func (e reloader) abandon(ctx context.Context) error {
	s, side := e.s, e.s.Side()
	if s.Begun, s.Ended.Side, s.Heals = (Reload{}), "", false; side == "" {
		return nil
	}
	s.Ended.Stamp = 0
	if err := e.f.save(ctx, s); err != nil {
		return err
	}
	return e.f.sides.DropSide(ctx, s)
}

// followConversion keeps a running reload in step with the table's types and key.
func (e reloader) followConversion(ctx context.Context, change Conversion, lost bool) (err error) {
	s := e.s
	if e.f.sides == nil {
		return nil
	}
	s.Todo.AddKey = lost && e.copy.Keyless || s.Todo.AddKey && !change.Rekey
	if s.Side() == "" {
		return nil
	}
	fits := !change.Rekey || s.Todo.RowsFrom != "" // moved rows keep their key
	if fits {
		fits, err = e.f.sides.ConvertSide(ctx, s, change)
	}
	if fits || err != nil {
		return err
	}
	s.Differ("its key or a type has changed during a reload")
	return e.abandon(ctx)
}

// keeps returns why a reload must not remove rows, or "".
func (e reloader) keeps() string {
	f, keyless := e.f, !e.row.Table.HasKey()
	switch {
	case f.sides != nil && e.Stream && (keyless && f.Keyless || e.s.Todo.AddKey): // the reload replaces all rows
		return e.shared()
	case !f.Truncate:
		return "the sink has " + tables.TruncateEnabled + "=false"
	case f.sides != nil && keyless:
		return cmp.Or(f.Keeps, "the table has no key")
	case f.sides == nil && !f.Evolves && !e.has(StampColumn):
		return "the sink needs schema.evolution=evolve to add its column " + StampColumn
	}
	return cmp.Or(f.Keeps, e.shared())
}

// finding says why the ended reload has kept rows, or is nil.
func (e reloader) finding() *connectors.Finding {
	if e.s.Ended.Keeps == "" {
		return nil
	}
	found := e.Unapplied(e.s.Ended.Keeps)
	if found != nil {
		found.Mentions = merges.Mentions.Within(found.Message)
	}
	if found != nil && !e.f.Truncate {
		found.Fix = found.Mentions.Sprintf("set %s=true", configdef.Ref(tables.TruncateEnabled))
	}
	return found
}

// end removes the rows that the reload has not written, when all partitions have ended it.
func (e reloader) end(ctx context.Context) error {
	s := e.s
	switch {
	case e.Kind != connectors.TableReloadEnded:
		return nil
	case s.Begun.ID == e.Reload:
		if s.Heals {
			s.Flaw = nil
		}
		s.Ended, s.Begun, s.Stamping = s.Begun, Reload{}, s.Stamping && e.Partitions > 1
	case s.Ended.ID != e.Reload:
		s.Ended = Reload{ID: e.Reload, Keeps: "the sink has not followed the whole reload"}
		if e.Stream && e.f.transactional() {
			s.Differ(s.Ended.Keeps)
		}
	case e.f.sides != nil && s.Side() == "" && e.Stream: // an earlier attempt has committed the result
		return e.f.sides.DropSide(ctx, s)
	}
	if s.Ended.Stamp == 0 && (e.f.sides == nil || e.Stream) {
		return nil
	}
	all, err := e.partitions(ctx)
	waits := func(o *State) bool {
		return o.Ended.ID != e.Reload || o.Target != s.Target || o.Ended.Stamp == 0 && o.Ended.Keeps == ""
	}
	if all == nil || slices.ContainsFunc(all, waits) {
		return err
	}
	err = e.removeStale(ctx, all)
	if e.f.sides == nil || err != nil && (e.blocks() || !isLasting(ctx, err)) {
		return err
	}
	for _, o := range all {
		o.Ended.Stamp, o.Ended.Side = 0, ""
	}
	if err := e.f.save(ctx, all...); err != nil {
		return err
	}
	return cmp.Or(e.f.sides.DropSide(ctx, s), err)
}

func (e reloader) removeStale(ctx context.Context, all []*State) (err error) {
	s := e.s
	stamp := slices.MinFunc(all, func(a, b *State) int { return cmp.Compare(a.Ended.Stamp, b.Ended.Stamp) }).Ended.Stamp
	if stamp == 0 { // a partition has reported why
		return nil
	}
	if s.Ended.Keeps = e.keeps(); s.Ended.Keeps == "" && e.f.sides == nil && !e.has(StampColumn) {
		s.Ended.Keeps = fmt.Sprintf("table %s lacks the sink's column %s", s.Target, StampColumn)
	}
	switch {
	case s.Ended.Keeps != "" && s.Ended.Side == SideRows:
		s.Differ("its reload could not replace the rows: " + s.Ended.Keeps)
		return nil
	case s.Ended.Keeps != "":
		return nil
	}
	e.kept, err = saver(e).keptTable(ctx)
	if err != nil {
		return err
	}
	if spared, err := guardian(e).spareReloaded(ctx, stamp); spared || err != nil {
		return err
	}
	if e.f.sides == nil {
		return e.sweep(ctx, s, stamp)
	}
	return e.applySide(ctx)
}

func (e reloader) applySide(ctx context.Context) error {
	s, src, found := e.s, e.s.Aliased(e.row.Table), false
	if mayRemove, err := saver(e).beforeLoss(ctx, s); !mayRemove || err != nil {
		return err
	}
	rows := e.stale(s, 0)
	err := e.change(ctx, "remove stale rows of table "+e.table, func() (err error) {
		found, err = e.f.sides.ApplySide(ctx, s, src, rows)
		return err
	})
	if why := "the side table of its reload was missing"; err == nil && !found && e.Stream {
		s.Differ(why)
	} else if err == nil && !found {
		s.Ended.Keeps = why
	}
	if err != nil || !found || !s.Todo.AddKey {
		return err
	}
	lost, err := converter(e).convertTable(ctx, Conversion{Table: src, Rekey: true, Lossless: true})
	if err == nil && lost {
		err = fmt.Errorf("the reloaded rows of table %s do not fit its key: reload it again", e.table)
	}
	s.Todo.AddKey = err != nil
	return err
}
