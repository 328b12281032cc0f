package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// A few rows of a complete delivery can be most of a copy, as behind a filter or a function. So the gate
// does not write a delivery's deletes. It lists their keys in a table, and counts that list at the
// table's next event (delivery.go). Rows that a later change writes again are listed in a second
// table, because a batch must need no DDL once both exist.

// deleteList is the gate's part in the rows of a copy that has such a list.
type deleteList struct{ *gate }

func (f *Follower) listedKeys(table string) Destination   { return f.workKeys(table, "deleted") }
func (f *Follower) returnedKeys(table string) Destination { return f.workKeys(table, "returned") }

// rowChanges has the changes of one row in a batch.
type rowChanges struct {
	table string
	// last is the latest change, and isListed says whether it is a delete of a delivery.
	last     *record.ChangeEvent
	isListed bool
	// first is the index of the first record, and deletes has those of all deletes.
	first   int
	deletes []int
}

// collect updates the lists, and returns the indexes of the deletes that must wait.
func (l deleteList) collect(ctx context.Context, records []record.Record) (waiting []int, _ error) {
	if l.hasList == nil {
		l.hasList = new(len(l.f.others(nil, func(s *State) bool { return s.Continuity.Lists })) > 0)
	}
	if !*l.hasList {
		return nil, nil
	}
	rows, err := l.sortByRow(ctx, records)
	for len(rows) > 0 && err == nil {
		head := rows[0]
		n := slices.IndexFunc(rows, func(r *rowChanges) bool {
			return r.table != head.table || r.last.Table != head.last.Table || r.isListed != head.isListed
		})
		if n < 0 {
			n = len(rows)
		}
		var some []int
		if head.isListed {
			some, err = l.add(ctx, head.table, rows[:n])
		} else {
			err = l.noteReturned(ctx, head.table, rows[:n])
		}
		if err != nil {
			err = blame(ctx, records, head.first, tables.OfTable(head.table, err))
		}
		waiting, rows = append(waiting, some...), rows[n:]
	}
	return waiting, err
}

// sortByRow returns the changed rows of the copies with a list. Those to be listed come last.
func (l deleteList) sortByRow(ctx context.Context, records []record.Record) ([]*rowChanges, error) {
	var rows []*rowChanges
	known := map[[2]string]*rowChanges{}
	for i := range records {
		r := &records[i]
		if r.Value == nil {
			continue
		}
		table, c, err := l.f.target.Locate(ctx, r)
		if err != nil && !isLasting(ctx, err) {
			return nil, err
		} else if err != nil { // the sink refuses the record too
			continue
		}
		s := l.listOf(table, c)
		if s == nil || !c.Table.HasKey() || !l.f.transactional() && l.f.precedesEvent(s, r) {
			continue
		}
		id := [2]string{table, keyText(c)}
		if known[id] == nil {
			known[id] = &rowChanges{table: table, first: i}
			rows = append(rows, known[id])
		}
		row := known[id]
		mark, _ := markOf(r)
		row.last = c
		row.isListed = c.Op == record.OpDelete && s.Continuity.Collects && mark.By == guard.ByMillrace
		if c.Op == record.OpDelete {
			row.deletes = append(row.deletes, i)
		}
	}
	isListed := func(r *rowChanges) bool { return r.isListed }
	others := slices.DeleteFunc(slices.Clone(rows), isListed)
	return append(others, slices.DeleteFunc(rows, func(r *rowChanges) bool { return !isListed(r) })...), nil
}

// listOf returns the state of a change's shard, or nil if that has no list.
func (l deleteList) listOf(table string, c *record.ChangeEvent) *State {
	shard := l.f.shardOf(c)
	for _, s := range l.f.StatesOf(table) {
		if s.Continuity.Lists && (shard == "" || shard == s.Origin) {
			return s
		}
	}
	return nil
}

// keyRow returns the row that has a change's key.
func keyRow(c *record.ChangeEvent) record.Row {
	if c.Op == record.OpDelete {
		return c.Before
	}
	return c.After
}

func keyText(c *record.ChangeEvent) string {
	var text strings.Builder
	row := keyRow(c)
	for _, at := range c.Table.Key {
		if at < len(row) {
			fmt.Fprintf(&text, "%d%q", row[at].Bits(), row[at].B)
		}
	}
	return text.String()
}

func keysOf(rows []*rowChanges) Keys {
	keys := Keys{Table: rows[0].last.Table}
	for _, r := range rows {
		keys.Rows = append(keys.Rows, keyRow(r.last))
	}
	return keys
}

// add lists the rows that the copy has, and returns their deletes. It leaves three kinds to the usual
// admission: kept rows, rows that count as returned, and all rows if the list cannot be written.
func (l deleteList) add(ctx context.Context, table string, rows []*rowChanges) (waiting []int, _ error) {
	if err := l.f.CheckOwner(ctx, table); err != nil {
		return nil, err
	}
	keys := keysOf(rows)
	waits, err := l.archive.HasKeys(ctx, table, keys, table)
	if err != nil {
		return nil, err
	}
	for _, other := range []Destination{l.f.keptKeys(table), l.f.returnedKeys(table)} {
		has, err := l.archive.HasKeys(ctx, table, keys, other.Table)
		if err != nil {
			return nil, err
		}
		for i := range has {
			waits[i] = waits[i] && !has[i]
		}
	}
	if !slices.Contains(waits, true) {
		return nil, nil
	}
	err = l.saved.attempt(ctx, table, func() error {
		return l.archive.SaveKeys(ctx, table, keys.only(waits), l.f.listedKeys(table))
	})
	if _, isUnsaved := errors.AsType[unsavedError](err); isUnsaved {
		return nil, nil
	}
	for i, r := range rows {
		if waits[i] {
			waiting = append(waiting, r.deletes...)
		}
	}
	return waiting, err
}

// noteReturned notes the listed rows that other changes write or delete.
func (l deleteList) noteReturned(ctx context.Context, table string, rows []*rowChanges) error {
	keys := keysOf(rows)
	isListed, err := l.archive.HasKeys(ctx, table, keys, l.f.listedKeys(table).Table)
	if err != nil || !slices.Contains(isListed, true) {
		return err
	}
	return l.archive.SaveKeys(ctx, table, keys.only(isListed), l.f.returnedKeys(table))
}
