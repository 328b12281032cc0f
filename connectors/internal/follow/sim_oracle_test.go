package follow

import (
	"slices"
	"strings"
)

// This file judges the simulation. It reads only the content of the targets, and none of the marks.

// owedRow is a row that only a target has had.
type owedRow struct {
	table string
	row   memoryRow
}

type rowID struct {
	table string
	key   int64
}

type oracle struct {
	target *simTarget
	owed   []owedRow
	// emptied has the values of the orders that a user has removed from the copy.
	emptied []int64
	// restored is the latest restore that has reached the target, or nil.
	restored *simRestore
	// accepted has the rows that may differ, because a user has kept them or put them back. With
	// acceptsAll, the user has kept the rows of a sum or of a copy that cannot be compared.
	accepted   map[rowID]bool
	acceptsAll bool
	// unnoticed has the rows that somebody has changed in the target. Only a routine comparison finds them.
	unnoticed map[rowID]bool
}

// isIn reports whether some rows have all values of the owed one. A column may have been set aside.
func (o owedRow) isIn(rows map[int64]memoryRow) bool {
	other := rows[o.row.number(keyColumnOf(o.table))]
	for column, value := range o.row {
		hasValue := false
		for name := range other {
			hasValue = hasValue || strings.HasPrefix(name, column) && other[name] == value
		}
		if !hasValue {
			return false
		}
	}
	return true
}

// noteRestore adds the rows of the copies that a restored database lacks, and removes those that it has.
// The committed orders count too, even if they have never reached the copy.
func (o *oracle) noteRestore(restored *simRestore) {
	o.checkOwed()
	o.restored = restored
	t, d := o.target, restored.simDatabase
	for _, order := range restored.committed {
		if t.step.kind.show(order)[0] != 0 && !slices.Contains(o.emptied, order[1]) {
			row := memoryRow{}
			row.set("id", order[0])
			row.set("val", order[1])
			o.owed = append(o.owed, owedRow{simOrders, row})
		}
	}
	for _, table := range t.step.kind.tables() {
		for _, row := range t.rowsOf(table, keyColumnOf(table)) {
			o.owed = append(o.owed, owedRow{table, row})
		}
		want := t.step.kind.expect(d, table)
		o.owed = slices.DeleteFunc(o.owed, func(r owedRow) bool { return r.table == table && r.isIn(want) })
	}
}

// lost returns a test for the owed rows that are neither in their copy nor saved.
func (o *oracle) lost() func(owedRow) bool {
	places := map[string][]map[int64]memoryRow{}
	for name := range o.target.db.Tables {
		_, side, _ := strings.Cut(name, "__")
		table := tableOf(name)
		if side == "" || strings.HasPrefix(side, "saved_") || strings.HasPrefix(side, "old_") {
			places[table] = append(places[table], o.target.rowsOf(name, keyColumnOf(table)))
		}
	}
	return func(r owedRow) bool { return !slices.ContainsFunc(places[r.table], r.isIn) }
}

// checkOwed is the first invariant: no row is lost.
func (o *oracle) checkOwed() {
	if len(o.owed) == 0 {
		return
	}
	s, isLost := o.target.sim, o.lost()
	o.owed = slices.DeleteFunc(o.owed, func(r owedRow) bool {
		if !isLost(r) {
			return false
		}
		if s.violation == "" && !o.hasReturned(r) {
			s.fail("a row is lost", "%v: %v", o.target, r)
		}
		return true
	})
}

// hasReturned reports whether the application has written a row again, as by moving an order back
// to its customer. The log may then replace it.
func (o *oracle) hasReturned(r owedRow) bool {
	hasRow := func(d simDatabase) bool { return r.isIn(o.target.step.kind.expect(d, r.table)) }
	return o.restored != nil && slices.ContainsFunc(o.restored.later, hasRow)
}

// excuse runs a step that may remove owed rows.
func (o *oracle) excuse(step func()) {
	o.checkOwed()
	step()
	if len(o.owed) > 0 {
		o.owed = slices.DeleteFunc(o.owed, o.lost())
	}
}

// around runs the writes for a message. An unbroken log may replace the rows that a user has kept.
func (o *oracle) around(isUnbroken bool, write func()) {
	if isUnbroken && (o.acceptsAll || len(o.accepted) > 0) {
		o.excuse(write)
	} else {
		write()
	}
}

// differences returns the keys of a copy's rows that differ from the source now.
func (o *oracle) differences(table string) []int64 {
	t := o.target
	return t.differingKeys(t.step.kind.expect(t.sim.source.simDatabase, table), t.rowsOf(table, keyColumnOf(table)))
}

// acceptDifferences notes that a user wants the rows that a copy has now.
func (o *oracle) acceptDifferences(table string) {
	has := o.target.rowsOf(table, keyColumnOf(table))
	for _, key := range o.differences(table) {
		if has[key] != nil {
			o.accepted[rowID{table, key}] = true
		}
	}
}

// checkEqual is the second invariant: after a successful wait, the copies equal the source.
func (o *oracle) checkEqual() {
	for _, table := range o.target.step.kind.tables() {
		for _, key := range o.differences(table) {
			if id := (rowID{table, key}); !o.acceptsAll && !o.accepted[id] && !o.unnoticed[id] {
				o.target.sim.fail("a wrong copy is streaming", "%v: %v", o.target, id)
			}
		}
	}
}
