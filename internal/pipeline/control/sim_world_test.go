package control

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// This file has the simulation's source and targets. They follow the contracts of the real tasks.

var (
	simTables = []string{"orders", "lines", "tiny"}
	simSizes  = map[string]int{"orders": 160, "lines": 40, "tiny": 4}
)

// row is absent if its value is 0. version is that of the function which has written it.
type row struct{ value, version int }

type simSource struct {
	tables map[string][]row
	// commits counts the transactions, also those that the log has lost.
	commits int
	gap     Gap
	// gapTargets has the targets of a requested gap.
	gapTargets []string
	served     uint64
	down       bool
}

// simEvent is a record in a stream: a token, or rows of a table.
type simEvent struct {
	marker Marker
	commit int
	table  string
	rows   map[int]row
	// order is nil for a change from the log.
	order *simOrder
}

// simOrder is an issued order with the simulation's own knowledge of it.
type simOrder struct {
	Task
	consented bool
	loads     int
}

type simTarget struct {
	name                                   string
	kind                                   Kind
	joins, hasFunction, isComparable, down bool
	byKeys, stranded                       bool
	generation                             int

	queue  []simEvent
	marker Marker
	commit int
	copies map[string]*simCopy
}

type simCopy struct {
	rows   []row
	damage Damage
	loads  Loads
	owner  guard.Owner
	// foreign means that an application or another pipeline has the table.
	foreign bool
	// lostAt is the first commit that the copy has lost through a gap, or 0.
	lostAt int
	// missedAt is the first commit that a feed has missed since a user's last answer, or 0.
	missedAt int
	// tampered means that the copy is wrong in a way that only a comparison can find.
	tampered bool
}

func (t *simTarget) sink() string { return fmt.Sprint(t.name, t.generation) }

func (t *simTarget) claim() guard.Claim { return guard.Claim{Pipeline: "shop", Connector: t.sink()} }

func (t *simTarget) isJoined(table string) bool { return t.joins && table != "tiny" }

func (s *sim) mayWrite(t *simTarget, c *simCopy) bool {
	var allowed bool
	c.owner, allowed = s.rules.decide(c.owner, t.claim(), true)
	return allowed
}

// read returns a source's row after a target's steps.
func (s *sim) read(t *simTarget, table string, key int) row {
	r := s.source.tables[table][key]
	if t.hasFunction && r.value != 0 {
		r.version = s.version
	}
	return r
}

func (s *sim) emit(t *simTarget, table string, keys []int, order *simOrder) {
	e := simEvent{table: table, rows: map[int]row{}, order: order, commit: s.source.commits}
	for _, key := range keys {
		e.rows[key] = s.read(t, table, key)
	}
	t.queue = append(t.queue, e)
}

func allKeys(table string) (keys []int) {
	for key := range simSizes[table] {
		keys = append(keys, key)
	}
	return keys
}

// receive lets the source take a message.
func (s *sim) receive(m Message) {
	src := &s.source
	for _, task := range m.Reloads {
		if task.Order.ID > src.served {
			src.served = task.Order.ID
			s.reload(s.orders[task.Order])
		}
	}
	if m.CloseGap == src.gap.ID {
		src.gap, src.gapTargets = Gap{}, nil
	}
	for _, t := range s.targets {
		if m.Token != 0 {
			marker := Marker{Passed: m.Token, Checked: m.Token, Order: src.served, Gap: src.gap.ID}
			t.queue = append(t.queue, simEvent{marker: marker, commit: src.commits})
		}
	}
}

func (s *sim) reload(o *simOrder) {
	o.loads++
	s.require(o.loads == 1, "an order loads twice")
	for _, t := range s.targets {
		if !o.Order.AllTargets && o.Connectors.Sink != t.sink() {
			continue
		}
		s.require(t.name == o.ID.Target || o.consented, "an order loads another target")
		s.emit(t, o.ID.Table, allKeys(o.ID.Table), o)
		if t.joins && o.ID.Table == "orders" && !o.Order.AllTargets {
			part := &simOrder{Task: o.Task}
			if t.kind == TableCopy {
				part.Order.Removal = connectors.RemoveFew
			}
			s.emit(t, "lines", allKeys("lines"), part)
		}
	}
}

// consume lets a sink apply its next record.
func (s *sim) consume(t *simTarget) {
	e := t.queue[0]
	t.queue, t.commit = t.queue[1:], e.commit
	c := t.copies[e.table]
	switch {
	case c == nil:
		if e.marker.Passed > t.marker.Passed {
			t.marker = e.marker
		}
		return
	case !s.mayWrite(t, c):
		return
	}
	s.require(!c.foreign, "a sink writes to a table that is not its own")
	if e.order != nil && e.order.Order.Action == Reload {
		s.endReload(t, c, e)
		return
	}
	for key, r := range e.rows {
		c.rows[key] = r
	}
}

func (s *sim) endReload(t *simTarget, c *simCopy, e simEvent) {
	var had, stale int64
	for key, r := range c.rows {
		if r.value != 0 {
			had++
		}
		if r.value != 0 && e.rows[key].value == 0 {
			stale++
		}
	}
	removal := e.order.Order.Removal
	withholds := removal == connectors.RemoveFew && s.rules.deletesMuch(stale, had)
	removes := removal != connectors.RemoveNone && !withholds
	if removes && t.kind == TableCopy {
		s.require(e.order.consented || !isMassDeletion(stale, had), "a reload deletes many rows unconfirmed")
	}
	for key, r := range e.rows {
		if r.value != 0 || removes {
			c.rows[key] = r
		}
	}
	c.damage, c.tampered = Intact, !removes
	c.loads.ReloadedUnixMS++
	if withholds {
		c.damage = Withheld
	}
	if e.commit >= c.lostAt {
		c.lostAt = 0
	}
}

// isMassDeletion states the limit of I10 independently of package guard.
func isMassDeletion(rows, of int64) bool { return rows > 0 && rows == of || rows > max(10, of/5) }

// compare returns the outcome of a comparison, and the keys that differ.
func (s *sim) compare(t *simTarget, table string, kept Kept) (o Outcome, keys []int) {
	found := Difference{Summary: "differs", ByKeys: t.byKeys}
	for key, has := range t.copies[table].rows {
		want := s.read(t, table, key)
		if has.value != 0 {
			found.CopyRows++
		}
		isExtra, isChanged := want.value == 0, want.value != 0 && has.value != 0
		switch {
		case has == want:
			continue
		case isExtra && kept.Extra, isChanged && kept.Changed:
			o.Kept = o.Kept.Union(Kept{Extra: isExtra, Changed: isChanged})
			continue
		case isExtra:
			found.Extra++
		case isChanged:
			found.Changed++
		default:
			found.Missing++
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		o.Verdict, o.Complete = Equal, true
	} else {
		o.Verdict, o.Found = Different, found
	}
	return o, keys
}

// sinkReport returns a stream without the source's facts.
func (s *sim) sinkReport(t *simTarget) Stream {
	report := Stream{
		Source: "db", Target: t.name, Connectors: Connectors{Source: "db", Sink: t.sink()},
		Running: !t.down && !t.stranded, Marker: t.marker, Tables: map[string]TableFacts{},
	}
	for name, c := range t.copies {
		facts := TableFacts{State: TableStreaming, Damage: c.damage, Loads: c.loads, Rows: int64(len(c.rows))}
		if !s.mayWrite(t, c) {
			facts.State = TablePaused
		}
		report.Tables[name] = facts
	}
	return report
}

func (src *simSource) gapFor(target string) Gap {
	if src.gap.LostLog || slices.Contains(src.gapTargets, target) {
		return src.gap
	}
	return Gap{}
}
