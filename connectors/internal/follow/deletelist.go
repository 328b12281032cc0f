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
// table's next event (delivery.go). If a later change writes a listed row again, its key goes to a
// second table, because the targets can only add keys within a batch.

// keyLists names the two tables for the deletes of one state in one table.
type keyLists struct {
	table            string
	listed, returned Destination
}

func (f *Follower) listsOf(s *State, table string) keyLists {
	id := f.tc.Connector + " " + s.ID // another connector must not find the lists of this one
	return keyLists{table, f.workKeys(table, "deleted "+id), f.workKeys(table, "returned "+id)}
}

func (s *State) hasLists() bool { return s.Continuity.Collects || len(s.Continuity.Lists) > 0 }

// deleteList keeps the lists current while batches pass the gate.
type deleteList struct{ *gate }

// rowChanges has the changes of one row in a batch.
type rowChanges struct {
	state *State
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
	if l.listing == nil {
		l.listing = append([]*State{}, l.f.others(nil, (*State).hasLists)...)
	}
	if len(l.listing) == 0 {
		return nil, nil
	}
	if err := l.f.tc.RequireSingleTask(ctx); err != nil {
		return nil, err
	}
	groups, err := l.groupRows(ctx, records)
	if err != nil {
		return nil, err
	}
	for _, rows := range groups {
		var some []int
		if rows[0].isListed {
			some, err = l.add(ctx, rows)
		} else {
			err = l.noteReturned(ctx, rows)
		}
		if err != nil {
			return nil, blame(ctx, records, rows[0].first, tables.OfTable(rows[0].table, err))
		}
		waiting = append(waiting, some...)
	}
	return waiting, nil
}

// groupRows returns the changed rows of the states with lists, in groups that one statement can serve.
func (l deleteList) groupRows(ctx context.Context, records []record.Record) (groups [][]*rowChanges, _ error) {
	rows, err := l.sortByRow(ctx, records)
	for _, row := range rows {
		at := slices.IndexFunc(groups, func(group []*rowChanges) bool {
			head := group[0]
			isAlike := head.last.Table == row.last.Table && head.isListed == row.isListed
			return isAlike && head.state == row.state && head.table == row.table
		})
		if at < 0 {
			at, groups = len(groups), append(groups, nil)
		}
		groups[at] = append(groups[at], row)
	}
	return groups, err
}

func (l deleteList) sortByRow(ctx context.Context, records []record.Record) (rows []*rowChanges, _ error) {
	known := map[[2]string]*rowChanges{}
	for i := range records {
		r := &records[i]
		at := slices.IndexFunc(l.listing, func(s *State) bool { return r.Topic == s.Origin || r.Topic == s.Routed })
		if r.Value == nil || at < 0 || !l.f.transactional() && l.f.precedesEvent(l.listing[at], r) {
			continue
		}
		table, c, err := l.f.target.Locate(ctx, r)
		if err != nil && !isLasting(ctx, err) {
			return nil, err
		} else if err != nil || !c.Table.HasKey() { // after an error, the sink refuses the record too
			continue
		}
		id := [2]string{table, keyText(c)}
		if known[id] == nil {
			known[id] = &rowChanges{state: l.listing[at], table: table, first: i}
			rows = append(rows, known[id])
		}
		row := known[id]
		mark, _ := markOf(r)
		row.last = c
		row.isListed = c.Op == record.OpDelete && row.state.Continuity.Collects && mark.By == guard.ByMillrace
		if c.Op == record.OpDelete {
			row.deletes = append(row.deletes, i)
		}
	}
	return rows, nil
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

// add lists the rows that their table has, and returns their deletes. The other deletes pass the gate
// like any automatic change: those of kept and returned rows, and all if the list cannot be written.
func (l deleteList) add(ctx context.Context, rows []*rowChanges) (waiting []int, _ error) {
	lists, keys := l.f.listsOf(rows[0].state, rows[0].table), keysOf(rows)
	if err := l.begin(ctx, rows[0].state, lists); err != nil {
		return nil, err
	}
	waits, err := l.archive.HasKeys(ctx, lists.table, keys, lists.table)
	if err != nil {
		return nil, err
	}
	for _, other := range []string{l.f.keptName(lists.table), lists.returned.Table} {
		has, err := l.archive.HasKeys(ctx, lists.table, keys, other)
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
	err = l.saved.attempt(ctx, lists.table, func() error {
		return l.archive.SaveKeys(ctx, lists.table, keys.only(waits), lists.listed)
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

// begin notes a list in its state before the list gets a key.
func (l deleteList) begin(ctx context.Context, s *State, lists keyLists) error {
	if err := l.f.CheckOwner(ctx, lists.table); err != nil {
		return err
	}
	if _, exists := s.Continuity.Lists[lists.table]; exists {
		return nil
	}
	if s.Continuity.Lists == nil {
		s.Continuity.Lists = map[string]int64{}
	}
	s.Continuity.Lists[lists.table] = 0
	err := l.f.save(ctx, s)
	if err != nil {
		delete(s.Continuity.Lists, lists.table)
	}
	return err
}

// noteReturned notes the listed rows that other changes write or delete.
func (l deleteList) noteReturned(ctx context.Context, rows []*rowChanges) error {
	lists, keys := l.f.listsOf(rows[0].state, rows[0].table), keysOf(rows)
	if _, exists := rows[0].state.Continuity.Lists[lists.table]; !exists {
		return nil
	}
	isListed, err := l.archive.HasKeys(ctx, lists.table, keys, lists.listed.Table)
	if err != nil || !slices.Contains(isListed, true) {
		return err
	}
	return l.archive.SaveKeys(ctx, lists.table, keys.only(isListed), lists.returned)
}
