package follow

import (
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file has all that happens to a pipeline in the simulation. Each event takes the lock itself.

// simIncidents make a copy wrong. simFollowUps come before the recovery has ended, as do further incidents.
var (
	simIncidents = []func(*simulation){
		(*simulation).restoreSource, (*simulation).restoreSource, (*simulation).restoreSource,
		(*simulation).emptySource, (*simulation).emptyCopy, (*simulation).editCopy, (*simulation).skipChange,
		(*simulation).loseLog, (*simulation).outage, (*simulation).outage,
	}
	simFollowUps = []func(*simulation){
		(*simulation).addOrders, (*simulation).addOrders, (*simulation).migrate, (*simulation).replaceSink,
		(*simulation).restartSink, (*simulation).restartLeader, (*simulation).restartLeader,
		(*simulation).answer, (*simulation).answer, (*simulation).undo, (*simulation).undo,
		(*simulation).renameCopy, (*simulation).reloadTable, (*simulation).answerMissed,
		(*simulation).loseOldValues,
	}
)

func (s *simulation) locked(event func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	event()
}

func pick[T any](s *simulation, list []T) T { return list[s.IntN(len(list))] }

// newValue returns a number that no row and hardly any sum has had.
func (s *simulation) newValue() int64 { return 1000*s.Int64N(1_000_000) + s.source.changes }

// newCustomer prefers the customer whose orders the filter drops.
func (s *simulation) newCustomer() int64 { return max(1, s.Int64N(simCustomerCount+3)-2) }

// addOrder uses the next free key, as a restored sequence would.
func (s *simulation) addOrder() {
	key := slices.Max(append(s.source.keys(simOrders), 0)) + 1
	s.source.write(simOrders, key, simRow{key, s.newValue(), s.newCustomer()})
}

// writeOnce is a change by the application.
func (s *simulation) writeOnce() {
	src := &s.source
	keys, value := src.keys(simOrders), s.newValue()
	switch choice := s.IntN(10); {
	case choice < 3 || len(keys) == 0:
		s.addOrder()
	case choice < 4:
		src.write(simOrders, pick(s, keys), simRow{})
	case choice < 5:
		key := 1 + s.Int64N(simCustomerCount)
		src.write(simCustomers, key, simRow{key, value})
	default:
		s.updateOrder(pick(s, keys))
	}
}

// updateOrder changes either the customer of an order, or its other columns.
func (s *simulation) updateOrder(key int64) {
	row := s.source.tables[simOrders][key]
	switch value := s.newValue(); {
	case s.IntN(2) == 0:
		row[2] = s.newCustomer()
	case s.source.hasNote:
		row[1], row[3] = value, value
	default:
		row[1] = value
	}
	s.source.write(simOrders, key, row)
}

func (s *simulation) addOrders() {
	s.locked(func() {
		s.note("new orders")
		for range 1 + s.IntN(30) {
			s.addOrder()
		}
	})
}

func (s *simulation) migrate() {
	s.locked(func() {
		if !s.source.hasNote {
			s.note("migration")
			s.source.hasNote, s.source.changes = true, s.source.changes+1
			s.source.chunk = nil // it has the former columns, so the source reads it again
			s.source.announce(simOrders, connectors.TableDescribed)
		}
	})
}

func (s *simulation) restoreTo(backup simDatabase, committed ...simRow) {
	s.note("restore to %d of %d orders", len(backup.tables[simOrders]), len(s.source.tables[simOrders]))
	s.backups = append(s.backups, s.source.clone()) // a later restore may bring the rows back
	s.source.restore(backup, committed)
}

func (s *simulation) restoreSource() { s.locked(func() { s.restoreTo(pick(s, s.backups)) }) }

// loseLog stands for a lost slot, while the application changes a few orders.
func (s *simulation) loseLog() {
	s.locked(func() {
		later := s.source.clone()
		for range 1 + s.IntN(5) {
			key := 1 + s.Int64N(int64(len(later.tables[simOrders]))+3)
			later.tables[simOrders][key] = simRow{key, s.newValue(), s.newCustomer()}
			if s.IntN(3) == 0 {
				delete(later.tables[simOrders], key)
			}
		}
		s.restoreTo(later)
	})
}

func (s *simulation) emptySource() {
	s.locked(func() {
		empty := s.source.clone()
		for _, table := range [][]string{{simOrders}, {simCustomers}, {simOrders, simCustomers}}[s.IntN(3)] {
			clear(empty.tables[table])
		}
		s.restoreTo(empty)
	})
}

func idOf(t *simTarget, table string) control.ID {
	return control.ID{Source: "db", Target: t.name, Table: "shop." + table}
}

// emptyCopy is a truncation in a target, which the leader's probe notices once.
func (s *simulation) emptyCopy() {
	t := pick(s, s.targets)
	s.locked(func() {
		s.note("%s loses its orders", t.name)
		t.uncommitted, s.source.changes = nil, s.source.changes+1
		for key, row := range t.rowsOf(simOrders, "id") {
			t.oracle.emptied = append(t.oracle.emptied, row.number("val"))
			s.noteLacking(t, key)
		}
		t.oracle.excuse(func() { t.db.Tables[t.db.nameOf(simOrders)].Rows = nil })
	})
	s.supervisor.Tell(idOf(t, simOrders), control.Input{Doubted: time.Now(), RowsGone: true})
	if s.IntN(2) == 0 { // only the stored doubt then tells of the loss
		s.restartLeader()
	}
}

// editCopy adds a row to a copy that comparisons can read.
func (s *simulation) editCopy() {
	s.locked(func() {
		t, row := pick(s, s.targets), memoryRow{}
		s.source.changes++
		key := 10_000 + s.source.changes
		row.set("id", key)
		row.set("rank", key)
		s.note("%s gets customer %d", t.name, key)
		t.db.Tables[simCustomers].write(row, false)
		// A user has ordered a reload without a limit, and so the removal of all rows that it lacks.
		isOrdered := func(state *State) bool { return state.Loading() && state.Guard == (Guard{}) }
		if !slices.ContainsFunc(t.follower.StatesOf(simCustomers), isOrdered) {
			t.oracle.owed = append(t.oracle.owed, owedRow{simCustomers, row})
		}
		t.oracle.unnoticed[rowID{simCustomers, key}] = true
	})
}

// skipChange discards the next change of an order on its way to a target.
func (s *simulation) skipChange() {
	t, isPossible := pick(s, s.targets), false
	s.locked(func() {
		isPossible = len(t.queue) == 0 && s.source.gap.ID == ""
		if isPossible {
			s.note("%s skips a change", t.name)
			t.skipsNext = true
			s.addOrder()
			s.noteLacking(t, slices.Max(s.source.keys(simOrders)))
			s.drain(t)
			t.skipsNext = false
		}
	})
	if isPossible {
		s.request(control.Skip, idOf(t, simOrders))
	}
}

// replaceSink is an edit that gives a target a new connector. A step with state would be replaced too.
func (s *simulation) replaceSink() {
	s.locked(func() {
		t := pick(s, s.targets)
		if t.step.HasState() {
			return
		}
		s.note("%s gets a new connector", t.name)
		s.endRoute(t)
		earlier := t.savedTables()
		t.connect()
		s.source.openGapFor(t.sinkConnector.name)
		if len(earlier) > 0 {
			s.drain(t)
			s.must(t.request(guard.Request{Adopt: earlier}))
		}
	})
}

func (s *simulation) restartSink() {
	s.locked(func() {
		t := pick(s, s.targets)
		s.note("%s restarts", t.name)
		t.start()
	})
}

func (s *simulation) restartLeader() {
	s.locked(func() { s.note("new leader") })
	s.supervisor.Stop()
	s.supervisor.Wait()
	s.supervisor = s.leader.start()
}

func (s *simulation) request(request control.Request, ids ...control.ID) {
	s.locked(func() { s.note("user: %s %v", request, ids) })
	s.must(s.supervisor.Request(s.t.Context(), request, func(*control.Pipeline) ([]control.ID, error) { return ids, nil }))
}

func (s *simulation) copies(condition func(control.ID, control.Copy) bool) (ids []control.ID) {
	s.supervisor.Read(func(p *control.Pipeline) { ids = p.Select(condition) })
	return ids
}

func asks(_ control.ID, c control.Copy) bool { return c.Phase == control.NeedsConfirmation }

// needsReload reports whether the status names the command that reloads a table.
func needsReload(_ control.ID, c control.Copy) bool {
	return c.Phase == control.Differing || c.Phase == control.Streaming && c.Damage == control.Flawed
}

// answer confirms or keeps one copy. The application pauses until a kept one has its keys.
func (s *simulation) answer() {
	ids := s.copies(asks)
	if len(ids) == 0 {
		return
	}
	id := pick(s, ids)
	if s.IntN(2) == 0 {
		s.request(control.Confirm, id)
		return
	}
	t, table := s.targetOf(id)
	s.locked(func() { s.drain(t) })
	s.request(control.Keep, id)
	var c control.Copy
	s.supervisor.Read(func(p *control.Pipeline) { c = p.Copy(id) })
	s.locked(func() {
		t.oracle.acceptDifferences(table)
		t.oracle.acceptsAll = t.oracle.acceptsAll || !c.KeepsKeys
	})
	s.pass(5*time.Second, false)
}

func (s *simulation) reloadTable() { s.reload(pick(s, []string{simOrders, simCustomers})) }

func (s *simulation) reload(table string) {
	var ids []control.ID
	for _, t := range s.targets {
		ids = append(ids, idOf(t, table))
		if table == simOrders && t.step.kind == sumStep {
			ids = append(ids, idOf(t, simTotals))
		}
	}
	if s.feed != nil && table == simOrders {
		ids = append(ids, feedID)
	}
	s.request(control.ReloadTable, ids...)
}
