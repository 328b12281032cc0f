package follow

import (
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file has the simulation's undos and renames, and judges them by the content of the targets.

// undoOracle knows which keys the log has written.
type undoOracle struct {
	// newer has, by saved table, the keys that the log has changed while that table had them.
	newer map[string]map[int64]bool
	// logged has all rows that the log has changed.
	logged map[rowID]bool
	// left has, by saved table, the copy's rows at the first count with each key. A missing row is
	// nil.
	left map[string]map[int64]memoryRow
}

func newUndoOracle() undoOracle {
	return undoOracle{map[string]map[int64]bool{}, map[rowID]bool{}, map[string]map[int64]memoryRow{}}
}

// tableOf returns the source's table of any table in a target.
func tableOf(name string) string {
	table, _, _ := strings.Cut(name, "_")
	return table
}

// noteLogged follows the write of a change from the log.
func (t *simTarget) noteLogged(id rowID) {
	o := &t.undos
	o.logged[id] = true
	for name, table := range t.db.Tables {
		hasKey := func(row memoryRow) bool { return row.number("id") == id.key }
		if tableOf(name) == id.table && strings.Contains(name, "__saved_") && slices.ContainsFunc(table.Rows, hasKey) {
			if o.newer[name] == nil {
				o.newer[name] = map[int64]bool{}
			}
			o.newer[name][id.key] = true
		}
	}
}

// noteCounted follows a count of the saved rows.
func (t *simTarget) noteCounted() {
	o := &t.undos
	maps.DeleteFunc(o.newer, func(name string, _ map[int64]bool) bool { return t.db.Tables[name] == nil })
	maps.DeleteFunc(o.left, func(name string, _ map[int64]memoryRow) bool { return t.db.Tables[name] == nil })
	for _, saved := range t.savedTables() {
		if saved.Uncounted || o.left[saved.Name] != nil {
			continue
		}
		present := t.rowsOf(tableOf(saved.Name), "id")
		o.left[saved.Name] = map[int64]memoryRow{}
		for key := range t.rowsOf(saved.Name, "id") {
			o.left[saved.Name][key] = present[key]
		}
	}
}

// undo puts the rows of one saved table back, once or twice. Changes may be on their way meanwhile.
func (s *simulation) undo() {
	var t *simTarget
	var saved guard.SavedTable
	s.locked(func() {
		t = pick(s, s.targets)
		if s.IntN(2) == 0 {
			s.drain(t)
		}
		t.countSaved()
		all := slices.DeleteFunc(t.savedTables(), func(saved guard.SavedTable) bool {
			isRefused := t.step.kind.isConnected(tableOf(saved.Name)) // by the leader
			return saved.Uncounted || isPointer(saved) || isRefused
		})
		if len(all) > 0 {
			saved = pick(s, all)
		}
	})
	for range 1 + s.IntN(2) {
		if saved.Name == "" {
			return
		}
		s.locked(func() {
			s.changeSavedKeys(t, saved)
			for n := s.IntN(2) * s.IntN(30); n > 0 && len(t.queue) > 0; n-- {
				t.consume()
			}
			t.undo(saved)
		})
		s.pass(2*tick, true)
	}
}

// changeSavedKeys has the application update, delete or reuse some saved keys, or change them and
// back.
func (s *simulation) changeSavedKeys(t *simTarget, saved guard.SavedTable) {
	keys := slices.Sorted(maps.Keys(t.rowsOf(saved.Name, "id")))
	if tableOf(saved.Name) != simOrders || len(keys) == 0 {
		return
	}
	for range s.IntN(4) {
		key := pick(s, keys)
		before := s.source.tables[simOrders][key]
		s.source.write(simOrders, key, pick(s, []simRow{{}, {key, s.newValue(), 1 + s.Int64N(simCustomerCount)}}))
		if s.IntN(3) == 0 {
			s.source.write(simOrders, key, before)
		}
	}
}

func (t *simTarget) undo(saved guard.SavedTable) {
	s, table := t.sim, tableOf(saved.Name)
	if t.db.Tables[saved.Name] == nil {
		return
	}
	if s.forgetsChanges {
		delete(t.db.Tables, guard.ChangedName(saved.Name))
	}
	t.oracle.checkOwed()
	before, rows := t.rowsOf(table, "id"), t.rowsOf(saved.Name, "id")
	err := t.request(guard.Request{Undo: []guard.SavedTable{saved}})
	s.note("user: undo %s in %s: %v", saved.Name, t.name, err)
	s.source.changes++

	after, left := t.rowsOf(table, "id"), t.undos.left[saved.Name]
	for key, row := range rows {
		id, isNewer := rowID{table, key}, t.undos.newer[saved.Name][key]
		former, wasCounted := left[key]
		isUntouched := wasCounted && !t.undos.logged[id] && maps.Equal(former, before[key])
		switch isWritten := !maps.Equal(before[key], after[key]); {
		case isWritten && isNewer:
			s.fail("an undo replaces a newer change", "%v: %v has become %v", t, before[key], after[key])
		case isWritten:
			t.oracle.accepted[id], s.seen["put back"] = true, true
		case isNewer:
			s.seen["left out"] = true
		case err == nil && isUntouched && saved.Kind == "" && !(owedRow{table, row}).isIn(after):
			s.fail("an undo leaves out a row", "%v: %v", t, row)
		}
	}
	// The rows that the user has replaced stay beside the saved ones.
	replaced := t.rowsOf(guard.BaselineName(saved.Name), "id")
	isLost := t.oracle.lost()
	t.oracle.owed = slices.DeleteFunc(t.oracle.owed, func(r owedRow) bool { return isLost(r) && r.isIn(replaced) })
	t.oracle.checkOwed()
}

// renameCopy gives the orders another name in a target, as a rename behind a route does.
func (s *simulation) renameCopy() {
	s.locked(func() {
		t := pick(s, s.targets)
		if t.step.HasState() {
			return
		}
		s.drain(t)
		kept := t.rowsOf(guard.KeptName(t.db.nameOf(simOrders)), "id")
		t.db.names = map[string]string{simOrders: s.newID(simOrders + "_")}
		s.note("%s renames its orders to %s", t.name, t.db.nameOf(simOrders))
		s.source.announce(simOrders, connectors.TableDescribed)
		s.drain(t)
		if now := t.rowsOf(guard.KeptName(t.db.nameOf(simOrders)), "id"); len(now) != len(kept) {
			s.fail("a rename loses kept keys", "%v: %d of %d", t, len(now), len(kept))
		}
	})
}
